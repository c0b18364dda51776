// SPDX-License-Identifier: Apache-2.0

import Foundation

/// Checks that only `PresenceTable` derives from the mesh's events whether a host is there.
enum PresenceRules {
  /// Each pattern, with the parts of the paths that may have it.
  private static let restrictions: [(pattern: String, places: [String], advice: String)] = [
    (
      #"\bpeers(Found|Forgotten|Restarting)\b"#, ["/Mesh/Mesh/", "/MeshController.swift"],
      "handle Event.presence instead of the mesh's effects"
    ),
    (
      #"\.presence\(\s*\.(found|forgotten|restarting|paths|limited)\("#, ["/PeerPathTracker.swift"],
      "only PeerPathTracker reports what the mesh knows of a host"
    ),
    (
      #"\bpresence\.apply\(|\.apply\(\s*\.(found|forgotten|restarting)\("#, ["/Dispatcher.swift"],
      "only the dispatcher writes the presence table; send Message.presence"
    ),
    (
      #"\.formUnion\(change\.(found|lost|forgotten)\b"#
        + #"|\bvar ((absent|gone|missed|unreachable)Since|secondsAbsent)\b"#, [],
      "keep the PresenceTable, and ask it for a host's state and age"
    ),
  ]

  static let oneTable: Rule = { file in
    guard file.path.hasPrefix("Sources/Control/"), let text = file.text else { return [] }
    return restrictions.filter { !$0.places.contains { file.path.contains($0) } }.flatMap {
      SeedRules.findings(of: $0.pattern, in: text, file, $0.advice)
    }
  }
}
