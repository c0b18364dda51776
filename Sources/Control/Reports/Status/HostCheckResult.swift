// SPDX-License-Identifier: Apache-2.0

/// What one look of `weft doctor` has found.
package struct HostCheckResult: Codable, Sendable, Equatable {
  /// What is looked at, in the order of the report.
  package enum Check: String, Codable, Sendable, CaseIterable {
    case configuration, kernel, interface, queues, offloads, dpdk, mtu, ports, firewall
    case reversePath = "rp_filter"
    case clock, limits, tuning, daemon
  }

  /// How much it matters.
  package enum Level: String, Codable, Sendable {
    case ok
    /// It costs speed, or may matter one day.
    case note
    /// Something does not work.
    case problem
  }

  /// What was looked at.
  package let check: Check
  /// How much it matters.
  package let level: Level
  /// How it is.
  package let text: String
  /// What to do; empty if nothing, or if the text says it.
  package let advice: String

  /// Describes a finding.
  package init(_ check: Check, _ level: Level, _ text: String, advice: String = "") {
    (self.check, self.level, self.text, self.advice) = (check, level, text, advice)
  }

  /// As `weft status` says it.
  package var sentence: String { advice.isEmpty ? text : "\(text); \(advice)" }
}
