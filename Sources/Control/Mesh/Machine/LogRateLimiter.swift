// SPDX-License-Identifier: Apache-2.0

/// Keeps peers and strangers from flooding the log: each kind has a budget of lines.
struct LogRateLimiter: Sendable {
  /// Who makes us write a line.
  enum Cause: Int, CaseIterable, Sendable {
    /// Anybody who reaches our port.
    case pendingHandshakes
    /// Those we are, or want to be, connected with.
    case peers
    /// The same, for what single messages of theirs lead to.
    case messages
  }

  private var budgets = [LogBudget](
    repeating: LogBudget(countMax: 20, pause: .seconds(1)), count: Cause.allCases.count)

  /// Whether one more line may be written: then how many were not written since the last one,
  /// otherwise nil.
  mutating func admit(_ cause: Cause, now: MeshInstant) -> Int? {
    budgets[cause.rawValue].admit(now: now)
  }
}

/// How many lines somebody may have us write into the log.
struct LogBudget: Sendable {
  private var lines: TokenBucket
  private var suppressedCount = 0

  /// Allows `countMax` at once, and one more after each `pause`.
  init(countMax: Int, pause: Duration) { lines = TokenBucket(countMax: countMax, pause: pause) }

  /// Whether one more line may be written: then how many were not written since the last one,
  /// otherwise nil.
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
  /// The text as it may stand in a line of a log, whoever wrote it: short and without control
  /// characters.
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
