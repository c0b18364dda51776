// SPDX-License-Identifier: Apache-2.0

import APICore

/// Builds documents from libyaml events (`docs/internals/decisions/020-yaml-reader.md`). Aliases
/// count against the limits at their expanded size.
struct YAMLReader: ~Copyable {
  /// The maximum nesting depth. A policy in a list needs 12.
  static let depthMax: Int = 32
  /// The maximum number of values per file, as 2 bytes of input can take 600 of memory. A policy
  /// has about 30.
  static let valueCountMax: Int = 200_000
  /// The maximum total size of alias expansions, in bytes.
  static let aliasLengthMax: Int = 4 << 20

  /// The size of parsed content, with aliases expanded.
  private struct Size {
    var valueCount: Int = 0
    /// Bytes of keys and scalars.
    var length: Int = 0
    /// The part of `length` that comes from aliases.
    var aliasLength: Int = 0
  }

  /// A parsed node with the cost of expanding an alias to it.
  private struct Value {
    var node: YAMLNode
    /// A scalar's literal text, used when it is a key.
    var text: String?
    var isMergeKey: Bool = false
    /// The nesting depth of the value.
    var height: Int = 0
    var size = Size()
  }

  private(set) var text: NormalisedYAML
  private var events: YAMLEventParser
  /// The position in `text`, at or before the last event.
  private var cursor = NormalisedYAML.Cursor()
  private var size = Size()
  /// The current document's anchors. Only complete values are added, which prevents cycles.
  private var anchors: [String: Value] = [:]
  private var syntaxError: YAMLSyntaxError?

  /// What has been read, with aliases expanded, in values. Long texts count as several.
  var cost: Int { size.valueCount + size.length / 32 }

  // Two initialisers, because Swift 6.2 destroys default property values twice when one throws.
  init(_ file: [UInt8]) throws(YAMLError) { self.init(text: try NormalisedYAML(file)) }

  private init(text: NormalisedYAML) {
    self.text = text
    events = YAMLEventParser(text.bytes[...], at: cursor.position)
  }

  /// Parses all non-empty documents. Positions refer to `text.bytes`.
  mutating func documents() throws(YAMLError) -> [YAMLNode] {
    do { return try allDocuments() } catch {
      guard let syntaxError, syntaxError.isTightColon else { throw error }
      text.advance(&cursor, to: syntaxError.position)
      text.loosenColons(from: cursor)
      (cursor, size) = (NormalisedYAML.Cursor(), Size())
      events = YAMLEventParser(text.bytes[...], at: cursor.position)
      return try allDocuments()
    }
  }

  private mutating func allDocuments() throws(YAMLError) -> [YAMLNode] {
    var documents: [YAMLNode] = []
    while true {
      let first: YAMLEvent = try next()
      switch first.kind {
      case .streamEnd: return documents
      case .beginning, .documentEnd, .scalar("", isPlain: true): continue
      default: anchors = [:]
      }
      documents.append(try value(first, depth: 0, isInFlow: false).node)
      guard case .mapping(isFlow: true) = first.kind else { continue }
      // Accept concatenated JSON objects, as printed by jq, by restarting the parser.
      let end: YAMLPosition = try next().position
      text.advance(&cursor, to: end)
      if text.bytes[cursor.index...].first == UInt8(ascii: "{") {
        events = YAMLEventParser(text.bytes[cursor.index...], at: cursor.position)
      }
    }
  }

  private mutating func next() throws(YAMLError) -> YAMLEvent {
    do { return try events.next() } catch {
      syntaxError = error
      let isTabbed: Bool = text.tabbedLines.contains(error.position.line)
      throw isTabbed && !error.context.contains("flow") && !error.context.contains("scalar")
        ? Self.tabulator(at: error.position) : error.explained
    }
  }

  private static func tabulator(at position: YAMLPosition) -> YAMLError {
    YAMLError(
      YAMLPosition(line: position.line, column: 1), "a tab is used for indentation", "spaces")
  }

  // MARK: Values

  /// Parses the value that starts with `event`, at nesting level `depth`.
  private mutating func value(
    _ event: YAMLEvent, depth: Int, isInFlow: Bool, isKey: Bool = false
  ) throws(YAMLError) -> Value {
    let (position, before): (YAMLPosition, Size) = (event.position, size)
    if !isInFlow, text.tabbedLines.contains(position.line) { throw Self.tabulator(at: position) }
    if let anchor = event.anchor { anchors[anchor] = nil }
    if !isKey { size.valueCount += 1 }
    var value: Value
    switch event.kind {
    case .alias(let name): value = try alias(name, at: position)
    case .scalar(let scalar, let isPlain):
      try check(event, isTagged: "str")
      value = try self.scalar(text.restored(scalar), isPlain && event.tag == nil, at: position)
    case .list(let isFlow):
      try check(event, isTagged: "seq")
      try checkLimits(depth: depth + 1, at: position)
      value = try list(at: position, depth: depth + 1, isFlow: isFlow)
    case .mapping(let isFlow):
      try check(event, isTagged: "map")
      try checkLimits(depth: depth + 1, at: position)
      value = try mapping(at: position, depth: depth + 1, isFlow: isFlow)
    default: throw YAMLError(position, "a value is missing", "valid YAML")
    }
    try checkLimits(depth: depth + value.height, at: position)
    value.size = Size(
      valueCount: size.valueCount - before.valueCount, length: size.length - before.length)
    if let anchor = event.anchor { anchors[anchor] = value }
    return value
  }

  private func check(_ event: YAMLEvent, isTagged usual: String) throws(YAMLError) {
    guard let tag = event.tag, tag != "tag:yaml.org,2002:\(usual)" else { return }
    throw YAMLError(
      event.position, "the tag \(tag.cited) is not supported",
      "the value itself, in quotes if it begins with !")
  }

  private func checkLimits(depth: Int, at position: YAMLPosition) throws(YAMLError) {
    guard depth <= Self.depthMax else {
      throw YAMLError(position, "this is nested too deeply", "\(Self.depthMax) levels at most")
    }
    guard size.valueCount <= Self.valueCountMax else {
      throw YAMLError(
        position, "there are too many values",
        "up to \(Self.valueCountMax) at a time, including expanded aliases")
    }
    guard size.aliasLength <= Self.aliasLengthMax else {
      throw YAMLError(
        position, "aliases expand to too much text",
        "up to \(Self.aliasLengthMax >> 20) MiB by them")
    }
  }

  private mutating func alias(_ name: String, at position: YAMLPosition) throws(YAMLError) -> Value
  {
    guard var value = anchors[name] else {
      throw YAMLError(
        position, "no value before this one in its document has the anchor \(name.cited)",
        "& and that name before a value, or quotes around text that begins with *")
    }
    // The alias itself is counted already.
    size.valueCount += max(0, value.size.valueCount - 1)
    size.length += value.size.length
    size.aliasLength += value.size.length
    value.node.position = position
    return value
  }

  private mutating func scalar(
    _ scalar: String, _ isPlain: Bool, at position: YAMLPosition
  ) throws(YAMLError) -> Value {
    if isPlain, let first = scalar.unicodeScalars.first, 0x2018...0x201E ~= first.value {
      throw YAMLError(position, "there are typographic quotes", "plain ones")
    }
    size.length += scalar.utf8.count
    let content: JSONValue = isPlain ? Self.value(ofPlain: scalar) : .text(scalar)
    return Value(
      node: YAMLNode(position: position, content: .scalar(content)), text: scalar,
      isMergeKey: isPlain && scalar == "<<")
  }

  /// Resolves a plain scalar. Values on which YAML versions disagree, such as `no` and `010`, stay
  /// strings.
  private static func value(ofPlain text: String) -> JSONValue {
    switch text {
    case "", "~", "null", "Null", "NULL": .null
    case "true", "false": .flag(text == "true")
    default: Int128(text).flatMap { "\($0)" == text ? .integer($0) : nil } ?? .text(text)
    }
  }

  // MARK: Lists and mappings

  /// Returns the first event of the next item or key, or nil at the end of the collection.
  private mutating func nextInside() throws(YAMLError) -> YAMLEvent? {
    let event: YAMLEvent = try next()
    if case .end = event.kind { return nil }
    return event
  }

  private mutating func list(
    at position: YAMLPosition, depth: Int, isFlow: Bool
  ) throws(YAMLError) -> Value {
    var (items, height): ([YAMLNode], Int) = ([], 0)
    while let event = try nextInside() {
      let item: Value = try value(event, depth: depth, isInFlow: isFlow)
      items.append(item.node)
      height = max(height, item.height)
    }
    return Value(node: YAMLNode(position: position, content: .list(items)), height: height + 1)
  }

  private mutating func mapping(
    at position: YAMLPosition, depth: Int, isFlow: Bool
  ) throws(YAMLError) -> Value {
    var (members, height): ([String: YAMLNode], Int) = ([:], 0)
    var merged: YAMLNode?
    while let event = try nextInside() {
      let (name, isMergeKey): (String, Bool) = try key(event, depth: depth, isInFlow: isFlow)
      guard isMergeKey ? merged == nil : members[name] == nil else {
        throw YAMLError(
          event.position, "\(name.cited) is repeated", "each key once, and --- between policies")
      }
      let first: YAMLEvent = try next()
      if isFlow, isMissing(first) {
        throw YAMLError(
          event.position, "\(name.cited) is not a key", "a colon and a space after a key")
      }
      var member: Value = try value(first, depth: depth, isInFlow: isFlow)
      member.node.position = event.position
      if isMergeKey { merged = member.node } else { members[name] = member.node }
      height = max(height, member.height)
    }
    if let merged { try Self.merge(merged, into: &members) }
    return Value(node: YAMLNode(position: position, content: .mapping(members)), height: height + 1)
  }

  private mutating func key(
    _ event: YAMLEvent, depth: Int, isInFlow: Bool
  ) throws(YAMLError) -> (name: String, isMergeKey: Bool) {
    switch event.kind {
    case .list, .mapping: break
    default:
      let key: Value = try value(event, depth: depth, isInFlow: isInFlow, isKey: true)
      if let name = key.text { return (name, key.isMergeKey) }
    }
    throw YAMLError(
      event.position, "a bracket appears where a key is expected",
      "a word, or a template's output instead")
  }

  /// Whether a flow mapping key has no value indicator, as in `{app:web}` or `{ports}`. YAML reads
  /// that as null, which could widen a rule.
  private mutating func isMissing(_ value: YAMLEvent) -> Bool {
    guard case .scalar("", isPlain: true) = value.kind, value.anchor == nil, value.tag == nil else {
      return false
    }
    // An empty value is positioned at the following comma or bracket.
    text.advance(&cursor, to: value.position)
    return text.bytes[..<cursor.index].last { $0 > 0x20 } != UInt8(ascii: ":")
  }

  /// Applies a `<<` merge key. The mapping's own keys take precedence, then earlier sources.
  private static func merge(
    _ merged: YAMLNode, into members: inout [String: YAMLNode]
  ) throws(YAMLError) {
    let sources: [YAMLNode] = if case .list(let items) = merged.content { items } else { [merged] }
    for source in sources {
      guard case .mapping(let others) = source.content else {
        throw YAMLError(
          source.position, "<< merges a value that is not a mapping", "a mapping, or a list of them"
        )
      }
      members.merge(others) { own, _ in own }
    }
  }
}
