// SPDX-License-Identifier: Apache-2.0

/// Groups the rows of a batch by a mark, such as their key index.
struct PacketGrouper {
  /// Kept small, so that a preempted thread delays few sequence numbers.
  static let groupCapacity = 32

  /// A bit for each row of the batch that is not yet in a group.
  private var waiting: UInt64 = 0
  /// Each row's value to group by, such as its key index.
  private var marks = [64 of UInt32](repeating: 0)

  @inline(__always)
  mutating func append(_ row: Int, mark: UInt32) {
    marks[row] = mark
    waiting |= 1 << UInt64(truncatingIfNeeded: row)
  }

  /// Removes the first pending row and later rows with the same mark. Returns nil if none is
  /// pending.
  @inline(__always)
  mutating func takeGroup() -> Group? {
    guard waiting != 0 else { return nil }
    let first = waiting.trailingZeroBitCount
    var group = Group(mark: marks[first])
    var candidates = waiting
    while candidates != 0, group.count < PacketGrouper.groupCapacity {
      let row = candidates.trailingZeroBitCount
      candidates &= candidates &- 1
      guard marks[row] == group.mark else { continue }
      group.rows |= 1 << UInt64(truncatingIfNeeded: row)
      group.count &+= 1
    }
    waiting &= ~group.rows
    return group
  }

  /// Rows with the same mark.
  struct Group: BitwiseCopyable {
    /// The value that the rows share, such as their key index.
    let mark: UInt32
    /// The initial number of rows. `next()` does not change it.
    fileprivate(set) var count = 0
    /// A bit for each batch row of the group that `next()` has not yet returned.
    fileprivate var rows: UInt64 = 0

    fileprivate init(mark: UInt32) { self.mark = mark }

    @inline(__always)
    mutating func next() -> Int? {
      guard rows != 0 else { return nil }
      defer { rows &= rows &- 1 }
      return rows.trailingZeroBitCount
    }
  }
}
