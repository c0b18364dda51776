// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Tables

/// The mutable tables that all workers share. Unicast traffic writes them rarely, not per frame.
struct SharedWorkerTables: Sendable {
  /// Whether any worker may send on any lane, since flows move between the workers.
  let sharesLanes: Bool
  /// The table of `FloodLoopDetector`, as copies of one flood can reach different workers.
  let recentFloods: AtomicWordsMapping
  /// The table of `LaneSelector`.
  let flowGroups: AtomicWordsMapping
  private let moves: AtomicWordsMapping

  init(sharesLanes: Bool) throws(MemoryError) {
    self.sharesLanes = sharesLanes
    recentFloods = try AtomicWordsMapping(count: FloodLoopDetector.entryCount)
    flowGroups = try AtomicWordsMapping(count: 2048)
    moves = try AtomicWordsMapping(count: BucketMove.wordCount)
  }

  var bucketMove: BucketMove { BucketMove(words: moves.words) }
}
