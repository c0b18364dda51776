// SPDX-License-Identifier: Apache-2.0

/// Walks over the text of a YAML file, and reads its scalars.
struct YAMLScanner {
  private static let end: Unicode.Scalar = "\0"
  private static let escapes: [Unicode.Scalar: Unicode.Scalar] = Dictionary(
    uniqueKeysWithValues: zip(
      "0abtnvfre \"/\\N_LP".unicodeScalars,
      "\0\u{7}\u{8}\t\n\u{B}\u{C}\r\u{1B} \"/\\\u{85}\u{A0}\u{2028}\u{2029}".unicodeScalars))

  private var text: [Unicode.Scalar] = []
  private var position: Int = 0
  private var lineStart: Int = 0
  /// From 1.
  private(set) var line: Int = 1
  /// Whether only blanks are before it in its line.
  private(set) var beginsLine: Bool = true

  /// Takes UTF-8, or UTF-16 with its mark as PowerShell writes it, with any line ends.
  init(_ bytes: [UInt8]) throws(YAMLError) {
    var decoded = String(decoding: bytes, as: UTF8.self)
    if bytes.starts(with: [0xFF, 0xFE]) || bytes.starts(with: [0xFE, 0xFF]) {
      let units = stride(from: 1, to: bytes.count, by: 2)
        .map { UInt16(bytes[$0]) << 8 | UInt16(bytes[$0 - 1]) }
      let ordered = bytes[0] == 0xFF ? units : units.map(\.byteSwapped)
      decoded = String(decoding: ordered, as: UTF16.self)
    }
    var previous = Self.end
    for scalar in decoded.unicodeScalars {
      switch scalar {
      case "\u{FEFF}": break
      case "\n" where previous == "\r": break
      case "\n", "\r": text.append("\n")
      // Copied from a web page. No value that counts has blanks of any kind.
      case "\u{A0}", "\u{202F}": text.append(" ")
      case _ where scalar < " " && scalar != "\t":
        throw YAMLError(
          text.count { $0 == "\n" } + 1, "there is a control character", "plain text in UTF-8")
      default: text.append(scalar)
      }
      previous = scalar
    }
  }

  var current: Unicode.Scalar { self[0] }
  var isAtEnd: Bool { position == text.count }
  /// Whether it is at `---` or `...`, which stand between documents.
  var isAtMarker: Bool {
    position == lineStart && isAt("-.") && self[1] == current && self[2] == current && isBlank(3)
  }
  /// From 0; -1 where a document is over.
  var column: Int { isAtEnd || isAtMarker ? -1 : position - lineStart }

  /// Whether it is at one of some characters.
  func isAt(_ any: String) -> Bool { any.unicodeScalars.contains(current) }

  /// Whether it is at a character that a blank follows.
  func isAt(sign: Unicode.Scalar) -> Bool { current == sign && isBlank(1) }

  /// A mistake at this place.
  func error(_ message: String, _ accepted: String) -> YAMLError {
    YAMLError(line, message, accepted)
  }

  mutating func advance(by count: Int = 1) {
    for _ in 0..<count where !isAtEnd {
      if !isBlank(0) { beginsLine = false }
      if current == "\n" { (line, lineStart, beginsLine) = (line + 1, position + 1, true) }
      position += 1
    }
  }

  mutating func skipBlanks() { while current == " " || current == "\t" { advance() } }

  mutating func skipLine() { while !isAtEnd, current != "\n" { advance() } }

  /// Goes over blanks, comments and line ends.
  mutating func skip(inFlow: Bool = false) throws(YAMLError) {
    while !isAtEnd, isBlank(0) || current == "#" {
      if current == "#" { skipLine() } else { advance() }
    }
    if !inFlow, beginsLine, !isAtEnd, text[lineStart..<position].contains("\t") {
      throw error("a tabulator indents this line", "spaces")
    }
  }

  /// Text without quotes, as far as it is in this line.
  mutating func plain(inFlow: Bool) -> String {
    let start = position
    var end = start
    while !isAtEnd, current != "\n", !isAt(sign: ":"), current != "#" || end == position {
      if inFlow, ",[]{}".unicodeScalars.contains(self[current == ":" ? 1 : 0]) { break }
      if !isBlank(0) { end = position + 1 }
      advance()
    }
    return String(String.UnicodeScalarView(text[start..<end]))
  }

  /// Text in single or double quotes.
  mutating func quoted() throws(YAMLError) -> String {
    let (quote, unclosed) = (current, error("the quote is not closed", "a \(current) at its end"))
    var result = String.UnicodeScalarView()
    advance()
    while column >= 0 {
      let scalar = current
      if isBlank(0) {
        let (start, first) = (position, line)
        while !isAtEnd, isBlank(0) { advance() }
        result += line == first ? text[start..<position] : [" "]
        continue
      }
      advance()
      if scalar == quote {
        guard quote == "'", current == "'" else { return String(result) }
        advance()
      }
      result += scalar == "\\" && quote == "\"" ? try escaped() : [scalar]
    }
    throw unclosed
  }

  /// The lines after `|` or `>` that are indented beyond `parent`, with blanks between them.
  ///
  /// Only annotations have several lines, and nobody reads them, so their layout is not kept.
  mutating func blockText(beyond parent: Int) throws(YAMLError) -> String {
    advance()
    var ending = "\n"
    while isAt("+-123456789") {
      if current == "-" { ending = "" }
      advance()
    }
    skipBlanks()
    guard isAt("#\n\0") else { throw error("text follows | or >", "it in the next line") }
    skipLine()
    var lines: [String] = []
    while true {
      while !isAtEnd, isBlank(0) { advance() }
      guard column > parent else { return lines.joined(separator: " ") + ending }
      let start = position
      skipLine()
      lines.append(String(String.UnicodeScalarView(text[start..<position])))
    }
  }

  private mutating func escaped() throws(YAMLError) -> [Unicode.Scalar] {
    let letter = current
    advance()
    if let known = Self.escapes[letter] { return [known] }
    if letter == "\n" {
      skipBlanks()
      return []
    }
    let count = letter == "x" ? 2 : letter == "u" ? 4 : letter == "U" ? 8 : 0
    let digits = String(String.UnicodeScalarView(text[position...].prefix(count)))
    guard let number = UInt32(digits, radix: 16) else {
      throw error("a backslash begins no known escape", "two backslashes, or single quotes")
    }
    advance(by: count)
    return [Unicode.Scalar(number) ?? "\u{FFFD}"]
  }

  private subscript(offset: Int) -> Unicode.Scalar {
    position + offset < text.count ? text[position + offset] : Self.end
  }

  private func isBlank(_ offset: Int) -> Bool { self[offset] <= " " }
}
