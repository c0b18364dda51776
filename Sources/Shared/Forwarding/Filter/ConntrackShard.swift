// SPDX-License-Identifier: Apache-2.0

/// Locates one worker's counters in the memory of the `ConntrackTable`, so that workers do not
/// write the same cache line for each new or denied connection.
struct ConntrackShard: BitwiseCopyable, Sendable {
  static var controlPlane: ConntrackShard { ConntrackShard(number: 0) }
  /// The size of all shards. Only the pages in use are committed.
  static var wordCount: Int { (SnapshotMemory.workerCountMax + 1) * length }

  private static var turnCount: Int { 1024 }
  private static var length: Int {
    ConntrackQuotas.accountCount + ConntrackTable.ruleCount + turnCount
  }

  /// The worker's index plus one, or 0 for the control plane.
  let number: Int

  private var start: Int {
    ConntrackTable.storedWordCount &+ ConntrackQuotas.wordCount &+ number &* Self.length
  }

  /// Returns the index of the charges that are not yet part of an account's shared count.
  func pendingCharges(of account: UInt16) -> Int { start &+ Int(account) }

  /// Returns the index of a rule's denial count.
  func denials(by rule: UInt16) -> Int { start &+ ConntrackQuotas.accountCount &+ Int(rule) }

  /// Returns the index of a frontend's round-robin position. Frontends may collide.
  func turn(of frontend: Int) -> Int { start &+ Self.length &- 1 &- frontend % Self.turnCount }
}
