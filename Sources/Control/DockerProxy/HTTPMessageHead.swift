// SPDX-License-Identifier: Apache-2.0

/// The first line and the fields of a request or an answer (HTTP/1.1, RFC 9112).
struct HTTPMessageHead {
  /// What the beginning of a stream is.
  enum ParseResult {
    case incomplete
    /// No HTTP, or longer than Docker takes.
    case malformed
    /// A head of so many bytes.
    case complete(HTTPMessageHead, length: Int)
  }

  /// Bytes of the longest head, as in Docker.
  static let lengthMax: Int = (1 << 20) + 4096
  static let lineFeed = UInt8(ascii: "\n")

  /// Method, target and version; or version, status and perhaps its phrase.
  private let words: [String]
  /// The lines as they came, with their ends; the first has no name, the others one in lower case.
  private let lines: [(name: String, value: String, bytes: ArraySlice<UInt8>)]

  /// Finds a wrong line as soon as it has ended, as Docker does.
  static func read(_ bytes: [UInt8]) -> ParseResult {
    var words: [String] = []
    var lines: [(name: String, value: String, bytes: ArraySlice<UInt8>)] = []
    var start: Int = 0
    while let end = bytes[start...].firstIndex(of: lineFeed) {
      let whole: ArraySlice<UInt8> = bytes[start...end]
      let line: ArraySlice<UInt8> = trimmed(whole)
      start = end + 1
      if words.isEmpty {
        words = line.split(separator: UInt8(ascii: " "), maxSplits: 2).map(text)
        guard words.count >= 2, [words.first, words.last].contains(where: isVersion) else {
          return .malformed
        }
        lines.append(("", "", whole))
      } else if whole.count <= 2, line.isEmpty {
        return .complete(HTTPMessageHead(words: words, lines: lines), length: start)
      } else if line.startIndex != whole.startIndex || line.isEmpty {
        // It continues the field before (section 5.2).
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

  /// Without blanks and line ends around it.
  static func trimmed(_ bytes: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
    let rest: ArraySlice<UInt8> = bytes.drop { $0 <= UInt8(ascii: " ") }
    return rest.lastIndex { $0 > UInt8(ascii: " ") }.map { rest[...$0] } ?? rest
  }

  /// That of a request.
  var method: String { words[0] }
  /// The path of a request, with its query.
  var target: String { words[1] }
  /// That of an answer; 0 if it has none.
  var status: Int { Int(words[1]) ?? 0 }

  /// The values of a field, whose name is given in lower case.
  func values(of name: String) -> [String] { lines.filter { $0.name == name }.map(\.value) }

  /// How a request's body ends; nil if that is in doubt (section 6.3).
  var requestBody: HTTPBodyParser? { body(otherwise: HTTPBodyParser(length: 0)) }

  /// The same for the answer to a request; nil also if it ends with the connection.
  func responseBody(to method: String) -> HTTPBodyParser? {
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
      return codings == ["chunked"] && !words.contains("HTTP/1.0") ? HTTPBodyParser() : nil
    }
    guard let text = lengths.first else { return otherwise }
    guard lengths.count == 1, text.first?.isNumber == true else { return nil }
    return Int(text).map { HTTPBodyParser(length: $0) }
  }

  /// The whole message with another body.
  func message(with body: [UInt8]) -> [UInt8] {
    let replaced: Set<String> = ["content-length", "transfer-encoding", "expect"]
    return lines.filter { !replaced.contains($0.name) }.flatMap(\.bytes)
      + Array("Content-Length: \(body.count)\r\n\r\n".utf8) + body
  }
}
