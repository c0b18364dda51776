// SPDX-License-Identifier: Apache-2.0

import APICore
import Policy

/// Proposes values of `weft.allow` and `weft.egress` that would admit the flows that they refuse.
package struct LabelSuggestion {
  private struct Label: Hashable {
    let owner: String
    let key: String
    let value: String
  }

  private var missing: [Label: Set<String>] = [:]

  package init() {}

  package var isEmpty: Bool { missing.isEmpty }

  package mutating func add(_ flow: FlowReport) {
    guard flow.verdict == .refused || flow.refusedElsewhere == true else { return }
    for one in flow.refusingLabels ?? [] {
      missing[Label(owner: one.owner, key: one.key, value: one.value), default: []].insert(
        one.entry)
    }
  }

  /// YAML comments, so that the output of `weft policy suggest` remains a file of policies.
  package var text: String {
    let labels: [Label] = missing.keys.sorted {
      ($0.owner, $0.key, $0.value) < ($1.owner, $1.key, $1.value)
    }
    return labels.flatMap(lines).map { "# \(TerminalSanitiser.line($0))\n" }.joined()
  }

  private func lines(of label: Label) -> [String] {
    let present: [String] = label.value.lowercased().split { $0 == "," || $0.isWhitespace }
      .map(String.init).filter { $0 != "none" }
    let all: Set<String> = missing[label] ?? []
    // A resolver also tries each name with the search domains.
    let added: [String] = all.subtracting(present).sorted().filter { entry in
      DomainPattern(entry) == nil || !all.contains { entry.hasPrefix($0 + ".") }
    }
    guard !added.isEmpty else { return [] }
    let entries: [String] = Array((present + added).prefix(NetworkLabels.entryCountMax))
    let omitted: Int = present.count + added.count - entries.count
    var lines: [String] = [
      "The label of \(label.owner) has refused connections. If they are wanted, change it to:",
      "  \(label.key): \"\(entries.joined(separator: ", "))\"",
    ]
    if added.contains(where: { DomainPattern($0) != nil }) {
      lines.append("A refused DNS query shows no port. Add one to its name, like :443.")
    }
    if omitted > 0 { lines.append("\(omitted) more entries do not fit into a label.") }
    return lines
  }
}
