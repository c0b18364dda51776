// SPDX-License-Identifier: Apache-2.0

extension Array {
  /// Returns the length of the prefix whose elements satisfy `isBefore`, by binary search.
  package func partitionPoint(where isBefore: (Element) -> Bool) -> Int {
    var (low, high): (Int, Int) = (0, count)
    while low < high {
      let middle: Int = (low + high) / 2
      if isBefore(self[middle]) { low = middle + 1 } else { high = middle }
    }
    return low
  }
}
