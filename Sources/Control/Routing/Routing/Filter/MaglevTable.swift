// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet

/// A Maglev consistent hashing table (NSDI 2016). It ignores ports, so all ports of a service share
/// one table and map a client to the same replica.
struct MaglevTable: Hashable {
  private let replicaAddresses: [UInt64]
  private let weights: [Int]

  /// `replicas` must be in index order, with at least one non-zero weight.
  init(_ replicas: ArraySlice<Frontend.Replica>) {
    replicaAddresses = replicas.map { UInt64($0.address.address.bits) }
    weights = replicas.map { Int($0.weight) }
  }

  /// Bits per entry: the smallest power of two that can index the replicas.
  var width: Int { [1, 2, 4, 8].first { replicaAddresses.count <= 1 << $0 } ?? 16 }

  /// The length of `words`.
  var wordCount: Int { (FilterTables.maglevLength * width + 63) / 64 }

  /// The packed table, populated by weighted turns over each replica's permutation (section 3.4).
  var words: [UInt64] {
    let (length, width, heaviest) = (FilterTables.maglevLength, width, weights.max() ?? 1)
    let skips: [Int] = replicaAddresses.map { FilterTables.home(of: ~$0) % (length - 1) + 1 }
    var entries: [Int] = replicaAddresses.map { FilterTables.home(of: $0) % length }
    var credits: [Int] = Array(repeating: 0, count: replicaAddresses.count)
    var isTaken: [Bool] = Array(repeating: false, count: length)
    var (words, left) = ([UInt64](repeating: 0, count: wordCount), length)
    while left > 0 {
      for index in replicaAddresses.indices where left > 0 {
        credits[index] += weights[index]
        guard credits[index] >= heaviest else { continue }
        credits[index] -= heaviest
        var entry: Int = entries[index]
        while isTaken[entry] { entry = (entry + skips[index]) % length }
        (isTaken[entry], entries[index], left) = (true, entry, left - 1)
        words[entry * width / 64] |= UInt64(index) << UInt64(entry * width % 64)
      }
    }
    return words
  }
}
