// SPDX-License-Identifier: Apache-2.0

/// The headers and assignments of a file in their order, for programs that edit the file or must
/// cope with an invalid one. Reading goes on in the line after a syntax error.
package struct TOMLOutline: Sendable {
  package struct Header: Sendable {
    package let path: [String]
    /// One-based.
    package let line: Int
  }

  package struct Assignment: Sendable {
    /// The parts of the enclosing `[section]` name; empty before the first section.
    package let section: [String]
    /// The parts of the dotted key before the equals sign.
    package let key: [String]
    /// After a syntax error in the value, the text that stands in its place.
    package let value: TOMLNode
    /// One-based.
    package let lines: ClosedRange<Int>

    package var path: [String] { section + key }
  }

  package private(set) var headers: [Header] = []
  package private(set) var assignments: [Assignment] = []
  package private(set) var hasSyntaxError: Bool = false

  package init(_ text: String) {
    var parser = TOMLParser(text)
    while parser.peek != nil {
      do {
        try readStatement(&parser)
      } catch {
        hasSyntaxError = true
        while parser.peek != nil, !parser.takeNewline() { parser.offset += 1 }
      }
    }
  }

  /// Each value that is no table, by its dotted key. The tables of a list repeat their keys.
  package var leaves: [(key: String, value: TOMLNode)] {
    assignments.flatMap { Self.leaves(of: $0.value, at: $0.path) }
  }

  /// Whether the file has a section, however it is written.
  package func hasSection(_ name: String) -> Bool {
    headers.contains { $0.path.first == name } || assignments.contains { $0.path.first == name }
  }

  private mutating func readStatement(_ parser: inout TOMLParser) throws(TOMLSyntaxError) {
    try parser.skipLines()
    guard parser.peek != nil else { return }
    if parser.take("[") {
      try readHeader(&parser)
    } else {
      try readAssignment(&parser)
    }
    parser.skipBlank()
    try parser.endOfLine()
  }

  private mutating func readHeader(_ parser: inout TOMLParser) throws(TOMLSyntaxError) {
    let line: Int = parser.line
    // The keys below a damaged header must not count for the section above it.
    var path: [String] = [""]
    defer { headers.append(Header(path: path, line: line)) }
    path = try parser.headerKeys().parts
  }

  private mutating func readAssignment(_ parser: inout TOMLParser) throws(TOMLSyntaxError) {
    let line: Int = parser.line
    let key: [String] = try parser.assignedKeys()
    let start: Int = parser.offset
    func record(_ content: TOMLNode.Content, upTo lastLine: Int) {
      assignments.append(
        Assignment(
          section: headers.last?.path ?? [], key: key,
          value: TOMLNode(line: line, content: content), lines: line...lastLine))
    }
    do {
      let content: TOMLNode.Content = try parser.content()
      record(content, upTo: parser.line)
    } catch {
      let rest: ArraySlice<UInt8> = parser.bytes[start...].prefix { !"#\r\n".utf8.contains($0) }
      let words: [Substring] = String(decoding: rest, as: UTF8.self).split(separator: " ")
      record(.text(words.joined(separator: " ").filter { !"\"'".contains($0) }), upTo: line)
      throw error
    }
  }

  private static func leaves(
    of node: TOMLNode, at path: [String]
  ) -> [(key: String, value: TOMLNode)] {
    switch node.content {
    case .table(let members):
      members.sorted { $0.key < $1.key }.flatMap { leaves(of: $1, at: path + [$0]) }
    case .array(let elements) where elements.contains(where: \.isTable):
      elements.flatMap { leaves(of: $0, at: path) }
    default: [(path.map(SafeQuoting.literal(key:)).joined(separator: "."), node)]
    }
  }
}
