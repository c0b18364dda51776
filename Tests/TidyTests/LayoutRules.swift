// SPDX-License-Identifier: Apache-2.0

enum LayoutRules {
  static let scriptsAreExecutable: Rule = { file in
    let isScript = file.text?.hasPrefix("#!") == true
    guard isScript != file.isExecutable else { return [] }
    let advice =
      isScript
      ? "it begins like a script: git update-index --chmod=+x \(file.path), and chmod +x"
      : "it is no script: git update-index --chmod=-x \(file.path), and chmod -x"
    return [Finding(path: file.path, line: 1, advice: advice)]
  }

  /// Reports modules whose main file lacks an introductory comment.
  static func modulesWithoutOpening(_ files: [RepositoryFile]) -> [Finding] {
    let folders = Set(files.compactMap(\.moduleFolder))
      .map { (path: $0.joined(separator: "/") + "/", module: $0[$0.count - 1]) }
      .filter { LayerRules.featureParts[$0.module] == nil }
    return folders.sorted { $0.module < $1.module }.compactMap { path, module in
      let names = ["\(path)\(module).swift", "\(path)include/\(module).h", "\(path)main.swift"]
      let opening = files.first { file in
        names.contains { $0.lowercased() == file.path.lowercased() }
      }
      guard let opening else {
        return Finding(
          path: names[0], line: 1, advice: "add it, beginning with a paragraph for newcomers")
      }
      // A C shim needs only a sentence.
      return paragraph(of: opening).utf8.count >= (opening.isSwift ? 120 : 60)
        ? nil
        : Finding(
          path: opening.path, line: 2,
          advice: "tell a newcomer in a paragraph, right after the licence and the imports, what "
            + "\(module) is for, and list its types in reading order")
    }
  }

  /// The first comment after the licence, with nothing but imports before it.
  static func paragraph(of file: RepositoryFile) -> String {
    let rest = file.lines.dropFirst().drop { line in
      line.allSatisfy { $0 == " " } || line.hasPrefix("#") || line.hasPrefix("@")
        || line.split(separator: " ").prefix(2).contains("import")
    }
    let comment = rest.prefix { line in
      line.hasPrefix("//") || line.hasPrefix("/*") || line.hasPrefix(" *")
    }
    return comment.map { $0.drop { "/* ".contains($0) } }.joined(separator: " ")
  }

  /// Reports build artefacts tracked by git.
  static func builtFiles(_ tracked: [String]) -> [Finding] {
    tracked.filter { path in
      path.split(separator: "/").contains { $0.hasPrefix(".build") }
        || path.hasSuffix("Package.resolved")
    }.map { Finding(path: $0, line: 1, advice: "git rm --cached \($0)") }
  }
}
