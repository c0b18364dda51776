// SPDX-License-Identifier: Apache-2.0

import TOML

/// The keys that the files in `weft.d` set. weftd, not `weft`, reports their errors.
struct FolderSettings {
  /// By dotted key, without the repeated sections.
  private(set) var values: [String: TOMLNode] = [:]
  private(set) var sections: Set<String> = []
  /// False if a file cannot be read or parsed.
  private(set) var isComplete: Bool = true

  init() {}

  init(beside path: String) {
    var files = ConfigurationFiles(named: path)
    files.read(folder: ConfigurationFiles.folder(of: path))
    var issues = ConfigurationIssueCollector(file: path)
    let merged = files.merged(into: &issues)
    isComplete = merged.isComplete
    for (name, node) in merged.root {
      if node.written != nil { values[name] = node }
      guard case .table(let members) = node.content else { continue }
      sections.insert(name)
      for (key, member) in members where member.written != nil { values["\(name).\(key)"] = member }
    }
  }
}
