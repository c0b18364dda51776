// SPDX-License-Identifier: Apache-2.0

/// Infers from late timers that the control plane is short of processor time.
///
/// Announcements and route calculations are paced by the clock, so a starved host would spend a
/// growing share of its time on them. Its heartbeats would then be late, and the lost connections
/// would cause more announcements.
struct OverloadDetector: Sendable {
  static let backoffMax: Duration = .seconds(4)
  /// The lateness of timers on a host that is not overloaded.
  private static let tolerance: Duration = .milliseconds(5)
  /// Bounds the time until the backoff ends.
  private static let sampleMax: Duration = .milliseconds(400)
  private static let backoffFactor: Int = 32

  /// How late timers fire, as an exponentially weighted moving average.
  private var lateness: Duration = .zero

  mutating func record(lateness sample: Duration) {
    // A single stall, such as a slow system call, causes hardly any backoff.
    let credible: Duration = max(lateness, Self.tolerance) * 8
    lateness += (min(sample, credible, Self.sampleMax) - lateness) / 8
  }

  /// The minimum interval of deferrable work; zero unless the host is overloaded.
  var backoff: Duration {
    let excess: Duration = lateness - Self.tolerance
    // Less than the clock's resolution would yield deadlines that are already due.
    return excess < .nanoseconds(1) ? .zero : min(excess * Self.backoffFactor, Self.backoffMax)
  }
}
