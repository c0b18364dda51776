// SPDX-License-Identifier: Apache-2.0

/// Exponential backoff (1 to 60 s) for an underlay port that fails to open or keeps flapping.
///
/// Each attempt attaches and detaches a BPF program, which resets some NICs.
struct ReopenBackoff {
  static let secondsMax: UInt64 = 60
  /// A port that stayed open this long is reopened without delay.
  static let steadySeconds: UInt64 = 10
  /// The consecutive early interruptions tolerated, as an operator may be reconfiguring the
  /// interface.
  static let soonCountMax = 5

  /// The ifindex of the last attempt.
  private var index: Int32?
  private var delaySeconds: UInt64 = 0
  /// The earliest time of the next attempt, in seconds.
  private var end: UInt64 = 0
  /// When the port was opened, in seconds; nil if it is not open.
  private var openedAt: UInt64?
  /// Interruptions in a row that came soon after the port was opened.
  private var soonCount = 0
  /// The number of times that an interface change closed the port.
  private(set) var interruptionCount: UInt64 = 0
  /// Whether the last attempt failed.
  private(set) var isRetry = false

  /// Resets the backoff if the interface was replaced or is down.
  mutating func record(index: Int32?, isUp: Bool) {
    if index != self.index || !isUp { stop() }
    self.index = index
  }

  func isOver(at now: UInt64) -> Bool { now >= end }

  /// Records a failed attempt and doubles the delay.
  mutating func begin(at now: UInt64) {
    isRetry = true
    wait(from: now)
  }

  mutating func recordOpening(of index: Int32, at now: UInt64) {
    self.index = index
    isRetry = false
    openedAt = now
    end = 0
    if soonCount <= ReopenBackoff.soonCountMax { delaySeconds = 0 }
  }

  /// Records that an interface change closed the port.
  ///
  /// Backs off only after repeated early interruptions, which opening the port may itself be
  /// causing.
  mutating func recordInterruption(at now: UInt64) {
    interruptionCount += 1
    let wasSteady = openedAt.map { now >= $0 + ReopenBackoff.steadySeconds } ?? true
    openedAt = nil
    guard !wasSteady else { return stop() }
    soonCount += 1
    if soonCount > ReopenBackoff.soonCountMax { wait(from: now) }
  }

  mutating func stop() {
    delaySeconds = 0
    end = 0
    isRetry = false
    soonCount = 0
  }

  private mutating func wait(from now: UInt64) {
    delaySeconds = min(max(1, delaySeconds * 2), ReopenBackoff.secondsMax)
    end = now + delaySeconds
  }
}
