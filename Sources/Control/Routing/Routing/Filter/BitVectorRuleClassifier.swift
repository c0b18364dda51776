// SPDX-License-Identifier: Apache-2.0

import Inet

/// A bit-vector packet classifier for a list of rules, in the layout of `FilterTables`.
struct BitVectorRuleClassifier {
  /// A sweep-line event at the start (+1) or end (−1) of a range.
  private struct RangeBoundary<Position> {
    /// The address or port at which the boundary lies.
    let position: Position
    /// The index of the range list that the boundary belongs to.
    let list: Int32
    /// +1 where a range starts, -1 just past its end, 0 for the initial boundary.
    let change: Int32
  }

  /// The compiled classifier.
  private(set) var words: [UInt64] = []
  /// The number of words in a rule bitmap.
  private let setLength: Int
  /// The distinct non-empty rule bitmaps, concatenated.
  private var sets: [UInt64] = []
  /// The offset of each bitmap in `sets`.
  private var bitmapOffsets: [[UInt64]: Int] = [:]

  /// Compiles rules. `decision` returns 0 for an allow rule and the rule ID for a deny rule.
  init(_ rules: [FilterRule], decision: (FilterRule) -> UInt64) {
    setLength = (rules.count + 63) / 64
    let addresses = ranges(of: rules.map(\.peers)) { $0.lowerBound.bits...$0.upperBound.bits }
    let ports = ranges(of: rules.map(\.ports)) { $0.numbers }
    let longer = ranges(of: rules.map { $0.ipv6Peers ?? ($0.peers == nil ? nil : []) }) {
      $0.lowerBound.number...$0.upperBound.number
    }
    let part: Int = 2 + addresses.count + ports.count + rules.count
    let firstSet: Int = part + setLength + 1 + longer.count * 3
    words.reserveCapacity(firstSet + sets.count)
    words += [pair(addresses.count, ports.count), pair(part, setLength)]
    for range in addresses + ports {
      words.append(pair(Int(range.first), range.set.map { firstSet + $0 } ?? 0))
    }
    words += rules.map(decision)
    words += Array(repeating: 0, count: setLength) + [UInt64(longer.count)]
    for (index, rule) in rules.enumerated() where rule.ipv6Peers == nil {
      words[part + index / 64] |= 1 << UInt64(index % 64)
    }
    for range in longer {
      words += [UInt64(range.first >> 64), UInt64(truncatingIfNeeded: range.first)]
      words.append(UInt64(range.set.map { firstSet + $0 } ?? 0))
    }
    words += sets
  }

  /// Partitions a field's value space into intervals, each with the offset of its rule bitmap (nil
  /// if empty). A nil list matches every value.
  private mutating func ranges<Item: Hashable, Position: FixedWidthInteger>(
    of lists: [[Item]?], numbers: (Item) -> ClosedRange<Position>
  ) -> [(first: Position, set: Int?)] {
    // The rules that have each list.
    var owners: [[Int]] = []
    var edges: [RangeBoundary<Position>] = [RangeBoundary(position: 0, list: 0, change: 0)]
    for (list, rules) in Dictionary(grouping: lists.indices, by: { lists[$0] }) {
      let number = Int32(owners.count)
      owners.append(rules)
      for range in list?.map(numbers) ?? [0...Position.max] {
        edges.append(RangeBoundary(position: range.lowerBound, list: number, change: 1))
        guard range.upperBound < Position.max else { continue }
        edges.append(RangeBoundary(position: range.upperBound + 1, list: number, change: -1))
      }
    }
    edges.sort { $0.position < $1.position }
    var set: [UInt64] = Array(repeating: 0, count: setLength)
    // Ranges of one list may overlap.
    var depths: [Int32] = Array(repeating: 0, count: owners.count)
    var ranges: [(first: Position, set: Int?)] = []
    for (index, edge) in edges.enumerated() {
      let (list, wasInside) = (Int(edge.list), depths[Int(edge.list)] > 0)
      depths[list] += edge.change
      if wasInside != (depths[list] > 0) {
        for rule in owners[list] { set[rule / 64] ^= 1 << UInt64(rule % 64) }
      }
      guard index == edges.count - 1 || edges[index + 1].position != edge.position else { continue }
      let place: Int? = set.allSatisfy { $0 == 0 } ? nil : bitmapOffsets[set] ?? sets.count
      if place == sets.count {
        bitmapOffsets[set] = place
        sets += set
      }
      ranges.append((edge.position, place))
    }
    return ranges
  }
}

/// Packs two 32-bit values into one word.
func pair(_ upper: Int, _ lower: Int) -> UInt64 { UInt64(upper) << 32 | UInt64(lower) }

extension FilterRule.Ports {
  /// The range as classifier keys: `protocol << 16 | port`.
  var numbers: ClosedRange<UInt32> {
    let base: UInt32 = UInt32(transport) << 16
    return (base + UInt32(range.lowerBound))...(base + UInt32(range.upperBound))
  }
}
