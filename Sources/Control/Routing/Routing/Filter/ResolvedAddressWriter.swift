// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
public import Inet

/// The addresses that DNS responses have allowed for a port, by the `ports` of the allowing rule.
public typealias ResolvedAddresses = [[FilterRule.Ports]?: Set<UnderlayAddress>]

/// Lays out and fills the `ResolvedAddressTable`s at the end of a filter image.
struct ResolvedAddressWriter {
  /// The table offset of each port, followed by the encoded lists of protocol and port ranges.
  private(set) var head: [UInt64] = []
  /// The word offset of each port's address table in the filter image.
  private var tables: [PortIndex: Int] = [:]
  /// The word offset of each list of protocol and port ranges; the nil key means all.
  private var lists: [[FilterRule.Ports]?: Int] = [:]
  /// The filter image; nil until it is allocated.
  var memory: AtomicWordsMapping?

  /// The size of the tables, which follow `head`. Their pages are committed only when written.
  var tableWordCount: Int { tables.count * ResolvedAddressTable.wordCount }

  init() {}

  init(_ wanted: [PortIndex: ResolvedAddresses], portCount: Int, at start: Int) {
    guard !wanted.isEmpty else { return }
    head = Array(repeating: 0, count: portCount)
    for ports in Set(wanted.values.flatMap(\.keys)) {
      let ranges: [ClosedRange<UInt32>] = ports?.map(\.numbers) ?? [0...UInt32.max]
      lists[ports] = start + head.count
      head += [UInt64(ranges.count)] + ranges.map { pair(Int($0.lowerBound), Int($0.upperBound)) }
    }
    for port in wanted.keys where port.number < portCount {
      let place: Int = start + head.count + tableWordCount
      (tables[port], head[Int(port.number)]) = (place, UInt64(place))
    }
  }

  func insert(_ new: ResolvedAddresses, at port: PortIndex, seed: UInt64) {
    guard let memory, let start = tables[port] else { return }
    let table = ResolvedAddressTable(memory.words, at: start, seed: seed)
    for (ports, addresses) in new {
      guard let list = lists[ports] else { continue }
      for address in addresses { table.insert(address.mapped, services: list) }
    }
  }
}
