// SPDX-License-Identifier: Apache-2.0

import TOML

extension GeneratedConfigFile {
  var usesKeys: Bool { !(texts(of: "mesh.keys_directory") + texts(of: "mesh.token_file")).isEmpty }

  func setting(_ entry: Entry) -> GeneratedConfigFile {
    let parts: [Substring] = entry.line.split(separator: " = ", maxSplits: 1)
    let prefix: String = entry.section.isEmpty ? "" : "\(entry.section)."
    return setting(prefix + parts[0], to: String(parts[1]))
  }

  /// Returns the file with a dotted key set to a TOML value, or removed if the value is nil.
  ///
  /// All other lines stay, and the result counts as edited only if this file does.
  func setting(_ key: String, to value: String?) -> GeneratedConfigFile {
    var lines: [Substring] = text.split(omittingEmptySubsequences: false) {
      $0 == "\n" || $0 == "\r\n"
    }
    if lines.last == "" { lines.removeLast() }
    if !isEdited { lines.removeLast() }
    if isPackageDefault { lines.insert(Self.heading[...], at: 0) }
    let path: [String] = key.split(separator: ".").map(String.init)
    let body: String = Self.assign(value, to: path, in: lines).map { "\($0)\n" }.joined()
    return GeneratedConfigFile(text: isEdited ? body : Self.marked(body), folder: folder)
  }

  /// Writes the key in the style that its section has: a header, dotted keys or an inline table.
  private static func assign(
    _ value: String?, to path: [String], in lines: [Substring]
  ) -> [Substring] {
    let section = Array(path.dropLast())
    let name: String = path.last ?? ""
    var lines: [Substring] = lines
    var outline = TOMLOutline(lines.joined(separator: "\n"))
    if let table = outline.assignments.first(where: { $0.path == section }),
      case .table(let nodes) = table.value.content
    {
      var members: [String: String] = nodes.mapValues(\.inline)
      members[name] = value
      lines[table.indices] = ["\(section.joined()) = \(TOMLNode.inlineTable(members))"]
      return lines
    }
    for old in outline.assignments.reversed() where old.path == path {
      lines.removeSubrange(old.indices)
    }
    guard let value else { return lines }
    outline = TOMLOutline(lines.joined(separator: "\n"))
    if section.isEmpty {
      let starts: [Int] = outline.assignments.map(\.lines.lowerBound) + outline.headers.map(\.line)
      lines.insert("\(name) = \(value)", at: starts.min().map { $0 - 1 } ?? lines.count)
    } else if let header = outline.headers.first(where: { $0.path == section }) {
      lines.insert("\(name) = \(value)", at: header.line)
    } else if let sibling = outline.assignments.last(where: {
      $0.section.isEmpty && $0.key.starts(with: section)
    }) {
      lines.insert("\(path.joined(separator: ".")) = \(value)", at: sibling.lines.upperBound)
    } else {
      lines += ["[\(section.joined())]", "\(name) = \(value)", ""]
    }
    return lines
  }
}

extension TOMLOutline.Assignment {
  /// The lines, counted from 0.
  fileprivate var indices: Range<Int> { lines.lowerBound - 1..<lines.upperBound }
}
