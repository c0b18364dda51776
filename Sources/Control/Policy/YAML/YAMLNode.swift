// SPDX-License-Identifier: Apache-2.0

import APICore

/// Where something stands in a file; both count from 1, and columns are characters.
struct YAMLPosition: Comparable {
  var line: Int
  var column: Int

  static func < (left: YAMLPosition, right: YAMLPosition) -> Bool {
    left.line != right.line ? left.line < right.line : left.column < right.column
  }
}

/// A value of a YAML file, and where it stands.
struct YAMLNode {
  enum Content {
    case scalar(JSONValue)
    case list([YAMLNode])
    case mapping([String: YAMLNode])
  }

  /// For a member of a mapping that of its key.
  var place: YAMLPosition
  var content: Content

  /// The same without places.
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

  /// The place of a field like `spec.ingress[0]`, or of as much of it as there is.
  func place(of field: String) -> YAMLPosition {
    var node = self
    for step in field.split(whereSeparator: { ".[]".contains($0) }) {
      guard let next = node[String(step)] else { break }
      node = next
    }
    return node.place
  }
}

/// A mistake in a file, and what to give instead.
struct YAMLError: Error {
  let place: YAMLPosition
  let message: String
  let accepted: String

  init(_ place: YAMLPosition, _ message: String, _ accepted: String) {
    self.place = place
    self.message = message
    self.accepted = accepted
  }
}

extension String {
  /// Somebody's word for a message: short, in quotes, and with all that is not ASCII spelt out.
  var cited: String {
    "'\(unicodeScalars.prefix(64).map { $0.escaped(asASCII: true) }.joined())'"
  }
}
