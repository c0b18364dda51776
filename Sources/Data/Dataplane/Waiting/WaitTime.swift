// SPDX-License-Identifier: Apache-2.0

/// The time scales of `WaitPolicy`, in ticks of the timestamp counter, which is its only clock.
enum WaitTime {
  /// About 0.2 ms: the longest wait within a conversation on a LAN.
  static var quick: UInt64 { 1 << 19 }
  /// About 1.5 ms: the scheduler's shortest time slice.
  static var slice: UInt64 { 1 << 22 }
  /// About 6 ms: how long a load must last to be an overload, and how long a burst is remembered.
  static var period: UInt64 { 1 << 24 }
  /// About 0.1 s: the time over which an overload, or other threads on the core, are observed.
  static var window: UInt64 { 1 << 28 }
  /// About a second: how long such an observation is trusted.
  static var verdict: UInt64 { 1 << 31 }
}
