// SPDX-License-Identifier: Apache-2.0

import Inet

/// A bounded log of numbered records in which one owner cannot crowd out the others.
///
/// When full, it evicts an eighth of its capacity: the oldest records of the largest owners.
struct FairShareLog<Owner: Hashable, Record> {
  private let countMax: Int
  /// The sequence number at which the log started.
  private let first: UInt64
  private var entries: [(number: UInt64, owner: Owner, record: Record)] = []
  private var recordCountByOwner: [Owner: Int] = [:]
  /// The sequence number of the next record.
  private(set) var next: UInt64

  /// `first` is the first sequence number.
  init(countMax: Int, from first: UInt64) {
    (self.countMax, self.first, next) = (countMax, first, first)
  }

  /// The retained records, oldest first.
  var all: some Sequence<Record> { entries.lazy.map(\.record) }

  mutating func append(_ record: Record, of owner: Owner) {
    if entries.count >= countMax { makeRoom() }
    entries.append((next, owner, record))
    recordCountByOwner[owner, default: 0] += 1
    next += 1
  }

  private mutating func makeRoom() {
    var wanted: Int = max(1, countMax / 8)
    let sizes: [Int] = Array(recordCountByOwner.values)
    // Find the largest per-owner quota that frees enough records.
    let share: Int =
      (0..<countMax).partitionPoint { share in
        sizes.reduce(0) { $0 + max(0, $1 - share) } >= wanted
      } - 1
    var left: [Owner: Int] = recordCountByOwner
    entries.removeAll { entry in
      guard wanted > 0, let count = left[entry.owner], count > share else { return false }
      left[entry.owner] = count > 1 ? count - 1 : nil
      wanted -= 1
      return true
    }
    recordCountByOwner = left
  }

  /// Returns up to `count` matching records from `start` on, the next cursor, and the number of
  /// evicted records in between.
  func read(
    from start: UInt64, count: Int, where isWanted: (Record) -> Bool
  ) -> (records: [Record], next: UInt64, missed: UInt64) {
    let start: UInt64 = min(max(start, first), next)
    let begin: Int = entries.partitionPoint { $0.number < start }
    var (found, index): ([Record], Int) = ([], begin)
    while index < entries.count, found.count < count {
      if isWanted(entries[index].record) { found.append(entries[index].record) }
      index += 1
    }
    let end: UInt64 = index < entries.count ? entries[index].number : next
    return (found, end, end - start - UInt64(index - begin))
  }
}
