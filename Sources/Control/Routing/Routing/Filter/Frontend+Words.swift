// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet

extension Frontend {
  /// The protocol, encoded as in `ConnectionKey.transport`.
  var transport: UInt8 {
    let number: UInt8 = isUDP ? 17 : 6
    return ipv6 == nil ? number : IPv6ConntrackProtocol.of(number)
  }

  /// Replaces external IPv6 addresses with their 32-bit conntrack aliases. Returns nil if `shorten`
  /// fails for any.
  func shortened(by shorten: (IPv6Address) -> IPv4Address?) -> Frontend? {
    guard let ipv6, !ipv6.isEmpty else { return self }
    let known: [IPv4Address: IPv4Address] = ipv6.compactMapValues(shorten)
    guard known.count == ipv6.count else { return nil }
    func short(_ one: SocketAddress) -> SocketAddress {
      SocketAddress(known[one.address] ?? one.address, port: one.port)
    }
    var copy = Frontend(
      short(address), isUDP: isUDP, choice: choice,
      replicas: replicas.map { Replica(short($0.address), mac: $0.mac, weight: $0.weight) },
      answersARP: answersARP, affinitySeconds: affinitySeconds, clients: clients)
    copy.ipv6 = [:]
    return copy
  }

  /// The frontend in the layout of `FilterTables`, independent of replica order. For hashing
  /// algorithms the caller fills in `tableWord`.
  var compiled: (words: [UInt64], table: MaglevTable?) {
    let all = replicas.sorted { $0.key < $1.key }.prefix(Self.replicaCountMax)
    let unit = max(all.reduce(0) { Self.divisor($0, Int($1.weight)) }, 1)
    var (words, total): ([UInt64], Int) = ([0, 0, 0], 0)
    for one in all {
      words.append(pair(total, Int(one.address.address.bits)))
      words.append(one.mac.bits << 16 | UInt64(one.address.port))
      total += Int(one.weight) / unit
    }
    // A coprime golden-ratio stride visits each slot once per round and interleaves heavy replicas.
    var stride = max(total * 382 / 1000, 1)
    while total > 0, Self.divisor(total, stride) != 1 { stride += 1 }
    let way: FilterTables.Algorithm =
      switch total > 1 ? choice : .roundRobin {
      case .roundRobin: .roundRobin
      case .random: .random
      case .connectionHash: .connectionHash
      case .clientHash: .clientHash
      }
    let flag: Int = clients.isEmpty && address.port != 0 ? 0 : FilterTables.restrictedFlag
    words[0] = pair(flag | affinitySeconds << 8 | Int(way.rawValue), all.count)
    words[1] = pair(stride, total)
    let hashes: Bool = way == .connectionHash || way == .clientHash
    guard hashes || flag != 0 else { return (words, nil) }
    return (words + [0] + (flag == 0 ? [] : restrictionWords), hashes ? MaglevTable(all) : nil)
  }

  /// The index of the word that locates the Maglev table.
  var tableWord: Int { 3 + min(replicas.count, Self.replicaCountMax) * 2 }

  /// The list of allowed clients and, at port 0, that of the ports.
  private var restrictionWords: [UInt64] {
    let allowed: [ClosedRange<Int>] = clients.map { Int($0.network.bits)...Int($0.broadcast.bits) }
    let ports: [ClosedRange<Int>] = portRanges.map { Int($0.lowerBound)...Int($0.upperBound) }
    return Self.list(of: clients.isEmpty ? [0...Int(UInt32.max)] : allowed)
      + (address.port == 0 ? Self.list(of: ports) : [])
  }

  /// Encodes disjoint or nested ranges as sorted starts. The last of equal starts wins.
  private static func list(of ranges: [ClosedRange<Int>]) -> [UInt64] {
    var (starts, end): ([UInt64], Int) = ([0], 0)
    for one in ranges.sorted(by: { ($0.lowerBound, $1.count) < ($1.lowerBound, $0.count) })
    where one.lowerBound >= end {
      end = one.upperBound + 1
      starts.append(pair(one.lowerBound, 1))
      if end <= UInt32.max { starts.append(pair(end, 0)) }
    }
    return [UInt64(starts.count)] + starts
  }

  /// Returns the greatest common divisor.
  private static func divisor(_ one: Int, _ other: Int) -> Int {
    other == 0 ? one : divisor(other, one % other)
  }
}

extension Frontend.Replica {
  fileprivate var key: UInt64 { FilterTables.key(of: address, transport: 0) }
}
