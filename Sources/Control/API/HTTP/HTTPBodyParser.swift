// SPDX-License-Identifier: Apache-2.0

/// Finds the end of a fixed-length or chunked HTTP body (RFC 9112, sections 6.2 and 7.1).
package struct HTTPBodyParser {
  /// The result of one parsing step.
  package enum Step: Equatable {
    /// The next `count` bytes, received or not, are body bytes. `content` excludes chunk framing.
    case piece(count: Int, content: Range<Int>)
    case incomplete
    case malformed
    case end
  }

  private enum ParserState {
    /// Expects a body with this Content-Length.
    case whole(length: Int)
    case chunk, trailer, end
  }

  /// The limit in bytes for a chunk-size or trailer line, as in Docker.
  private static let lineLengthMax: Int = 4096

  private var state: ParserState

  /// Creates a parser for a chunked body.
  init() { state = .chunk }

  /// Creates a parser for a body with a Content-Length.
  init(length: Int) { state = length == 0 ? .end : .whole(length: length) }

  /// Parses `bytes`, which must start right after the previous piece.
  package mutating func next(in bytes: ArraySlice<UInt8>) -> Step {
    if case .end = state { return .end }
    if case .whole(let length) = state {
      state = .end
      return .piece(count: length, content: 0..<length)
    }
    guard let end = bytes.prefix(Self.lineLengthMax).firstIndex(of: HTTPMessageHead.lineFeed) else {
      return bytes.count < Self.lineLengthMax ? .incomplete : .malformed
    }
    let line: ArraySlice<UInt8> = bytes[...end]
    if case .trailer = state {
      if HTTPMessageHead.trimmed(line).isEmpty { state = .end }
      return .piece(count: line.count, content: 0..<0)
    }
    let digits: ArraySlice<UInt8> = HTTPMessageHead.trimmed(line.prefix { $0 != UInt8(ascii: ";") })
    guard let size = Int(HTTPMessageHead.text(digits), radix: 16), 0..<(1 << 60) ~= size else {
      return .malformed
    }
    if size == 0 { state = .trailer }
    return .piece(
      count: line.count + (size == 0 ? 0 : size + 2), content: line.count..<line.count + size)
  }
}

/// An HTTP message that is buffered completely before being forwarded.
package struct BufferedHTTPMessage {
  package enum Progress { case incomplete, complete, malformed, tooLong }

  /// In bytes, including the head and chunk framing.
  static let lengthMax: Int = 16 << 20

  package let head: HTTPMessageHead
  /// The body received so far, without chunk framing.
  package private(set) var content: [UInt8] = []
  /// The number of input bytes consumed so far.
  package private(set) var length: Int
  private var bodyParser: HTTPBodyParser

  package init(_ head: HTTPMessageHead, length: Int, _ bodyParser: HTTPBodyParser) {
    self.head = head
    self.length = length
    self.bodyParser = bodyParser
  }

  /// Resumes parsing. `bytes` must start with the message's head.
  package mutating func read(_ bytes: [UInt8]) -> Progress {
    while true {
      var after: HTTPBodyParser = bodyParser
      switch after.next(in: bytes[length...]) {
      case .end: return .complete
      case .incomplete: return .incomplete
      case .malformed: return .malformed
      case .piece(let count, let part):
        guard count <= Self.lengthMax - length else { return .tooLong }
        guard length + count <= bytes.count else { return .incomplete }
        content += bytes[length + part.lowerBound..<length + part.upperBound]
        (bodyParser, length) = (after, length + count)
      }
    }
  }
}
