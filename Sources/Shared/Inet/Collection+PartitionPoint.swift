// SPDX-License-Identifier: Apache-2.0

extension RandomAccessCollection where Index == Int {
  /// Returns the index after the prefix whose elements satisfy `isBefore`, by binary search.
  @inlinable public func partitionPoint(where isBefore: (Element) -> Bool) -> Int {
    var (low, high): (Int, Int) = (startIndex, endIndex)
    while low < high {
      let middle: Int = (low + high) / 2
      if isBefore(self[middle]) { low = middle + 1 } else { high = middle }
    }
    return low
  }
}
