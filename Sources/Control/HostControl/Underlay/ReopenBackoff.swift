// SPDX-License-Identifier: Apache-2.0

/// How long an interface is left alone whose port could not be opened, or never stayed open: 1, 2,
/// 4 … 60 seconds.
///
/// Each try attaches a program and takes it off again, which resets some NICs.
struct ReopenBackoff {
  static let secondsMax: UInt64 = 60
  /// What was open for so long is opened again at once when it is interrupted.
  static let steadySeconds: UInt64 = 10
  /// So many interruptions in a row that came sooner can be somebody's work on the interface.
  static let soonCountMax = 5

  /// The interface that the last tries were made on.
  private var index: Int32?
  private var seconds: UInt64 = 0
  private var end: UInt64 = 0
  /// When the port was opened; nil if it is not open.
  private var openedAt: UInt64?
  /// Interruptions in a row that came soon after the port was opened.
  private var soonCount = 0
  /// Interruptions since the start.
  private(set) var interruptionCount: UInt64 = 0
  /// Whether the last try failed.
  private(set) var isRetry = false

  /// Ends when what is there changes for real: another interface, or the same after it was down.
  mutating func record(index: Int32?, isUp: Bool) {
    if index != self.index || !isUp { stop() }
    self.index = index
  }

  func isOver(at now: UInt64) -> Bool { now >= end }

  /// Begins, twice as long as the one before, as the port could not be opened.
  mutating func begin(at now: UInt64) {
    isRetry = true
    wait(from: now)
  }

  /// The port was opened on the interface with this index.
  mutating func recordOpening(of index: Int32, at now: UInt64) {
    self.index = index
    isRetry = false
    openedAt = now
    end = 0
    if soonCount <= ReopenBackoff.soonCountMax { seconds = 0 }
  }

  /// The port was closed because of what happened to the interface.
  ///
  /// It may be opened again at once, unless that never lasted: then opening it may be the very
  /// reason.
  mutating func recordInterruption(at now: UInt64) {
    interruptionCount += 1
    let wasSteady = openedAt.map { now >= $0 + ReopenBackoff.steadySeconds } ?? true
    openedAt = nil
    guard !wasSteady else { return stop() }
    soonCount += 1
    if soonCount > ReopenBackoff.soonCountMax { wait(from: now) }
  }

  mutating func stop() {
    seconds = 0
    end = 0
    isRetry = false
    soonCount = 0
  }

  private mutating func wait(from now: UInt64) {
    seconds = min(max(1, seconds * 2), ReopenBackoff.secondsMax)
    end = now + seconds
  }
}
