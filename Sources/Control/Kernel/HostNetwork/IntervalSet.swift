// SPDX-License-Identifier: Apache-2.0

import Inet

/// A set of addresses or ports.
///
/// Unlike `RangeSet`, it can hold the largest value of its type, as `::/0` requires.
package struct IntervalSet: Hashable, Sendable {
  /// The members, in ascending ranges that neither overlap nor touch.
  package private(set) var ranges: [ClosedRange<UInt128>] = []

  package init(_ unsorted: [ClosedRange<UInt128>] = []) {
    for range in unsorted.sorted(by: { $0.lowerBound < $1.lowerBound }) {
      if let last = ranges.last, last.upperBound == .max || range.lowerBound <= last.upperBound + 1
      {
        ranges[ranges.count - 1] = last.lowerBound...max(last.upperBound, range.upperBound)
      } else {
        ranges.append(range)
      }
    }
  }

  package func contains(_ value: UInt128) -> Bool { index(of: value) != nil }

  package mutating func insert(_ values: [UInt128]) {
    if !values.isEmpty { self = IntervalSet(ranges + values.map { $0...$0 }) }
  }

  package mutating func remove(_ values: [UInt128]) {
    for value in values {
      guard let index = index(of: value) else { continue }
      let range: ClosedRange<UInt128> = ranges.remove(at: index)
      if value < range.upperBound { ranges.insert((value + 1)...range.upperBound, at: index) }
      if value > range.lowerBound { ranges.insert(range.lowerBound...(value - 1), at: index) }
    }
  }

  private func index(of value: UInt128) -> Int? {
    let low: Int = ranges.partitionPoint { $0.upperBound < value }
    return low < ranges.count && ranges[low].contains(value) ? low : nil
  }
}
