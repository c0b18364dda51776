// SPDX-License-Identifier: Apache-2.0

/// The result of one `weft doctor` check.
package struct HostCheckResult: Codable, Sendable, Equatable {
  /// The check categories, in output order.
  package enum Check: String, Codable, Sendable, CaseIterable {
    case configuration, kernel, interface, queues, offloads, dpdk, mtu, ports, firewall, nat
    case reversePath = "rp_filter"
    case clock, limits, tuning, daemon
  }

  package enum Level: String, Codable, Sendable {
    case ok
    /// Reduces performance or may cause problems later.
    case note
    /// Something does not work.
    case problem
  }

  package let check: Check
  package let level: Level
  package let text: String
  /// The suggested fix; empty if none is needed or `text` includes it.
  package let advice: String

  package init(_ check: Check, _ level: Level, _ text: String, advice: String = "") {
    (self.check, self.level, self.text, self.advice) = (check, level, text, advice)
  }

  /// The text and advice on one line, for `weft status`.
  package var sentence: String { advice.isEmpty ? text : "\(text); \(advice)" }
}
