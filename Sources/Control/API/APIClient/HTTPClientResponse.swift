// SPDX-License-Identifier: Apache-2.0

/// An HTTP status code and the complete response body.
package struct HTTPClientResponse: Equatable, Sendable {
  package let status: UInt
  package let body: [UInt8]
}

/// A strict incremental parser for the response to an HTTP/1.0 request (RFC 9112). Rejects
/// ambiguous framing.
struct HTTPResponseParser {
  /// In bytes.
  let bodyLengthMax: Int
  /// The limit in bytes for the status line and headers together.
  static let headLengthMax = 16 * 1024

  private var head: [UInt8] = []
  private var body: [UInt8] = []
  /// The parsed status and Content-Length; nil until the head is complete. Without a length, the
  /// body ends at EOF.
  private var promise: (status: UInt, length: Int?)?

  init(bodyLengthMax: Int) {
    self.bodyLengthMax = bodyLengthMax
  }

  /// Consumes more input; an empty array signals EOF. Returns the response once it is complete.
  mutating func read(_ bytes: [UInt8]) throws(HTTPExchange.Failure) -> HTTPClientResponse? {
    let rest = try readHead(bytes[...])
    guard let promise else {
      if bytes.isEmpty { throw .closedEarly }
      return nil
    }
    body += rest
    guard max(body.count, promise.length ?? 0) <= bodyLengthMax else { throw .tooLong }
    guard let length = promise.length else {
      return bytes.isEmpty ? HTTPClientResponse(status: promise.status, body: body) : nil
    }
    if body.count >= length {
      return HTTPClientResponse(status: promise.status, body: Array(body.prefix(length)))
    }
    if bytes.isEmpty { throw .closedEarly }
    return nil
  }

  /// The status code; nil until the head is complete.
  var status: UInt? { promise?.status }

  /// Removes and returns the complete lines of the buffered body.
  mutating func takeLines() -> [[UInt8]] {
    guard let end = body.lastIndex(of: UInt8(ascii: "\n")) else { return [] }
    defer { body.removeSubrange(...end) }
    return body[..<end].split(separator: UInt8(ascii: "\n")).map(Array.init)
  }

  /// Consumes the response head and returns the remaining bytes.
  private mutating func readHead(
    _ bytes: ArraySlice<UInt8>
  ) throws(HTTPExchange.Failure) -> ArraySlice<UInt8> {
    guard promise == nil else { return bytes }
    for (index, byte) in zip(bytes.indices, bytes) {
      head.append(byte)
      guard head.count <= Self.headLengthMax else { throw .malformed }
      guard byte == UInt8(ascii: "\n"), head.suffix(4) == Self.end[...] else { continue }
      promise = try Self.promise(of: head.dropLast(4))
      return bytes[(index + 1)...]
    }
    return []
  }

  private static let end = Array("\r\n\r\n".utf8)

  private static func promise(
    of head: ArraySlice<UInt8>
  ) throws(HTTPExchange.Failure) -> (status: UInt, length: Int?) {
    guard let text = String(validating: head, as: UTF8.self) else { throw .malformed }
    let lines = text.split(separator: "\r\n", omittingEmptySubsequences: false)
    guard let status = status(of: lines[0]) else { throw .malformed }
    var length: Int?
    for line in lines.dropFirst() {
      let parts = line.split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
      guard parts.count == 2, !parts[0].isEmpty, !parts[0].contains(" ") else { throw .malformed }
      switch parts[0].lowercased() {
      case "content-length":
        guard length == nil, let number = number(parts[1]) else { throw .malformed }
        length = number
      case "transfer-encoding": throw .malformed
      default: break
      }
    }
    return (status, length)
  }

  /// Parses the code from a status line like `HTTP/1.1 200 OK`.
  private static func status(of line: Substring) -> UInt? {
    let words = line.split(separator: " ", maxSplits: 2, omittingEmptySubsequences: false)
    guard words.count >= 2, ["HTTP/1.0", "HTTP/1.1"].contains(words[0]), words[1].utf8.count == 3,
      let status = number(words[1]), 200...599 ~= status
    else { return nil }
    return UInt(status)
  }

  /// Parses an unsigned decimal number, ignoring surrounding spaces.
  private static func number(_ text: Substring) -> Int? {
    let digits = text.drop { $0 == " " }
    let end = digits.lastIndex { $0 != " " }.map(digits.index(after:)) ?? digits.startIndex
    let number = digits[..<end]
    return number.utf8.allSatisfy { 48...57 ~= $0 } ? Int(number) : nil
  }
}
