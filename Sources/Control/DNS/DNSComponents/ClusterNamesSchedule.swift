// SPDX-License-Identifier: Apache-2.0

/// Decides when to collect the `ClusterNames` again, which takes a pass over all names.
struct ClusterNamesSchedule {
  /// The average number of names that may be examined in a second.
  private static let namesPerSecond: Int = 1000

  /// Whether a name or a client may have changed since the last collection.
  var isStale: Bool = true
  private var secondsToWait: Int = 0
  private var isDue: Bool = false

  /// Call once a second.
  mutating func tick() {
    secondsToWait = max(0, secondsToWait - 1)
    isDue = isStale && secondsToWait == 0
  }

  /// Returns whether to collect now. `isFinal` skips the wait, because the daemon is stopping.
  mutating func take(nameCount: Int, isFinal: Bool) -> Bool {
    guard isDue || isFinal else { return false }
    isStale = false
    isDue = false
    secondsToWait = 1 + nameCount / Self.namesPerSecond
    return true
  }
}
