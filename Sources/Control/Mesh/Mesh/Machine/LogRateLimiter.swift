// SPDX-License-Identifier: Apache-2.0

import Telemetry

/// Rate-limits log messages triggered by remote hosts, with a budget for each cause.
struct LogRateLimiter: Sendable {
  enum Cause: Int, CaseIterable, Sendable {
    /// Unauthenticated inbound sessions.
    case pendingHandshakes
    /// Connection events of peers and dial targets.
    case peers
    /// Individual messages from peers.
    case messages
    /// What limited hosts send or relay.
    case limitedHosts
  }

  private var budgets = [LogBudget](
    repeating: LogBudget(countMax: 20, pause: .seconds(1)), count: Cause.allCases.count)

  /// Returns nil to suppress the line, or else the number of lines suppressed since the last one.
  mutating func admit(_ cause: Cause, now: MeshInstant) -> Int? {
    budgets[cause.rawValue].admit(now: now)
  }
}

/// A token bucket for log lines that counts the suppressed ones.
struct LogBudget: Sendable {
  private var lines: TokenBucket
  private var suppressedCount = 0

  init(countMax: Int, pause: Duration) { lines = TokenBucket(countMax: countMax, pause: pause) }

  /// Returns nil to suppress the line, or else the number of lines suppressed since the last one.
  mutating func admit(now: MeshInstant) -> Int? {
    guard lines.take(now: now) else {
      suppressedCount += 1
      return nil
    }
    defer { suppressedCount = 0 }
    return suppressedCount
  }
}

extension String {
  /// The string made safe for logging: truncated, with control characters replaced.
  var humanReadable: String {
    var text = ""
    for (count, scalar) in unicodeScalars.enumerated() {
      if count == 300 { return text + "…" }
      switch scalar.properties.generalCategory {
      case .control, .format, .lineSeparator, .paragraphSeparator, .unassigned, .privateUse:
        text.unicodeScalars.append("\u{FFFD}")
      default: text.unicodeScalars.append(scalar)
      }
    }
    return text
  }
}
