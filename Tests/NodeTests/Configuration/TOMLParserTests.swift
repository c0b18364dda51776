// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import TOML

@Suite struct TOMLParserTests {
  @Test(arguments: validTable)
  func validTextIsReadWithItsLines(_ text: String, _ expected: String) throws {
    #expect(try read(text) == expected)
  }

  @Test(arguments: invalidTable)
  func invalidTextIsRefusedWhereItIsWrong(_ text: String, _ line: Int, _ column: Int) {
    let error = #expect(throws: TOMLSyntaxError.self, "\(text)") { try read(text) }
    #expect(error?.line == line && error?.column == column, "\(text): \(String(describing: error))")
  }

  @Test(arguments: [
    ("[", "expected a name (letters, digits, _ and -), found the end of the file"),
    ("[#underlay]", "expected a name (letters, digits, _ and -), found \"#\""),
    ("[underlay\n", "expected \"]\" to close the section's name, found the end of the line"),
    ("a\n", "expected \"=\" after the key, found the end of the line"),
    ("a = eth0", "\"eth0\" is not a value; text needs quotes, numbers have no unit"),
    ("a = 9k", "\"9k\" is not a value; text needs quotes, numbers have no unit"),
    ("a = 007", "\"007\" is not a number TOML allows, or too large"),
    ("a = \"x", "the closing quotation mark is missing before the end of the file"),
    ("a = 1 b = 2", "expected the end of the line, found \"b\""),
    ("a = 1\na = 2", "a is already there, in line 1"),
    ("a = [1\nb = 2", "expected \",\" or \"]\" in the list, found \"b\""),
    ("a = \"\u{1}\"", "control character 1 is not allowed here"),
    ("a = \u{20AC}", "\"\u{20AC}\" is not a value; text needs quotes, numbers have no unit"),
    (
      #"a = "C:\x""#,
      #"invalid escape sequence; write \\ for a backslash, or '…' around the "#
        + "text"
    ),
  ])
  func messageSaysWhatIsWrongAndWhatWouldBeRight(_ text: String, _ message: String) {
    let error = #expect(throws: TOMLSyntaxError.self) { try read(text) }
    #expect(error?.message == message)
  }

  /// Covers lookalike characters pasted from web pages and word processors.
  @Test(arguments: [
    ("a\u{A0}= 1", 2, blankInstead("no-break space (U+00A0)")),
    ("a =\u{A0}\"eth0\"", 4, blankInstead("no-break space (U+00A0)")),
    ("\u{A0}\u{A0}a = 1", 1, blankInstead("no-break space (U+00A0)")),
    ("a = 1\u{3000}", 6, blankInstead("ideographic space (U+3000)")),
    (
      "a = \u{201C}eth0\u{201D}", 5,
      "left double quotation mark (U+201C) is not allowed here; type \" instead"
    ),
    (
      "a = \"eth0\u{201D}\nb = 2", 10,
      "right double quotation mark (U+201D) is not allowed here; type \" instead"
    ),
    (
      "a = 'it\u{201D}s\u{2019}", 10,
      "right single quotation mark (U+2019) is not allowed here; type ' instead"
    ),
    ("a = \u{2212}1", 5, "minus sign (U+2212) is not allowed here; type - instead"),
    ("a = [1\u{FF0C} 2]", 7, "fullwidth comma (U+FF0C) is not allowed here; type , instead"),
    ("a\u{200B} = 1", 2, "zero width space (U+200B) is not allowed here; remove it"),
    ("\u{FEFF}\u{FEFF}a = 1", 1, "byte order mark (U+FEFF) is not allowed here; remove it"),
    (
      "a = 1\rb = 2", 6,
      "a bare carriage return is not a line ending; save the file with Unix or Windows line endings"
    ),
  ])
  func characterThatOnlyLooksRightIsNamed(_ text: String, _ column: Int, _ message: String) {
    let error = #expect(throws: TOMLSyntaxError.self) { try read(text) }
    #expect(error == TOMLSyntaxError(line: 1, column: column, message: message))
  }

  @Test func suchCharactersStayInTextAndComments() throws {
    let text = "\u{201C}x\u{A0}y\u{201D}"
    #expect(try read("a = \"\(text)\" # \u{A0}") == "a@1='\(text)'")
  }

  @Test func nestingIsBounded() throws {
    let most = String(repeating: "[", count: 32) + String(repeating: "]", count: 32)
    _ = try read("a = \(most)")
    _ = try read("a" + String(repeating: ".a", count: 31) + " = 1")
    let many = 100_000
    let deep = [
      "a = [\(most)]", "a = " + String(repeating: "[", count: many),
      "a = " + String(repeating: "{a=", count: many),
      "a" + String(repeating: ".a", count: many) + " = 1",
      "[a" + String(repeating: ".a", count: many) + "]",
    ]
    for text in deep {
      let error = #expect(throws: TOMLSyntaxError.self) { try read(text) }
      #expect(error?.message == "nesting deeper than 32 levels is refused")
    }
  }
}

private func blankInstead(_ name: String) -> String {
  "\(name) is not allowed here; type a plain space instead"
}

/// Parses TOML and formats it as `key@line=value` entries sorted by key.
@discardableResult
private func read(_ text: String) throws -> String {
  var parser = TOMLParser(text)
  return try spelled(parser.parse())
}

private func spelled(_ members: [String: TOMLNode]) -> String {
  members.sorted { $0.key < $1.key }
    .map { "\($0.key)@\($0.value.line)=\(spelled($0.value))" }.joined(separator: " ")
}

private func spelled(_ node: TOMLNode) -> String {
  switch node.content {
  case .text(let text): "'\(text)'"
  case .integer(let number): "\(number)"
  case .decimal(let number): "\(number)"
  case .boolean(let flag): "\(flag)"
  case .dateTime: "moment"
  case .table(let members): "{\(spelled(members))}"
  case .array(let elements):
    "[" + elements.map { "@\($0.line)=\(spelled($0))" }.joined(separator: " ") + "]"
  }
}
