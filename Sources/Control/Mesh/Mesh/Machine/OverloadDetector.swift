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
  /// The backoff is at most the overload's age divided by this. The burst of work that a new host
  /// causes would otherwise delay the routes to that host for longer than the burst lasts.
  private static let ageParts: Int = 4

  /// How late timers fire, as an exponentially weighted moving average.
  private var lateness: Duration = .zero
  /// When `lateness` rose above the tolerance; nil while the host is not overloaded.
  private var overloadedAt: MeshInstant?
  /// The minimum interval of deferrable work; zero unless the host is overloaded.
  private(set) var backoff: Duration = .zero

  mutating func record(lateness sample: Duration, now: MeshInstant) {
    // A single stall, such as a slow system call, causes hardly any backoff.
    let credible: Duration = max(lateness, Self.tolerance) * 8
    lateness += (min(sample, credible, Self.sampleMax) - lateness) / 8
    let excess: Duration = lateness - Self.tolerance
    overloadedAt = excess > .zero ? overloadedAt ?? now : nil
    let age: Duration = overloadedAt?.duration(to: now) ?? .zero
    let wanted: Duration = min(excess * Self.backoffFactor, age / Self.ageParts, Self.backoffMax)
    // Less than the clock's resolution would yield deadlines that are already due.
    backoff = wanted < .nanoseconds(1) ? .zero : wanted
  }
}
