// SPDX-License-Identifier: Apache-2.0

internal import Inet

/// A list of rules as `FilterTables` reads it.
struct Classifier {
  private(set) var words: [UInt64]
  /// Words of a set, which has a bit for each rule.
  private let setLength: Int
  private var sets: [[UInt64]: Int] = [:]

  /// Compiles rules; `decision` is 0 for one that admits, and else its number.
  init(_ rules: [FilterRule], decision: (FilterRule) -> UInt64) {
    let addresses = Self.edges(
      rules.map { $0.peers?.map { Int($0.lowerBound.bits)...Int($0.upperBound.bits) } })
    let ports = Self.edges(rules.map { $0.ports?.map(\.numbers) })
    let other = rules.first { $0.peers == nil && $0.ports == nil }.map(decision) ?? 0
    setLength = (rules.count + 63) / 64
    words = [pair(addresses.count, ports.count), pair(setLength, Int(other))]
    words += repeatElement(0, count: addresses.count + ports.count)
    words += rules.map(decision)
    write(addresses, from: 2)
    write(ports, from: 2 + addresses.count)
  }

  /// Where ranges of rules begin (+1) and end (−1).
  private typealias Edge = (key: Int, value: [(rule: Int, change: Int)])

  /// In order, from 0 on; a rule without a list matches everywhere.
  private static func edges(_ lists: [[ClosedRange<Int>]?]) -> [Edge] {
    let last = Int(UInt32.max)
    var edges: [Int: [(rule: Int, change: Int)]] = [0: []]
    for (rule, list) in lists.enumerated() {
      for range in list ?? [0...last] {
        edges[range.lowerBound, default: []].append((rule, 1))
        if range.upperBound < last { edges[range.upperBound + 1, default: []].append((rule, -1)) }
      }
    }
    return edges.sorted { $0.key < $1.key }
  }

  private mutating func write(_ edges: [Edge], from start: Int) {
    var set = [UInt64](repeating: 0, count: setLength)
    // Ranges of one rule may overlap.
    var depths = [Int](repeating: 0, count: setLength * 64)
    for (index, edge) in edges.enumerated() {
      for (rule, change) in edge.value {
        depths[rule] += change
        let bit: UInt64 = 1 << UInt64(rule % 64)
        set[rule / 64] = depths[rule] > 0 ? set[rule / 64] | bit : set[rule / 64] & ~bit
      }
      let place = sets[set] ?? words.count
      if place == words.count {
        sets[set] = place
        words += set
      }
      words[start + index] = pair(edge.key, place)
    }
  }
}

/// Two numbers of 32 bits in a word.
func pair(_ upper: Int, _ lower: Int) -> UInt64 { UInt64(upper) << 32 | UInt64(lower) }

extension FilterRule.Ports {
  /// Each with the protocol above it.
  fileprivate var numbers: ClosedRange<Int> {
    let base = Int(transport) << 16
    return (base + Int(range.lowerBound))...(base + Int(range.upperBound))
  }
}
