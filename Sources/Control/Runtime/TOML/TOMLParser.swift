// SPDX-License-Identifier: Apache-2.0

/// A strict TOML 1.0 parser that records the line of every value.
///
/// It runs in linear time and limits nesting to `depthMax`. See
/// docs/internals/decisions/001-toml-reader.md for why Weft has its own parser.
struct TOMLParser {
  /// The limit on value nesting and dotted key length. Weft's files need three levels.
  static let depthMax = 32

  let bytes: [UInt8]
  /// The offset after the byte order mark, if any.
  private let beginning: Int
  var offset: Int
  var line = 1
  /// The current nesting depth of arrays and inline tables.
  var depth = 0

  init(_ text: String) {
    bytes = Array(text.utf8)
    // Skip a byte order mark.
    beginning = bytes.starts(with: [0xEF, 0xBB, 0xBF]) ? 3 : 0
    offset = beginning
  }

  /// Returns the root table.
  mutating func parse() throws(TOMLSyntaxError) -> [String: TOMLNode] {
    let root = TOMLTableBuilder(line: 1, origin: .header)
    var section = root
    try skipLines()
    while peek != nil {
      if take("[") {
        section = try header(root)
      } else {
        try pair(in: section)
      }
      skipBlank()
      try endOfLine()
      try skipLines()
    }
    return root.members.mapValues(\.node)
  }

  /// Reads the rest of `[a.b]` or `[[a.b]]`, and returns the section that it opens.
  private mutating func header(_ root: TOMLTableBuilder) throws(TOMLSyntaxError) -> TOMLTableBuilder
  {
    let start = line
    var (parts, isRepeated) = try headerKeys()
    let name = parts.popLast() ?? ""
    var section = root
    for part in parts {
      section = try unlessTaken(section.entered(by: part, line: start), part, in: section)
    }
    return isRepeated
      ? try unlessTaken(section.appended(to: name, line: start), name, in: section)
      : try unlessTaken(section.opened(by: name, line: start), name, in: section)
  }

  /// Reads a header after its first bracket.
  mutating func headerKeys() throws(TOMLSyntaxError) -> (parts: [String], isRepeated: Bool) {
    let isRepeated = take("[")
    skipBlank()
    let parts = try keys()
    try expect("]", "to close the section's name")
    if isRepeated { try expect("]", "as this section began with two") }
    return (parts, isRepeated)
  }

  /// Reads `a.b =` and the blanks after it.
  mutating func assignedKeys() throws(TOMLSyntaxError) -> [String] {
    let parts = try keys()
    try expect("=", "after the key")
    skipBlank()
    return parts
  }

  /// Reads `a.b = value`.
  mutating func pair(in table: TOMLTableBuilder) throws(TOMLSyntaxError) {
    let start = line
    var parts = try assignedKeys()
    let value = TOMLNode(line: start, content: try content())
    var section = table
    let name = parts.popLast() ?? ""
    for part in parts {
      section = try unlessTaken(section.dotted(by: part, line: start), part, in: section)
    }
    guard section.members[name] == nil else { throw alreadyThere(name, in: section) }
    section.members[name] = .value(value)
  }

  private func unlessTaken(
    _ section: TOMLTableBuilder?, _ name: String, in parent: TOMLTableBuilder
  ) throws(TOMLSyntaxError) -> TOMLTableBuilder {
    guard let section else { throw alreadyThere(name, in: parent) }
    return section
  }

  private func alreadyThere(_ name: String, in section: TOMLTableBuilder) -> TOMLSyntaxError {
    let first = section.members[name]?.line ?? line
    return failure("\(SafeQuoting.key(name)) is already there, in line \(first)")
  }

  /// Parses a dotted key into one or more parts.
  private mutating func keys() throws(TOMLSyntaxError) -> [String] {
    var keys = [try key()]
    skipBlank()
    while take(".") {
      guard keys.count < Self.depthMax else { throw tooDeep() }
      skipBlank()
      keys.append(try key())
      skipBlank()
    }
    return keys
  }

  private mutating func key() throws(TOMLSyntaxError) -> String {
    if peek == UInt8(ascii: "\"") || peek == UInt8(ascii: "'") { return try string(isKey: true) }
    let start = offset
    while let byte = peek, SafeQuoting.isBare(byte) { offset += 1 }
    guard start < offset else {
      throw failure("expected a name (letters, digits, _ and -), found \(found)")
    }
    return String(decoding: bytes[start..<offset], as: UTF8.self)
  }
}

// MARK: - The cursor

extension TOMLParser {
  var peek: UInt8? { offset < bytes.count ? bytes[offset] : nil }

  mutating func take(_ scalar: Unicode.Scalar) -> Bool {
    guard peek == UInt8(ascii: scalar) else { return false }
    offset += 1
    return true
  }

  /// Consumes `run` if it is next in the input.
  mutating func take(run: String) -> Bool {
    guard bytes[offset...].starts(with: run.utf8) else { return false }
    offset += run.utf8.count
    return true
  }

  mutating func expect(_ scalar: Unicode.Scalar, _ place: String) throws(TOMLSyntaxError) {
    guard take(scalar) else {
      throw failure("expected \"\(scalar)\" \(place), found \(found)")
    }
  }

  mutating func skipBlank() {
    while peek == UInt8(ascii: " ") || peek == UInt8(ascii: "\t") { offset += 1 }
  }

  /// Consumes LF or CRLF.
  mutating func takeNewline() -> Bool {
    guard take(run: "\n") || take(run: "\r\n") else { return false }
    line += 1
    return true
  }

  /// Skips whitespace, comments and empty lines.
  mutating func skipLines() throws(TOMLSyntaxError) {
    repeat {
      skipBlank()
      try skipComment()
    } while takeNewline()
  }

  private mutating func skipComment() throws(TOMLSyntaxError) {
    guard peek == UInt8(ascii: "#") else { return }
    while let byte = peek, byte != UInt8(ascii: "\n"), byte != UInt8(ascii: "\r") {
      try rejectControl(byte)
      offset += 1
    }
  }

  mutating func endOfLine() throws(TOMLSyntaxError) {
    try skipComment()
    guard peek == nil || takeNewline() else {
      throw failure("expected the end of the line, found \(found)")
    }
  }

  /// Throws for any control character except tab, as required in comments and strings.
  func rejectControl(_ byte: UInt8) throws(TOMLSyntaxError) {
    if byte < 32 && byte != UInt8(ascii: "\t") || byte == 127 {
      throw failure("\(found) is not allowed here")
    }
  }

  /// Creates an error at the cursor. A lookalike character there takes precedence over `message`.
  func failure(_ message: String) -> TOMLSyntaxError {
    let start = bytes[..<offset].lastIndex(of: UInt8(ascii: "\n")).map { $0 + 1 } ?? beginning
    // Do not count UTF-8 continuation bytes.
    let column = bytes[start..<offset].count { $0 & 0xC0 != 0x80 } + 1
    return TOMLSyntaxError(line: line, column: column, message: confusableCharacterError ?? message)
  }

  func tooDeep() -> TOMLSyntaxError {
    failure("nesting deeper than \(Self.depthMax) levels is refused")
  }

  /// Describes the next character for an error message.
  var found: String {
    guard let byte = peek else { return "the end of the file" }
    if byte == UInt8(ascii: "\n") || byte == UInt8(ascii: "\r") { return "the end of the line" }
    let next = String(decoding: bytes[offset...].prefix(4), as: UTF8.self)
    if byte < 32 || byte == 127 { return "control character \(byte)" }
    return SafeQuoting.text(String(next.prefix(1)))
  }
}
