// SPDX-License-Identifier: Apache-2.0

/// Shortens the scheduler's time slices for a worker that cannot keep up.
///
/// Such a worker never sleeps, so an application on its core would wait for a whole slice, and the
/// worker for the application's. At other times, short slices cost requests per second.
struct SlicePolicy {
  /// About a second, in timestamp counter ticks.
  private static var holdTicks: UInt64 { 1 << 31 }

  private var shortUntil: UInt64?

  /// Returns the new slice in nanoseconds if it changes; 0 is the kernel's default.
  @inline(__always)
  mutating func update(isBacklogged: Bool, at ticks: UInt64) -> UInt64? {
    if isBacklogged {
      defer { shortUntil = ticks &+ Self.holdTicks }
      return shortUntil == nil ? 300_000 : nil
    }
    guard let end: UInt64 = shortUntil, ticks >= end else { return nil }
    shortUntil = nil
    return 0
  }
}
