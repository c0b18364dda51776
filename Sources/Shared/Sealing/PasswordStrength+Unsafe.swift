// SPDX-License-Identifier: Apache-2.0

/// Why this is sound: `withBytes` provides `count` bytes, and only those are read.
extension Password {
  /// An upper estimate of the entropy, from the length and the character classes. Repeated and
  /// consecutive characters do not count. Dictionary words are not recognised.
  public var estimatedBits: Int {
    var (distinct, length, previous): (Set<Int>, Int, Int) = ([], 0, -2)
    for index in 0..<secret.count {
      let byte: Int = unsafe secret.withBytes { unsafe Int($0[index]) }
      if abs(byte - previous) > 1 { length += 1 }
      distinct.insert(byte)
      previous = byte
    }
    let classes: [ClosedRange<Int>] = [48...57, 65...90, 97...122]
    let used = Set(distinct.map { byte in classes.firstIndex { $0 ~= byte } })
    return min(length, 3 * distinct.count) * [0, 3, 5, 6, 6][used.count]
  }
}
