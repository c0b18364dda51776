// SPDX-License-Identifier: Apache-2.0

/// The start line and headers of an HTTP/1.1 request or response (RFC 9112).
package struct HTTPMessageHead {
  package enum ParseResult {
    case incomplete
    /// Not HTTP, or longer than Docker accepts.
    case malformed
    /// `length` is the size of the head in bytes.
    case complete(HTTPMessageHead, length: Int)
  }

  /// In bytes; the same limit as Docker's.
  static let lengthMax: Int = (1 << 20) + 4096
  static let lineFeed = UInt8(ascii: "\n")

  /// The start line: method, target and version, or version, status and optional reason phrase.
  private let startLine: [String]
  /// Each line's lowercased header name (empty for the start line), value and raw bytes.
  private let lines: [(name: String, value: String, bytes: ArraySlice<UInt8>)]

  /// Parses a head. Like Docker, rejects a malformed line without waiting for the rest.
  package static func read(_ bytes: [UInt8]) -> ParseResult {
    var startLine: [String] = []
    var lines: [(name: String, value: String, bytes: ArraySlice<UInt8>)] = []
    var start: Int = 0
    while let end = bytes[start...].firstIndex(of: lineFeed) {
      let whole: ArraySlice<UInt8> = bytes[start...end]
      let line: ArraySlice<UInt8> = trimmed(whole)
      start = end + 1
      if startLine.isEmpty {
        startLine = line.split(separator: UInt8(ascii: " "), maxSplits: 2).map(text)
        guard startLine.count >= 2, [startLine.first, startLine.last].contains(where: isVersion)
        else {
          return .malformed
        }
        lines.append(("", "", whole))
      } else if whole.count <= 2, line.isEmpty {
        return .complete(HTTPMessageHead(startLine: startLine, lines: lines), length: start)
      } else if line.startIndex != whole.startIndex || line.isEmpty {
        // Obsolete line folding (section 5.2).
        lines.append((lines[lines.count - 1].name, "", whole))
      } else if let colon = line.firstIndex(of: UInt8(ascii: ":")) {
        lines.append(
          (text(line[..<colon]).lowercased(), text(trimmed(line[(colon + 1)...])), whole))
      } else {
        return .malformed
      }
    }
    return bytes.count > lengthMax ? .malformed : .incomplete
  }

  private static func isVersion(_ word: String?) -> Bool { word?.hasPrefix("HTTP/1.") == true }

  static func text(_ bytes: ArraySlice<UInt8>) -> String { String(decoding: bytes, as: UTF8.self) }

  /// Trims leading and trailing whitespace, including CR and LF.
  static func trimmed(_ bytes: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
    let rest: ArraySlice<UInt8> = bytes.drop { $0 <= UInt8(ascii: " ") }
    return rest.lastIndex { $0 > UInt8(ascii: " ") }.map { rest[...$0] } ?? rest
  }

  package var method: String { startLine[0] }
  /// The request path and query.
  package var target: String { startLine[1] }
  /// The response status code; 0 if it is not numeric.
  package var status: Int { Int(startLine[1]) ?? 0 }

  /// The proxy does not ask, so that it accepts whatever Docker might.
  var hasValidNames: Bool {
    lines.dropFirst().allSatisfy { !$0.name.isEmpty && !$0.name.contains(" ") }
  }

  /// Returns all values of a header. `name` must be lowercase.
  package func values(of name: String) -> [String] { lines.filter { $0.name == name }.map(\.value) }

  /// A parser for the request body; nil if the framing is ambiguous (RFC 9112, section 6.3).
  package var requestBody: HTTPBodyParser? { body(otherwise: HTTPBodyParser(length: 0)) }

  /// Returns a parser for the response body; nil if the framing is ambiguous or the body extends to
  /// EOF.
  package func responseBody(to method: String) -> HTTPBodyParser? {
    if status == 101 { return nil }
    if method == "HEAD" || status < 200 || status == 204 || status == 304 {
      return HTTPBodyParser(length: 0)
    }
    return body(otherwise: nil)
  }

  private func body(otherwise: HTTPBodyParser?) -> HTTPBodyParser? {
    let lengths: Set<String> = Set(values(of: "content-length"))
    let codings: [String] = values(of: "transfer-encoding").map { $0.lowercased() }
    guard codings.isEmpty else {
      return codings == ["chunked"] && !startLine.contains("HTTP/1.0") ? HTTPBodyParser() : nil
    }
    guard let text = lengths.first else { return otherwise }
    guard lengths.count == 1, text.first?.isNumber == true else { return nil }
    return Int(text).map { HTTPBodyParser(length: $0) }
  }

  /// Serialises this head with a replacement body and a matching Content-Length.
  package func message(with body: [UInt8]) -> [UInt8] {
    let replaced: Set<String> = ["content-length", "transfer-encoding", "expect"]
    return lines.filter { !replaced.contains($0.name) }.flatMap(\.bytes)
      + Array("Content-Length: \(body.count)\r\n\r\n".utf8) + body
  }
}
