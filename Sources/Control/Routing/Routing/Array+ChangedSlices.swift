// SPDX-License-Identifier: Apache-2.0

extension Array where Element: Equatable {
  /// Returns the parts of `old` and of this array that lie between their common prefix and suffix.
  @inlinable
  public func changedSlices(since old: Self) -> (removed: SubSequence, added: SubSequence) {
    var (start, oldEnd, end): (Int, Int, Int) = (0, old.count, count)
    // Arrays that share storage compare equal in constant time.
    if self == old { start = end }
    while start < Swift.min(oldEnd, end), self[start] == old[start] { start += 1 }
    while start < Swift.min(oldEnd, end), self[end - 1] == old[oldEnd - 1] {
      (oldEnd, end) = (oldEnd - 1, end - 1)
    }
    return (old[start..<oldEnd], self[start..<end])
  }
}
