// SPDX-License-Identifier: Apache-2.0

/// Checks relative links in Markdown files.
enum LinkRules {
  /// Reports links to missing files or headings.
  static func brokenLinks(_ files: [RepositoryFile]) -> [Finding] {
    let pages = files.filter { $0.suffix == "md" }
    let anchors = Dictionary(uniqueKeysWithValues: pages.map { ($0.path, headings(of: $0)) })
    let paths = Set(files.map(\.path))
    return pages.flatMap { page in
      lineFindings(page) { line in
        for link in line.split(separator: "](").dropFirst().map({ $0.prefix { $0 != ")" } })
        where !link.contains("://") {
          let pieces = link.split(separator: "#", omittingEmptySubsequences: false)
          let path = pieces[0].isEmpty ? page.path : resolved(pieces[0], from: page.folders)
          guard paths.contains(path) || paths.contains(where: { $0.hasPrefix(path + "/") }) else {
            return "mend the link: there is no \(path)"
          }
          if pieces.count > 1, anchors[path]?.contains(String(pieces[1])) == false {
            return "mend the link: \(path) has no heading #\(pieces[1])"
          }
        }
        return nil
      }
    }
  }

  /// Returns a page's GitHub-style heading anchors.
  private static func headings(of page: RepositoryFile) -> Set<String> {
    var anchors: Set<String> = []
    var isCode = false
    for line in page.lines {
      if line.hasPrefix("```") { isCode.toggle() }
      guard !isCode, line.hasPrefix("#") else { continue }
      let title = line.drop { $0 == "#" }.dropFirst().lowercased()
      let kept = title.filter { $0.isLetter || $0.isNumber || "-_ ".contains($0) }
      anchors.insert(kept.replacing(" ", with: "-"))
    }
    return anchors
  }

  private static func resolved(_ link: Substring, from folders: [String]) -> String {
    var path = folders
    for step in link.split(separator: "/") where step != "." {
      if step == ".." { _ = path.popLast() } else { path.append(String(step)) }
    }
    return path.joined(separator: "/")
  }
}
