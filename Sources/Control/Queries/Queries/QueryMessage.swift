// SPDX-License-Identifier: Apache-2.0

/// An API request on its way to another host.
package struct RemoteRequest: Equatable, Sendable {
  package let method: String
  /// The path and query, percent-encoded.
  package let target: String
  package let body: [UInt8]

  package init(method: String = "GET", target: String, body: [UInt8] = []) {
    (self.method, self.target, self.body) = (method, target, body)
  }

  init?(bytes: ArraySlice<UInt8>) {
    let parts: [ArraySlice<UInt8>] = bytes.split(
      separator: UInt8(ascii: " "), maxSplits: 2, omittingEmptySubsequences: false)
    guard bytes.count <= QueryLimits.requestLength, parts.count == 3 else { return nil }
    self.init(
      method: String(decoding: parts[0], as: UTF8.self),
      target: String(decoding: parts[1], as: UTF8.self), body: Array(parts[2]))
  }

  var bytes: [UInt8] { Array("\(method) \(target) ".utf8) + body }
}

package struct RemoteResponse: Equatable, Sendable {
  /// An HTTP status code.
  let status: UInt16
  let isJSON: Bool
  var body: [UInt8]

  static let tooLarge = RemoteResponse(status: 413)
  static let busy = RemoteResponse(status: 429)

  package init(status: UInt16 = 200, isJSON: Bool = true, body: [UInt8] = []) {
    (self.status, self.isJSON, self.body) = (status, isJSON, body)
  }
}

/// A unicast on the channel `weft-queries`. The client chooses the `id`.
enum QueryMessage: Equatable, Sendable {
  /// Announces support for queries.
  case hello(wantsReply: Bool)
  case request(id: UInt64, RemoteRequest)
  /// The reply to a repeated request whose response is not ready.
  case pending(id: UInt64)
  /// A part of a response whose whole body has `length` bytes.
  case chunk(id: UInt64, offset: Int, length: Int, RemoteResponse)
  /// Asks for the chunk of the response body that starts at byte `offset`.
  case fetch(id: UInt64, offset: Int)
  /// Tells the server to discard the response.
  case close(id: UInt64)

  /// Returns nil for a malformed message, and for a kind that a later version has added.
  init?(payload: [UInt8]) {
    var rest: ArraySlice<UInt8> = payload[...]
    func number(_ width: Int) -> UInt64? {
      guard rest.count >= width else { return nil }
      defer { rest = rest.dropFirst(width) }
      return rest.prefix(width).reduce(0) { $0 << 8 | UInt64($1) }
    }
    guard let kind = number(1), let id = number(8) else { return nil }
    switch kind {
    case 0: self = .hello(wantsReply: id == 1)
    case 1:
      guard let request = RemoteRequest(bytes: rest) else { return nil }
      self = .request(id: id, request)
    case 2: self = .pending(id: id)
    case 3:
      guard let offset = number(4), let length = number(4), let status = number(2),
        let format = number(1), offset + UInt64(rest.count) <= length
      else { return nil }
      let part = RemoteResponse(status: UInt16(status), isJSON: format == 1, body: Array(rest))
      self = .chunk(id: id, offset: Int(offset), length: Int(length), part)
    case 4:
      guard let offset = number(4) else { return nil }
      self = .fetch(id: id, offset: Int(offset))
    case 5: self = .close(id: id)
    default: return nil
    }
  }

  var payload: [UInt8] {
    func bytes(_ number: some BinaryInteger, _ width: Int) -> [UInt8] {
      (0..<width).reversed().map { UInt8(truncatingIfNeeded: number >> (8 * $0)) }
    }
    let fields: [[UInt8]] =
      switch self {
      case .hello(let wantsReply): [[0], bytes(wantsReply ? 1 : 0, 8)]
      case .request(let id, let request): [[1], bytes(id, 8), request.bytes]
      case .pending(let id): [[2], bytes(id, 8)]
      case .chunk(let id, let offset, let length, let part):
        [
          [3], bytes(id, 8), bytes(offset, 4), bytes(length, 4), bytes(part.status, 2),
          [part.isJSON ? 1 : 0], part.body,
        ]
      case .fetch(let id, let offset): [[4], bytes(id, 8), bytes(offset, 4)]
      case .close(let id): [[5], bytes(id, 8)]
      }
    return fields.flatMap(\.self)
  }
}
