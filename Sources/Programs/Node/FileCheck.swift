// SPDX-License-Identifier: Apache-2.0

internal import Config
internal import FoundationEssentials
internal import HostAPI
internal import Posix
internal import TOML

/// `weft check`: validates files without looking at this host.
enum FileCheck {
  /// Files that are checked together.
  private enum Group: Hashable {
    /// A main file with its folder.
    case whole(String)
    case folder(String)
    case file(String)
  }

  static func report(on paths: [String]) -> FileCheckReport {
    var report = FileCheckReport()
    var seen: Set<Group> = []
    for path in paths {
      let group: Group = group(of: path)
      guard seen.insert(group).inserted else { continue }
      var files = ConfigurationFiles(named: path)
      var isFragment: Bool = true
      switch group {
      case .whole(let main): (files, isFragment) = (ConfigurationFiles(path: main), false)
      case .folder(let folder): files.read(folder: folder)
      case .file(let file): files.read(file, as: ConfigurationFile.Format(ofName: file))
      }
      report.files += files.files.map(\.path)
      let issues: [ConfigurationIssue] = Configuration.issues(in: files, isFragment: isFragment)
      for issue in issues {
        let found = FileCheckReport.Finding(file: issue.file, line: issue.line, message: "\(issue)")
        if issue.weight.isWarning { report.warnings += [found] } else { report.errors += [found] }
      }
      if files.files.isEmpty, issues.allSatisfy(\.weight.isWarning) {
        let message: String = "\(path): has no files named *.toml, *.yaml or *.yml"
        report.errors.append(FileCheckReport.Finding(file: path, line: nil, message: message))
      }
    }
    return report
  }

  private static func group(of given: String) -> Group {
    var path: String = given
    while path.count > 1, path.hasSuffix("/") { path.removeLast() }
    guard let status: FileStatus = try? Files.status(of: path) else { return .file(path) }
    if status.isDirectory {
      if path.hasSuffix(".d") {
        let main: String = path.dropLast(2) + ".toml"
        return Files.exists(main) ? .whole(main) : .folder(path)
      }
      if Files.exists("\(path)/weft.toml") { return .whole("\(path)/weft.toml") }
      return .folder(Files.exists("\(path)/weft.d") ? "\(path)/weft.d" : path)
    }
    let name: String = URL(filePath: path).lastPathComponent
    let parent: String = String(path.dropLast(name.count + 1))
    let format = ConfigurationFile.Format(ofName: name)
    let isRead: Bool = format != nil && !ConfigurationFiles.isIgnored(name)
    if isRead, parent.hasSuffix(".d") { return group(of: parent) }
    let isMain: Bool = name == "weft.toml" || Files.exists(ConfigurationFiles.folder(of: path))
    return isMain ? .whole(path) : .file(path)
  }
}
