// SPDX-License-Identifier: Apache-2.0

import APICore

/// A 1-based line and column, with columns counted in characters.
struct YAMLPosition: Comparable {
  var line: Int
  var column: Int

  static func < (left: YAMLPosition, right: YAMLPosition) -> Bool {
    left.line != right.line ? left.line < right.line : left.column < right.column
  }
}

/// A YAML value with its source position.
struct YAMLNode {
  enum Content {
    case scalar(JSONValue)
    case list([YAMLNode])
    case mapping([String: YAMLNode])
  }

  /// The source position; for a mapping value, that of its key.
  var position: YAMLPosition
  var content: Content

  /// The value without source positions.
  var value: JSONValue {
    switch content {
    case .scalar(let value): value
    case .list(let items): .list(items.map(\.value))
    case .mapping(let members): .object(members.mapValues(\.value))
    }
  }

  /// A member by its key, or an item by its index.
  subscript(key: String) -> YAMLNode? {
    switch content {
    case .scalar: nil
    case .list(let items): Int(key).flatMap { items.indices.contains($0) ? items[$0] : nil }
    case .mapping(let members): members[key]
    }
  }

  /// Returns the position of a path such as `spec.ingress[0]`, or of its deepest existing ancestor.
  func position(of field: String) -> YAMLPosition {
    var node = self
    for step in field.split(whereSeparator: { ".[]".contains($0) }) {
      guard let next = node[String(step)] else { break }
      node = next
    }
    return node.position
  }
}

/// An error in a YAML file, with a description of the accepted input.
struct YAMLError: Error {
  let position: YAMLPosition
  let message: String
  /// The valid input, in words.
  let accepted: String

  init(_ position: YAMLPosition, _ message: String, _ accepted: String) {
    self.position = position
    self.message = message
    self.accepted = accepted
  }
}

extension String {
  /// The string truncated, quoted and ASCII-escaped for an error message.
  var cited: String {
    "'\(unicodeScalars.prefix(64).map { $0.escaped(asASCII: true) }.joined())'"
  }
}
