// SPDX-License-Identifier: Apache-2.0

import APICore

/// Executes a `GoTemplate` with bounded time and memory.
struct TemplateRenderer {
  private(set) var text: String = ""
  private let root: OrderedJSON
  /// The remaining output budget in bytes. Each evaluation step also costs `stepCost`.
  private var budget: Int = 32 << 20

  private static let stepCost: Int = 16
  private static let functions: String = "len, json, index, eq, ne, not, println and printf"

  init(_ report: OrderedJSON) { root = report }

  /// Renders `nodes` with `.` bound to `dot`.
  mutating func write(_ nodes: [GoTemplate.Node], dot: OrderedJSON) throws(ServiceError) {
    for node in nodes {
      switch node {
      case .text(let plain): text += try charged(plain)
      case .value(let pipeline): text += try charged(value(of: pipeline, dot: dot).plain)
      case .block(let keyword, let pipeline, let body, let otherwise):
        let subject = try value(of: pipeline, dot: dot)
        guard subject.isTrue else {
          try write(otherwise, dot: dot)
          continue
        }
        guard let dots = keyword == "range" ? subject.elements : [keyword == "if" ? dot : subject]
        else { throw GoTemplate.validationError("range needs a list") }
        for dot in dots { try write(body, dot: dot) }
      }
    }
  }

  private mutating func charged(_ text: String) throws(ServiceError) -> String {
    budget -= Self.stepCost + text.utf8.count
    guard budget > 0 else {
      throw GoTemplate.validationError("the output is too large; use the JSON instead")
    }
    return text
  }

  private mutating func value(
    of pipeline: GoTemplate.Pipeline, dot: OrderedJSON
  ) throws(ServiceError) -> OrderedJSON {
    var values: [OrderedJSON] = []
    for command in pipeline {
      var function: String?
      var arguments: [OrderedJSON] = []
      for (index, term) in command.enumerated() {
        _ = try charged("")
        switch term {
        case .function(let name):
          guard index == 0 else {
            throw GoTemplate.validationError("put \(name) in parentheses")
          }
          function = name
        case .constant(let constant): arguments.append(constant)
        case .group(let inner): arguments.append(try value(of: inner, dot: dot))
        case .fields(let names, let isFromTop):
          arguments.append(try (isFromTop ? root : dot).member(names.map { .text($0) }))
        }
      }
      values = arguments + values
      if let function { values = [try call(function, values)] }
      guard values.count == 1 else {
        throw GoTemplate.validationError(
          "an action has one value, or a function with its arguments")
      }
    }
    return values.first ?? .null
  }

  private mutating func call(
    _ function: String, _ arguments: [OrderedJSON]
  ) throws(ServiceError) -> OrderedJSON {
    switch (function, arguments.count) {
    case ("len", 1): return .integer(arguments[0].elements?.count ?? arguments[0].plain.utf8.count)
    case ("json", 1): return .text(try charged(arguments[0].compact))
    case ("not", 1): return .boolean(!arguments[0].isTrue)
    case ("index", 1...): return try arguments[0].member(Array(arguments.dropFirst()))
    default: break
    }
    var texts: [String] = []
    for argument in arguments { texts.append(try charged(argument.plain)) }
    switch (function, texts.count) {
    case ("eq", 2...): return .boolean(texts.dropFirst().contains(texts[0]))
    case ("ne", 2): return .boolean(texts[0] != texts[1])
    case ("println", _): return .text(texts.joined(separator: " ") + "\n")
    case ("printf", 1...): return .text(try Self.formatted(texts[0], texts.dropFirst()))
    default:
      throw GoTemplate.validationError(
        "there is no function \(function) of \(texts.count) arguments; known are \(Self.functions)")
    }
  }

  private static func formatted(
    _ format: String, _ arguments: ArraySlice<String>
  ) throws(ServiceError) -> String {
    var (rest, arguments, text) = (format[...], arguments, "")
    while let character = rest.popFirst() {
      guard character == "%" else {
        text.append(character)
        continue
      }
      let digits = rest.prefix { $0.isNumber || $0 == "-" }
      rest = rest[digits.endIndex...]
      guard let verb = rest.popFirst(), "vsdt%".contains(verb),
        let width = digits.isEmpty ? 0 : Int8(digits).map(Int.init),
        let value = verb == "%" ? "%" : arguments.popFirst()
      else {
        throw GoTemplate.validationError(
          "printf supports %v, %s, %d and %t, each with an argument")
      }
      let blanks = String(repeating: " ", count: max(0, abs(width) - value.count))
      text += width < 0 ? value + blanks : blanks + value
    }
    return text
  }
}

extension OrderedJSON {
  /// The values that `range` iterates over. Null counts as an empty list, like a nil slice in Go.
  fileprivate var elements: [OrderedJSON]? {
    switch self {
    case .null: []
    case .list(let elements): elements
    case .object(let members): members.map(\.value)
    default: nil
    }
  }

  fileprivate var isTrue: Bool {
    if case .text(let text) = self { return !text.isEmpty }
    return elements.map { !$0.isEmpty } ?? !["false", "0"].contains(written)
  }

  /// The value formatted like Go's `%v`.
  fileprivate var plain: String {
    if case .text(let text) = self { return text }
    guard let inner = elements?.map(\.plain).joined(separator: " ") else { return written }
    return if case .object = self { "{\(inner)}" } else { "[\(inner)]" }
  }

  /// JSON on one line.
  fileprivate var compact: String {
    switch self {
    case .list(let elements): "[\(elements.map(\.compact).joined(separator: ","))]"
    case .object(let members):
      "{\(members.map { "\(Self.text($0).written):\($1.compact)" }.joined(separator: ","))}"
    default: written
    }
  }

  fileprivate func member(_ keys: [OrderedJSON]) throws(ServiceError) -> OrderedJSON {
    var found = self
    for key in keys {
      switch (found, key) {
      case (.list(let elements), .integer(let index)) where elements.indices.contains(index):
        found = elements[index]
      case (.object(let members), .text(let name)):
        guard let member = members.first(where: { $0.key == name }) else {
          throw GoTemplate.validationError(
            "there is no field \(name), only \(members.map(\.key).joined(separator: ", "))")
        }
        found = member.value
      default:
        throw GoTemplate.validationError("there is no field or element \(key.plain.prefix(64))")
      }
    }
    return found
  }
}
