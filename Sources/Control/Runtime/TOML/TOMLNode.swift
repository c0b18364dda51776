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
    if case .array(let elements) = content, elements.contains(where: \.isTable) { return nil }
    return isTable ? nil : inline
  }

  /// Any value in TOML's syntax, on one line. A date becomes a text, since its value is unknown.
  package var inline: String {
    switch content {
    case .text(let text): SafeQuoting.literal(text)
    case .integer(let number): "\(number)"
    case .decimal(let number): "\(number)"
    case .boolean(let flag): "\(flag)"
    case .dateTime: SafeQuoting.literal("a date or time")
    case .array(let elements): "[\(elements.map(\.inline).joined(separator: ","))]"
    case .table(let members): Self.inlineTable(members.mapValues(\.inline))
    }
  }

  /// `members` has its values in TOML's syntax.
  package static func inlineTable(_ members: [String: String]) -> String {
    let pairs: [String] = members.map { "\(SafeQuoting.literal(key: $0)) = \($1)" }
    return pairs.isEmpty ? "{}" : "{ \(pairs.sorted().joined(separator: ", ")) }"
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
