// SPDX-License-Identifier: Apache-2.0

/// A mutable table under construction by the parser.
final class TOMLTableBuilder {
  /// How a table was created, which determines how TOML allows it to be extended.
  enum Origin {
    /// Created as the parent in a header like `[a.b]`; its own header may still follow.
    case implied
    /// Created by its own `[header]`.
    case header
    /// Created by a dotted key; other dotted keys in the same section may extend it.
    case dottedKey
  }

  enum Member {
    case value(TOMLNode)
    case section(TOMLTableBuilder)
    /// An array of tables (`[[name]]`); never empty.
    case repeated([TOMLTableBuilder])
  }

  let line: Int
  var origin: Origin
  var members: [String: Member] = [:]

  init(line: Int, origin: Origin) {
    self.line = line
    self.origin = origin
  }

  var node: TOMLNode {
    TOMLNode(line: line, content: .table(members.mapValues(\.node)))
  }

  /// Finds or creates an intermediate table of a header path. Returns nil if the key holds a value.
  func entered(by key: String, line: Int) -> TOMLTableBuilder? {
    switch members[key] {
    case .section(let section): return section
    case .repeated(let sections): return sections.last
    case .value: return nil
    case nil: return addSection(key, line: line, origin: .implied)
    }
  }

  /// Defines the table `[key]`. Returns nil if the key is already defined.
  func opened(by key: String, line: Int) -> TOMLTableBuilder? {
    switch members[key] {
    case nil: return addSection(key, line: line, origin: .header)
    case .section(let section) where section.origin == .implied:
      let opened = TOMLTableBuilder(line: line, origin: .header)
      opened.members = section.members
      members[key] = .section(opened)
      return opened
    default: return nil
    }
  }

  /// Appends a table to `[[key]]`. Returns nil if the key is not an array of tables.
  func appended(to key: String, line: Int) -> TOMLTableBuilder? {
    let section = TOMLTableBuilder(line: line, origin: .header)
    switch members[key] {
    case nil: members[key] = .repeated([section])
    case .repeated(var sections):
      // Remove first to avoid a copy-on-write for every element.
      members[key] = nil
      sections.append(section)
      members[key] = .repeated(sections)
    default: return nil
    }
    return section
  }

  /// Finds or creates an intermediate table of a dotted key. Returns nil on a conflict.
  func dotted(by key: String, line: Int) -> TOMLTableBuilder? {
    switch members[key] {
    case .section(let section) where section.origin == .dottedKey: section
    case nil: addSection(key, line: line, origin: .dottedKey)
    default: nil
    }
  }

  private func addSection(_ key: String, line: Int, origin: Origin) -> TOMLTableBuilder {
    let section = TOMLTableBuilder(line: line, origin: origin)
    members[key] = .section(section)
    return section
  }
}

extension TOMLTableBuilder.Member {
  var node: TOMLNode {
    switch self {
    case .value(let node): node
    case .section(let section): section.node
    case .repeated(let sections):
      TOMLNode(line: line, content: .array(sections.map(\.node)))
    }
  }

  var line: Int {
    switch self {
    case .value(let node): node.line
    case .section(let section): section.line
    case .repeated(let sections): sections.first?.line ?? 0
    }
  }
}
