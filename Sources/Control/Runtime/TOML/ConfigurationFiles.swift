// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials

/// The text of one file of a configuration.
package struct ConfigurationFile: Equatable, Sendable {
  package enum Format: Sendable {
    case toml, yaml

    /// The format that a file's name ends in.
    package init?(ofName name: String) {
      switch name.lastIndex(of: ".").map({ name[$0...].lowercased() }) {
      case ".toml": self = .toml
      case ".yaml", ".yml": self = .yaml
      default: return nil
      }
    }

    /// The format of a file whose name does not tell, judged by its first line with content.
    package init(ofText text: String) {
      let lines = text.split(separator: "\n").lazy.map { $0.drop(while: \.isWhitespace) }
      let first: Substring = lines.first { !$0.isEmpty && !$0.hasPrefix("#") } ?? ""
      let isYAML: Bool =
        ["---", "%YAML", "{"].contains(where: first.hasPrefix)
        || !first.hasPrefix("[") && first.first { "=:".contains($0) } == ":"
      self = isYAML ? .yaml : .toml
    }
  }

  package let path: String
  package let format: Format
  package let text: String
  /// The number of its first line in the `SourceMap`.
  package let firstLine: Int
}

/// A main file and the files of its folder, such as `weft.toml` and `weft.d/`.
package struct ConfigurationFiles: Sendable {
  package static let countMax: Int = 4096
  /// In bytes, for all files together.
  package static let totalLengthMax: Int = 16 << 20

  /// The endings of what editors and package managers leave behind, and of notes.
  private static let ignoredEndings: [String] = [
    "~", "#", ".bak", ".disabled", ".md", ".old", ".orig", ".rej", ".save", ".swp", ".tmp",
  ]
  private static let ignoredMarks: [String] = ["dpkg-", "rpm", "ucf-", "pacnew", "pacsave"]

  package private(set) var files: [ConfigurationFile] = []
  package private(set) var sources: SourceMap
  /// Errors for files that cannot be read, and remarks on files that are skipped.
  package private(set) var issues: [ConfigurationIssue] = []
  private var totalLength: Int = 0

  /// No files yet; `name` is for messages.
  package init(named name: String) { sources = SourceMap(mainFile: name) }

  /// Reads a main file and its folder.
  package init(path: String) {
    self.init(named: path)
    read(path, as: .toml)
    read(folder: Self.folder(of: path))
    for folder in Self.folders(besideTargetOf: path) { reportUnread(folder) }
  }

  /// The folder is named after its file: `weft.d` for `weft.toml`.
  package static func folder(of path: String) -> String {
    (path.lowercased().hasSuffix(".toml") ? String(path.dropLast(5)) : path) + ".d"
  }

  /// If `path` is a link, the places where its target may have a folder, which is not read.
  package static func folders(besideTargetOf path: String) -> [String] {
    guard (try? FileManager.default.destinationOfSymbolicLink(atPath: path)) != nil else {
      return []
    }
    let target: URL = URL(filePath: path).resolvingSymlinksInPath()
    let namesake: URL = target.deletingLastPathComponent()
      .appending(path: URL(filePath: path).lastPathComponent)
    return Set([folder(of: target.path), folder(of: namesake.path)]).sorted()
  }

  package mutating func add(_ path: String, text: String, as format: ConfigurationFile.Format) {
    totalLength += text.utf8.count
    let firstLine: Int = sources.append(path, text: text)
    files.append(ConfigurationFile(path: path, format: format, text: text, firstLine: firstLine))
  }

  /// Without a `format`, the file's content decides.
  package mutating func read(_ path: String, as format: ConfigurationFile.Format?) {
    let text: String
    do { text = try TOMLFile.text(path) } catch { return issues += error.issues }
    if text.allSatisfy(\.isWhitespace) { report(path, "is empty", accepted: "", .remark) }
    add(path, text: text, as: format ?? ConfigurationFile.Format(ofText: text))
  }

  /// Reads the files in the order of their names. Only a folder that does not exist counts as
  /// empty, because one that cannot be read may hold policies.
  package mutating func read(folder: String) {
    let manager: FileManager = .default
    guard let entries: [String] = try? manager.contentsOfDirectory(atPath: folder) else {
      if isAbsent(folder) { return }
      return report(folder, "cannot be read as a folder", accepted: "a readable folder, or none")
    }
    let names: [String] = entries.filter { !Self.isIgnored($0) }
    guard names.count <= Self.countMax else {
      return report(folder, "has \(names.count) files", accepted: "at most \(Self.countMax)")
    }
    for name in names.sorted() {
      let path: String = "\(folder)/\(name)"
      guard let format = ConfigurationFile.Format(ofName: name) else {
        report(
          path, "is not read",
          accepted: "files named *.toml, *.yaml or *.yml, or *.disabled for what is to be skipped",
          Self.mayHoldPolicies(path) ? .mistake : .hazard)
        continue
      }
      read(path, as: format)
      guard totalLength <= Self.totalLengthMax else {
        files = []
        return report(
          folder, "is too large", accepted: "at most \(Self.totalLengthMax) bytes in all files")
      }
    }
  }

  /// Parses and merges the TOML files. Also returns whether all files could be read and parsed.
  package func merged(
    into collector: inout ConfigurationIssueCollector
  ) -> (root: [String: TOMLNode], isComplete: Bool) {
    var found: [ConfigurationIssue] = issues
    var merger = TOMLMerger()
    for file in files where file.format == .toml {
      do {
        merger.add(
          try TOMLFile.members(of: file.text, file: file.path, firstLine: file.firstLine),
          into: &collector)
      } catch {
        found += error.issues
      }
    }
    for issue in found { collector.add(issue) }
    return (merger.root, found.allSatisfy(\.weight.isWarning))
  }

  package static func isIgnored(_ name: String) -> Bool {
    let ending: Substring = name.split(separator: ".").dropFirst().last ?? ""
    return name.hasPrefix(".") || name == "README" || ignoredEndings.contains(where: name.hasSuffix)
      || ignoredMarks.contains { ending.hasPrefix($0) }
  }

  /// Warns if a folder has a file whose text is not among the files that were read.
  private mutating func reportUnread(_ folder: String) {
    let own: String = Self.folder(of: sources.mainFile)
    guard URL(filePath: own).resolvingSymlinksInPath().path != folder else { return }
    var other = ConfigurationFiles(named: folder)
    other.read(folder: folder)
    let texts: Set<String> = Set(files.map(\.text))
    guard other.files.contains(where: { !texts.contains($0.text) }) else { return }
    report(
      folder, "is not read, although \(sources.mainFile) is a link to a file beside it",
      accepted: "a link at \(own) to that folder", .hazard)
  }

  /// Skipping such a file or subfolder with a mere warning could open containers.
  private static func mayHoldPolicies(_ path: String) -> Bool {
    // A further ending, as in `db.yaml.2`, marks a backup; a wrong one, as in `db.yam`, a typo.
    let isBackup: Bool =
      ConfigurationFile.Format(
        ofName: String(path[..<(path.lastIndex(of: ".") ?? path.startIndex)])) != nil
    let words: [Substring] =
      isBackup ? [] : (try? TOMLFile.text(path))?.split { !$0.isLetter } ?? []
    return words.contains("NetworkPolicy")
      || [".json", ".toml.txt", ".yaml.txt", ".yml.txt"].contains(
        where: path.lowercased().hasSuffix)
      || (try? FileManager.default.contentsOfDirectory(atPath: path))?.isEmpty == false
  }

  /// False for a dangling link. After an error in the main file's path, the folder's adds nothing.
  private func isAbsent(_ folder: String) -> Bool {
    do { _ = try FileManager.default.attributesOfItem(atPath: folder) } catch {
      return (error as? CocoaError)?.code == .fileReadNoSuchFile || !issues.isEmpty
    }
    return false
  }

  private mutating func report(
    _ path: String, _ message: String, accepted: String,
    _ weight: ConfigurationIssue.Severity = .mistake
  ) {
    issues.append(
      ConfigurationIssue(
        file: path, line: nil, column: nil, key: "", message: message, accepted: accepted,
        weight: weight))
  }
}
