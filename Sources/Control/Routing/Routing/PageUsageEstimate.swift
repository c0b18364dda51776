// SPDX-License-Identifier: Apache-2.0

internal import Tables

/// Predicts the pages that a paged table update needs, so that it can be rejected in advance.
///
/// An update copies a leaf and a directory, and a half-full table doubles first. The estimate may
/// be too high but never too low.
struct PageUsageEstimate {
  /// The key count at which the table doubles.
  private var keyCountBeforeGrowth = PagedTableHeader.slotsPerLeaf / 2

  /// The pages needed to update or remove a key.
  static let change = 2

  /// Returns the pages needed to insert into a table of `count` keys.
  func adding(to count: Int) -> Int {
    guard count >= keyCountBeforeGrowth else { return PageUsageEstimate.change }
    let leaves = 2 * keyCountBeforeGrowth / (PagedTableHeader.slotsPerLeaf / 2)
    return PageUsageEstimate.change + leaves + leaves / PagedTableHeader.leavesPerDirectory + 2
  }

  /// Records the table's current key count.
  mutating func track(count: Int) {
    while count > keyCountBeforeGrowth { keyCountBeforeGrowth *= 2 }
  }
}
