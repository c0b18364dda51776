// SPDX-License-Identifier: Apache-2.0

import APICore

/// A parser for the subset of Go's `text/template` commonly used with `weave report -f`.
///
/// Supports fields (`.A.B`, `$.A`), strings, integers, parentheses, pipes, `range`, `if`, `with`,
/// `else`, whitespace trim markers and the functions of `TemplateRenderer`.
struct GoTemplate {
  /// An operand or function name in a template action.
  indirect enum Term {
    /// A field path, relative to the root (`$`) if `isFromTop`, otherwise to dot.
    case fields([String], isFromTop: Bool)
    case constant(OrderedJSON)
    case function(String)
    case group(Pipeline)
  }

  /// A chain of commands, each of which receives the previous result as its last argument.
  typealias Pipeline = [[Term]]

  enum Node {
    case text(String)
    case value(Pipeline)
    /// `range`, `if` or `with`.
    case block(keyword: String, Pipeline, body: [Node], otherwise: [Node])
  }

  /// In bytes.
  static let lengthMax: Int = 4096
  /// The maximum nesting depth of blocks and parentheses.
  private static let depthMax: Int = 16

  private var unparsed: Substring
  private var nodes: [Node] = []

  /// Parses a template. Throws `invalidRequest` on a syntax error.
  init(_ text: String) throws(ServiceError) {
    unparsed = text[...]
    guard text.utf8.count <= Self.lengthMax else {
      throw Self.validationError("it is longer than \(Self.lengthMax) bytes")
    }
    let read = try readNodes(depth: 0)
    if let end = read.end { throw Self.validationError("unexpected {{\(end)}}") }
    nodes = read.nodes
  }

  /// Renders the template with `report` as its data.
  func text(of report: OrderedJSON) throws(ServiceError) -> String {
    var run = TemplateRenderer(report)
    try run.write(nodes, dot: report)
    return run.text
  }

  /// Returns a template error with the same prefix as Weave Net's.
  static func validationError(_ text: String) -> ServiceError {
    ServiceError(.invalidRequest, "error: template: \(text)", field: "format")
  }

  /// Parses up to the next `else` or `end`, or to the end of the input.
  private mutating func readNodes(depth: Int) throws(ServiceError) -> (nodes: [Node], end: String?)
  {
    var nodes: [Node] = []
    while let opening = unparsed.firstRange(of: "{{") {
      var text = unparsed[..<opening.lowerBound]
      unparsed = unparsed[opening.upperBound...]
      if skip("- ") { while text.last?.isWhitespace == true { text.removeLast() } }
      nodes.append(.text(String(text)))
      var pipeline = try readPipeline(until: "}}", depth: depth)
      guard case .function(let word)? = pipeline[0].first,
        ["range", "if", "with", "else", "end"].contains(word)
      else {
        nodes.append(.value(pipeline))
        continue
      }
      pipeline[0].removeFirst()
      if word == "else" || word == "end" {
        guard pipeline.joined().isEmpty else {
          throw Self.validationError("{{\(word)}} takes nothing")
        }
        return (nodes, word)
      }
      let body = try readNodes(depth: depth + 1)
      let other = body.end == "else" ? try readNodes(depth: depth + 1) : (nodes: [], end: body.end)
      guard other.end == "end" else { throw Self.validationError("{{\(word)}} has no {{end}}") }
      nodes.append(.block(keyword: word, pipeline, body: body.nodes, otherwise: other.nodes))
    }
    return (nodes + [.text(String(unparsed))], nil)
  }

  private mutating func readPipeline(until end: String, depth: Int) throws(ServiceError) -> Pipeline
  {
    guard depth <= Self.depthMax else {
      throw Self.validationError("it is nested deeper than \(Self.depthMax)")
    }
    var (pipeline, command): (Pipeline, [Term]) = ([], [])
    while true {
      unparsed = unparsed.drop(while: \.isWhitespace)
      if end == "}}", skip("-}}") {
        unparsed = unparsed.drop(while: \.isWhitespace)
        return pipeline + [command]
      }
      if skip(end) { return pipeline + [command] }
      if skip("|") {
        pipeline.append(command)
        command = []
      } else if skip("(") {
        command.append(.group(try readPipeline(until: ")", depth: depth + 1)))
      } else {
        command.append(skip("\"") ? try readText() : try readWord(before: end))
      }
    }
  }

  private mutating func readWord(before end: String) throws(ServiceError) -> Term {
    let word = unparsed.prefix { $0.isLetter || $0.isNumber || "._$".contains($0) }
    unparsed = unparsed[word.endIndex...]
    guard let first = word.first else { throw Self.validationError("\(end) is missing") }
    if let number = Int(word) { return .constant(.integer(number)) }
    if let flag = Bool(String(word)) { return .constant(.boolean(flag)) }
    guard first == "." || first == "$" else { return .function(String(word)) }
    guard first == "." || word == "$" || word.hasPrefix("$.") else {
      throw Self.validationError(
        "variables like \(word) are not known; give the JSON to jq instead")
    }
    return .fields(word.dropFirst().split(separator: ".").map(String.init), isFromTop: first == "$")
  }

  private mutating func readText() throws(ServiceError) -> Term {
    var text = ""
    while let character = unparsed.popFirst() {
      if character == "\"" { return .constant(.text(text)) }
      let escaped = character == "\\" ? unparsed.popFirst() : nil
      text.append(escaped.map { ["n": "\n", "t": "\t"][$0] ?? $0 } ?? character)
    }
    throw Self.validationError("unterminated string")
  }

  private mutating func skip(_ text: String) -> Bool {
    guard unparsed.starts(with: text) else { return false }
    unparsed = unparsed.dropFirst(text.count)
    return true
  }
}
