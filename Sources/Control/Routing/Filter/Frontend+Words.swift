// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet

extension Frontend {
  /// Its protocol's number in IPv4.
  var transport: UInt8 { isUDP ? 17 : 6 }

  /// As `FilterTables` reads it; the order of `replicas` does not matter.
  var words: [UInt64] {
    let all = replicas.sorted { $0.key < $1.key }.prefix(Self.replicaCountMax)
    let unit = max(all.reduce(0) { Self.divisor($0, Int($1.weight)) }, 1)
    var (words, total): ([UInt64], Int) = ([0, 0, 0], 0)
    for one in all {
      words.append(pair(total, Int(one.address.address.bits)))
      words.append(one.mac.bits << 16 | UInt64(one.address.port))
      total += Int(one.weight) / unit
    }
    // Steps of the golden section come to each point once a round, and spread a heavy one's turns.
    var stride = max(total * 382 / 1000, 1)
    while total > 0, Self.divisor(total, stride) != 1 { stride += 1 }
    let way: FilterTables.Choice =
      switch total > 1 ? choice : .roundRobin {
      case .roundRobin: .roundRobin
      case .random: .random
      case .connectionHash: .connectionHash
      case .clientHash: .clientHash
      }
    (words[0], words[1]) = (pair(Int(way.rawValue), all.count), pair(stride, total))
    return way == .roundRobin || way == .random ? words : words + Self.maglev(Array(all))
  }

  /// The greatest one that both have.
  private static func divisor(_ one: Int, _ other: Int) -> Int {
    other == 0 ? one : divisor(other, one % other)
  }

  /// Replicas take entries in turns that go by weight, each in an order of its own (Maglev, 3.4).
  private static func maglev(_ replicas: [Replica]) -> [UInt64] {
    let length = FilterTables.maglevLength
    let heaviest = Int(replicas.map(\.weight).max() ?? 1)
    // Without the port, so that a client has one replica for all ports of a service.
    let keys = replicas.map { UInt64($0.address.address.bits) }
    let skips = keys.map { FilterTables.home(of: ~$0) % (length - 1) + 1 }
    var entries = keys.map { FilterTables.home(of: $0) % length }
    var credits = [Int](repeating: 0, count: replicas.count)
    var isTaken = [Bool](repeating: false, count: length)
    var (words, left) = ([UInt64](repeating: 0, count: (length + 3) / 4), length)
    while left > 0 {
      for index in replicas.indices where left > 0 {
        credits[index] += Int(replicas[index].weight)
        guard credits[index] >= heaviest else { continue }
        credits[index] -= heaviest
        var entry = entries[index]
        while isTaken[entry] { entry = (entry + skips[index]) % length }
        (isTaken[entry], entries[index], left) = (true, entry, left - 1)
        words[entry / 4] |= UInt64(index) << UInt64(entry % 4 * 16)
      }
    }
    return words
  }
}

extension Frontend.Replica {
  fileprivate var key: UInt64 { FilterTables.key(of: address, transport: 0) }
}
