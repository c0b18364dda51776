// SPDX-License-Identifier: Apache-2.0

import Reports

/// Reads the YAML of manifests, and so JSON as well (`docs/decisions/020-yaml-reader.md`).
///
/// It refuses anchors, aliases, tags and keys that are not text.
struct YAMLParser {
  /// Lists and mappings inside each other at most; a policy in a list needs 12.
  static let depthMax: Int = 32
  /// Values of a file at most, as two bytes may become 600; a policy has some 30.
  static let valueCountMax: Int = 200_000

  private var scanner: YAMLScanner
  private var depth: Int = 0
  private var valueCount: Int = 0

  /// All documents of a file that are not empty.
  static func documents(of bytes: [UInt8]) throws(YAMLError) -> [YAMLNode] {
    var parser = YAMLParser(scanner: try YAMLScanner(bytes))
    var documents: [YAMLNode] = []
    while let next = try parser.document() { documents.append(next) }
    return documents
  }

  private init(scanner: YAMLScanner) { self.scanner = scanner }

  private var misplaced: YAMLError {
    scanner.error(
      "this line is not indented like those before it", "keys of one mapping the same indentation")
  }

  private mutating func document() throws(YAMLError) -> YAMLNode? {
    try scanner.skip()
    while scanner.isAtMarker || scanner.column == 0 && scanner.current == "%" {
      if scanner.isAtMarker { scanner.advance(by: 3) } else { scanner.skipLine() }
      try scanner.skip()
    }
    guard !scanner.isAtEnd else { return nil }
    if scanner.isAt("`/") {
      throw scanner.error("a fence of Markdown or a // comment is no YAML", "comments after #")
    }
    let isJSON = scanner.current == "{"
    let node = try block(beyond: -1, followsKey: false)
    // jq prints one object after another.
    guard scanner.column < 0 || isJSON && scanner.current == "{" else { throw misplaced }
    return node
  }

  private mutating func descend() throws(YAMLError) {
    depth += 1
    guard depth <= Self.depthMax else {
      throw scanner.error("this is nested too deeply", "\(Self.depthMax) levels at most")
    }
    valueCount += 1
    guard valueCount <= Self.valueCountMax else {
      throw scanner.error("there are too many values", "up to \(Self.valueCountMax) at a time")
    }
  }

  // MARK: Block style

  /// The next value if it is indented beyond `parent`; ends at what begins a later line.
  private mutating func block(beyond parent: Int, followsKey: Bool) throws(YAMLError) -> YAMLNode {
    try descend()
    defer { depth -= 1 }
    let nothing = YAMLNode(line: scanner.line, content: .scalar(.null))
    try scanner.skip()
    let (line, isItem) = (scanner.line, scanner.isAt(sign: "-"))
    // A list may stand right under its key.
    guard scanner.column > parent || scanner.column == parent && isItem && followsKey else {
      return nothing
    }
    let content: YAMLNode.Content
    if scanner.isAt("[{") {
      content = try flow().content
    } else if scanner.isAt("|>") {
      content = .scalar(.text(try scanner.blockText(beyond: parent)))
    } else if try isItem ? true : isAtKey() {
      guard scanner.beginsLine || !followsKey else {
        throw scanner.error("a list or a key follows a key in its line", "it a line of its own")
      }
      content = try isItem ? list() : mapping()
    } else {
      content = .scalar(try scalar(beyond: parent))
    }
    try scanner.skip()
    guard scanner.beginsLine || scanner.isAtEnd else {
      throw scanner.error("something follows the value", "one value, or all of it in quotes")
    }
    return YAMLNode(line: line, content: content)
  }

  private func isAtKey() throws(YAMLError) -> Bool {
    var ahead = self
    _ = try ahead.word(inFlow: false)
    return ahead.scanner.isAt(sign: ":")
  }

  private mutating func list() throws(YAMLError) -> YAMLNode.Content {
    let column = scanner.column
    var items: [YAMLNode] = []
    while scanner.column == column, scanner.isAt(sign: "-") {
      scanner.advance()
      items.append(try block(beyond: column, followsKey: false))
    }
    guard scanner.column <= column else { throw misplaced }
    return .list(items)
  }

  private mutating func mapping() throws(YAMLError) -> YAMLNode.Content {
    let column = scanner.column
    var members: [String: YAMLNode] = [:]
    while scanner.column == column, !scanner.isAt(sign: "-") {
      let (line, key) = (scanner.line, try key(besides: members, inFlow: false))
      members[key] = YAMLNode(
        line: line, content: try block(beyond: column, followsKey: true).content)
    }
    guard scanner.column < column else { throw misplaced }
    return .mapping(members)
  }

  private mutating func scalar(beyond parent: Int) throws(YAMLError) -> JSONValue {
    if scanner.isAt("'\"") { return .text(try scanner.quoted()) }
    var text = try word(inFlow: false)
    try scanner.skip()
    // kubectl folds long text.
    while scanner.column > parent {
      text += " " + scanner.plain(inFlow: false)
      guard !scanner.isAt(sign: ":") else {
        throw scanner.error(
          "a key follows the text of the line before",
          "that line a colon and a blank, or this one less indentation")
      }
      try scanner.skip()
    }
    return Self.value(ofPlain: text)
  }

  // MARK: Flow style

  private mutating func flow() throws(YAMLError) -> YAMLNode {
    try descend()
    defer { depth -= 1 }
    try scanner.skip(inFlow: true)
    let (line, opening) = (scanner.line, scanner.current)
    guard scanner.isAt("[{") else {
      return YAMLNode(line: line, content: .scalar(try flowScalar()))
    }
    let closing: Unicode.Scalar = opening == "[" ? "]" : "}"
    var (items, members): ([YAMLNode], [String: YAMLNode]) = ([], [:])
    repeat {
      scanner.advance()
      try scanner.skip(inFlow: true)
      guard scanner.current != closing, scanner.column >= 0 else { break }
      if opening == "[" {
        items.append(try flowItem())
      } else {
        let (line, key) = (scanner.line, try key(besides: members, inFlow: true))
        members[key] = YAMLNode(line: line, content: try flow().content)
      }
      try scanner.skip(inFlow: true)
    } while scanner.current == ","
    guard scanner.current == closing else {
      throw scanner.error("the \(opening) of line \(line) is not closed", "a comma or \(closing)")
    }
    scanner.advance()
    return YAMLNode(line: line, content: opening == "[" ? .list(items) : .mapping(members))
  }

  private mutating func flowScalar() throws(YAMLError) -> JSONValue {
    let isQuoted = scanner.isAt("'\"")
    var text = try word(inFlow: true)
    if isQuoted { return .text(text) }
    try scanner.skip(inFlow: true)
    while scanner.column >= 0, !scanner.isAt(",:[]{}") {
      text += " " + scanner.plain(inFlow: true)
      try scanner.skip(inFlow: true)
    }
    return Self.value(ofPlain: text)
  }

  /// `[port: 80]` is short for `[{port: 80}]`.
  private mutating func flowItem() throws(YAMLError) -> YAMLNode {
    let item = try flow()
    guard scanner.current == ":", case .scalar(.text(let key)) = item.content else { return item }
    scanner.advance()
    return YAMLNode(line: item.line, content: .mapping([key: try flow()]))
  }

  // MARK: Both

  /// A key with its colon.
  private mutating func key(
    besides members: [String: YAMLNode], inFlow: Bool
  ) throws(YAMLError) -> String {
    let key = try word(inFlow: inFlow)
    if inFlow { try scanner.skip(inFlow: true) }
    guard scanner.current == ":" else {
      throw scanner.error("\(key.cited) is no key", "a colon and a blank after a key")
    }
    guard members[key] == nil else {
      throw scanner.error("\(key.cited) comes twice", "each key once, and --- between policies")
    }
    scanner.advance()
    return key
  }

  private mutating func word(inFlow: Bool) throws(YAMLError) -> String {
    if scanner.isAt("&*!") || scanner.isAt(sign: "?") {
      throw scanner.error(
        "anchors, aliases, tags and complex keys (& * ! ?) are not supported",
        "the value itself, in quotes if it begins so")
    }
    if scanner.isAt("“”„‘’") { throw scanner.error("there are typographic quotes", "plain ones") }
    if scanner.isAt("[{") {
      throw scanner.error("a bracket stands where a key should", "a template's output instead")
    }
    let text = scanner.isAt("'\"") ? try scanner.quoted() : scanner.plain(inFlow: inFlow)
    scanner.skipBlanks()
    return text
  }

  /// What versions of YAML disagree about, like `no` and `010`, stays text.
  private static func value(ofPlain text: String) -> JSONValue {
    switch text {
    case "", "~", "null", "Null", "NULL": .null
    case "true", "false": .flag(text == "true")
    default: Int128(text).flatMap { "\($0)" == text ? .integer($0) : nil } ?? .text(text)
    }
  }
}
