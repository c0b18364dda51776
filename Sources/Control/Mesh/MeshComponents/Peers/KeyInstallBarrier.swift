// SPDX-License-Identifier: Apache-2.0

internal import Mesh

/// Delays announcing new keys until every worker has read a snapshot that contains them.
///
/// A worker on an older snapshot would drop packets encrypted with a new key. The wait for the
/// snapshot is unbounded, as the old keys stay in use. The wait for workers, and for the underlay's
/// BPF program to learn the SPIs, is bounded by `limit`.
struct KeyInstallBarrier {
  /// The timeout for workers to read the snapshot.
  static let limit = Duration.seconds(5)
  /// The polling interval.
  static let pause = Duration.milliseconds(5)

  enum State: Equatable {
    case waiting
    /// Every worker has read the forwarding snapshot with the new keys.
    case over
    /// The wait timed out, with a message for the log.
    case late(String)
  }

  /// The generation of the first forwarding snapshot with all keys; nil until published.
  private(set) var generation: UInt64?
  /// When the first of the pending keys was published.
  private var publishedAt: MeshInstant?

  /// Restarts the wait for a snapshot, because keys were added.
  mutating func begin() { generation = nil }

  /// Records a snapshot that contains all keys. Returns false if one was already recorded.
  mutating func publish(_ generation: UInt64, now: MeshInstant) -> Bool {
    guard self.generation == nil else { return false }
    self.generation = generation
    publishedAt = publishedAt ?? now
    return true
  }

  /// Evaluates the barrier, given the oldest snapshot generation that any worker still reads.
  func state(oldestRead: UInt64, areSPIsInstalled: Bool, now: MeshInstant) -> State {
    guard let generation, let publishedAt else { return .waiting }
    let isRead = generation <= oldestRead
    if isRead && areSPIsInstalled { return .over }
    guard publishedAt.duration(to: now) >= Self.limit else { return .waiting }
    return .late(
      isRead
        ? "cannot update the SPIs in the underlay's BPF program"
        : "a worker has not loaded the forwarding tables for \(Self.limit.components.seconds) s; "
          + "check the load on its core")
  }
}
