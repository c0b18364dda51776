// SPDX-License-Identifier: Apache-2.0

internal import CIntrinsics
public import Tables

/// The memory shared by the snapshot writer and its readers.
///
/// The first page holds the publication word (the root page's index) and, on separate cache lines,
/// each worker's current generation, or 0 while it sleeps. The remaining pages form the arena. A
/// second mapping holds one ageing mark per MAC table entry, because workers write these and
/// snapshots are immutable.
///
/// Proof of safety: both mappings live as long as this object. Worker and entry indices are checked
/// where they are passed in.
@safe
public final class SnapshotMemory: @unchecked Sendable {
  public let pages: MappedMemory
  private let ageingMarks: MappedMemory
  /// The number of MAC table entries that have an ageing mark.
  public let entryCountMax: Int
  /// External memory that snapshots refer to, each with the first generation that no longer does.
  ///
  /// Only the writer accesses this. It is stored here because workers may outlive the writer.
  var externalMemory: [(memory: AtomicWordsMapping, end: UInt64)] = []

  public static var workerCountMax: Int { 63 }

  /// Maps `pageCount` pages and `entryCountMax` ageing marks. Pages are committed on first use.
  public init(pageCount: Int, entryCountMax: Int) throws(MemoryError) {
    pages = try MappedMemory(length: pageCount * MappedMemory.pageLength, name: "weft-snapshot")
    ageingMarks = try MappedMemory(length: entryCountMax, name: "weft-seen")
    self.entryCountMax = entryCountMax
  }

  var publication: UnsafeMutablePointer<UInt64> {
    unsafe pages.base.assumingMemoryBound(to: UInt64.self)
  }

  func reached(worker: Int) -> UnsafeMutablePointer<UInt64> {
    precondition(worker >= 0 && worker < SnapshotMemory.workerCountMax, "a worker's number")
    return unsafe (pages.base + 64 * (worker + 1)).assumingMemoryBound(to: UInt64.self)
  }

  var seenMarks: UnsafeMutablePointer<UInt8> {
    unsafe ageingMarks.base.assumingMemoryBound(to: UInt8.self)
  }

  /// Returns whether a MAC table entry was seen since the last call, and clears its mark.
  public func takeSeenFlag(entry: UInt32) -> Bool {
    precondition(Int(entry) < entryCountMax, "an entry with a mark")
    let mark = unsafe seenMarks + Int(entry)
    guard unsafe cintrinsics_load_relaxed_8(mark) != 0 else { return false }
    unsafe cintrinsics_store_relaxed_8(mark, 0)
    return true
  }

  /// Returns whether a worker is asleep or has exited.
  public func isOffline(worker: Int) -> Bool {
    unsafe cintrinsics_load_relaxed_64(reached(worker: worker)) == 0
  }

  /// Returns the oldest generation that an online worker may be reading, or nil if all are offline.
  ///
  /// The fence pairs with `SnapshotReader.goOnline()`: either this call sees the worker or the
  /// worker sees the new snapshot.
  func oldestReached() -> UInt64? {
    cintrinsics_fence_full()
    var oldest: UInt64?
    for worker in 0..<SnapshotMemory.workerCountMax {
      let generation = unsafe cintrinsics_load_acquire_64(reached(worker: worker))
      guard generation != 0 else { continue }
      oldest = min(oldest ?? generation, generation)
    }
    return oldest
  }
}
