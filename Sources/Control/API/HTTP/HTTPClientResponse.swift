// SPDX-License-Identifier: Apache-2.0

/// An HTTP status code and the complete response body.
package struct HTTPClientResponse: Equatable, Sendable {
  package let status: UInt
  package let body: [UInt8]
}

/// A strict incremental parser for the response to an HTTP/1.0 request (RFC 9112). Rejects
/// ambiguous framing.
struct HTTPResponseParser {
  /// The maximum body size in bytes.
  let bodyLengthMax: Int
  /// The limit in bytes for the status line and headers together.
  static let headLengthMax = 16 * 1024

  /// The head until it is complete, then the body.
  private var buffer: [UInt8] = []
  /// The HTTP status code; nil until the head is complete.
  private(set) var status: UInt?
  /// The Content-Length. Without one, the body ends at EOF.
  private var length: Int?

  init(bodyLengthMax: Int) {
    self.bodyLengthMax = bodyLengthMax
  }

  /// Consumes more input; an empty array signals EOF. Returns the response once it is complete.
  mutating func read(_ bytes: [UInt8]) throws(HTTPExchange.Failure) -> HTTPClientResponse? {
    buffer += bytes
    if status == nil { try readHead() }
    if let status {
      guard max(buffer.count, length ?? 0) <= bodyLengthMax else { throw .tooLong }
      if length.map({ buffer.count >= $0 }) ?? bytes.isEmpty {
        return HTTPClientResponse(status: status, body: Array(buffer.prefix(length ?? .max)))
      }
    }
    if bytes.isEmpty { throw .closedEarly }
    return nil
  }

  /// Removes and returns the complete lines of the buffered body.
  mutating func takeLines() -> [[UInt8]] {
    guard let end = buffer.lastIndex(of: HTTPMessageHead.lineFeed) else { return [] }
    defer { buffer.removeSubrange(...end) }
    return buffer[..<end].split(separator: HTTPMessageHead.lineFeed).map(Array.init)
  }

  private mutating func readHead() throws(HTTPExchange.Failure) {
    let result: HTTPMessageHead.ParseResult = HTTPMessageHead.read(buffer)
    if case .incomplete = result, buffer.count <= Self.headLengthMax { return }
    guard case .complete(let head, let size) = result, size <= Self.headLengthMax,
      200...599 ~= head.status, buffer.dropFirst(8).starts(with: " \(head.status)".utf8),
      head.hasValidNames, head.values(of: "transfer-encoding").isEmpty
    else { throw .malformed }
    let lengths: [String] = head.values(of: "content-length")
    length = lengths.first.flatMap { $0.first?.isNumber == true ? Int($0) : nil }
    guard lengths.count == (length == nil ? 0 : 1) else { throw .malformed }
    status = UInt(head.status)
    buffer.removeFirst(size)
  }
}
