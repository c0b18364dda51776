// SPDX-License-Identifier: Apache-2.0

import TOML

/// The keys that the files in `weft.d` set. weftd, not `weft`, reports their errors.
struct FolderSettings {
  /// By dotted key, in TOML's syntax.
  private(set) var values: [String: String] = [:]
  private(set) var sections: Set<String> = []

  init() {}

  init(beside path: String) {
    var files = ConfigurationFiles(named: path)
    files.read(folder: ConfigurationFiles.folder(of: path))
    var issues = ConfigurationIssueCollector(file: path)
    for (name, node) in files.merged(into: &issues).root {
      values[name] = node.written
      guard case .table(let members) = node.content else { continue }
      sections.insert(name)
      for (key, member) in members { values["\(name).\(key)"] = member.written }
    }
  }
}
