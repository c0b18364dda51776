// SPDX-License-Identifier: Apache-2.0

/// A TOML value with its source line.
package struct TOMLNode: Equatable, Sendable {
  /// The one-based line of the key or array element; with several files, in their `SourceMap`.
  package let line: Int
  package let content: Content

  package enum Content: Equatable, Sendable {
    case text(String)
    case integer(Int)
    case decimal(Double)
    case boolean(Bool)
    /// A date or time. The value is discarded because no key accepts one.
    case dateTime
    /// An array or an array of tables.
    case array([TOMLNode])
    case table([String: TOMLNode])
  }

  /// Describes the value for a type mismatch error, like `3 is a number`.
  package var kind: String {
    switch content {
    case .text(let text): "\(SafeQuoting.text(text)) is text"
    case .integer(let number): "\(number) is a number"
    case .decimal(let number): "\(number) is a decimal number"
    case .boolean(let flag): "\(flag) is a boolean"
    case .dateTime: "is a date or time"
    case .array: "is a list"
    case .table: "is a section"
    }
  }

  /// A plain value or a list of them in TOML's syntax, without spaces; nil for other values.
  package var written: String? {
    switch content {
    case .text(let text): "\"\(SafeQuoting.plain(text, lengthMax: .max))\""
    case .integer(let number): "\(number)"
    case .boolean(let flag): "\(flag)"
    case .array(let elements) where !elements.contains(where: \.isTable):
      "[\(elements.compactMap(\.written).joined(separator: ","))]"
    default: nil
    }
  }

  /// Returns this table with the members of `other` that it lacks.
  package func adding(_ other: TOMLNode) -> TOMLNode {
    guard case .table(let own) = content, case .table(let more) = other.content else { return self }
    return TOMLNode(line: line, content: .table(own.merging(more) { first, _ in first }))
  }

  /// Adds `count` to every line.
  func shifted(by count: Int) -> TOMLNode {
    let shifted: Content =
      switch content {
      case .array(let elements): .array(elements.map { $0.shifted(by: count) })
      case .table(let members): .table(members.mapValues { $0.shifted(by: count) })
      default: content
      }
    return TOMLNode(line: line + count, content: shifted)
  }

  /// The value with each integer quoted, also within a list.
  package var withNumbersAsText: TOMLNode {
    switch content {
    case .integer(let number): TOMLNode(line: line, content: .text("\(number)"))
    case .array(let nodes): TOMLNode(line: line, content: .array(nodes.map(\.withNumbersAsText)))
    default: self
    }
  }

  package var isTable: Bool {
    if case .table = content { true } else { false }
  }
}

/// A TOML syntax error with its position.
struct TOMLSyntaxError: Error, Equatable {
  /// One-based.
  let line: Int
  /// One-based, in characters.
  let column: Int
  let message: String
}
