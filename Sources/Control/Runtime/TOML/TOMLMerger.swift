// SPDX-License-Identifier: Apache-2.0

/// Merges the root tables of several files. Sections combine, lists of tables add up, and any other
/// key may be set only once.
package struct TOMLMerger {
  private var members: [String: TOMLNode] = [:]
  /// The members of sections and the elements of lists are kept apart, so that they grow in place.
  private var sections: [String: [String: TOMLNode]] = [:]
  private var lists: [String: [TOMLNode]] = [:]

  package init() {}

  package var root: [String: TOMLNode] {
    var result: [String: TOMLNode] = members
    for (key, node) in members {
      if let list = lists[key] { result[key] = TOMLNode(line: node.line, content: .array(list)) }
      if let keys = sections[key] { result[key] = TOMLNode(line: node.line, content: .table(keys)) }
    }
    return result
  }

  package mutating func add(
    _ table: [String: TOMLNode], into issues: inout ConfigurationIssueCollector
  ) {
    for (key, node) in table.sorted(by: { $0.key < $1.key }) {
      let first: TOMLNode? = members[key]
      if first == nil { members[key] = node }
      switch node.content {
      case .array(let elements)
      where elements.allSatisfy(\.isTable) && (first == nil || lists[key] != nil):
        lists[key, default: []] += elements
      case .table(let keys) where first?.isTable != false:
        if first == nil { sections[key] = [:] }
        for (name, value) in keys.sorted(by: { $0.key < $1.key }) {
          if let earlier: TOMLNode = sections[key]?[name] {
            issues.addDuplicate([key, name], value, after: earlier)
          } else {
            sections[key]?[name] = value
          }
        }
      default:
        if let first { issues.addDuplicate([key], node, after: first) }
      }
    }
  }
}

extension ConfigurationIssueCollector {
  fileprivate mutating func addDuplicate(_ path: [String], _ node: TOMLNode, after first: TOMLNode)
  {
    let accepted: String =
      path.count == 1 && node.isTable != first.isTable
      ? "the same brackets in each file: [[name]] for a list such as [[service]], else [name]"
      : "each key in one file only"
    add(
      line: node.line, key: path.map(SafeQuoting.key).joined(separator: "."),
      "is already set in \(sources.place(of: first.line))", accepted: accepted)
  }
}
