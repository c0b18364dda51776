// SPDX-License-Identifier: Apache-2.0

/// The connections that are tracked for policies and services.
package struct FilterReport: Codable, Sendable, Equatable {
  /// Entries of the table, up to a second ago.
  package var entries: UInt64
  /// Entries that it has room for.
  package var limit: UInt64
  /// Frames of connections that were refused, by the rule's name.
  package var refused: [String: UInt64]
  /// What is not as it should be.
  package var problem: String?

  /// Describes them.
  package init(entries: UInt64, limit: UInt64, refused: [String: UInt64], problem: String?) {
    self.entries = entries
    self.limit = limit
    self.refused = refused
    self.problem = problem
  }

  /// `refused`, the most first.
  package var ranking: [(key: String, value: UInt64)] {
    refused.sorted { ($1.value, $0.key) < ($0.value, $1.key) }
  }
}

extension TextReport {
  /// The lines of `weft status`.
  static func filter(_ report: FilterReport?) -> [(String, String)] {
    guard let report else { return [] }
    let refusals = report.ranking.prefix(5).map { "\($0.value) frames refused by \($0.key)" }
    return [("Filter", "\(report.entries) of \(report.limit) entries for connections")]
      + (refusals + [report.problem].compactMap(\.self)).map { ("", $0) }
  }
}
