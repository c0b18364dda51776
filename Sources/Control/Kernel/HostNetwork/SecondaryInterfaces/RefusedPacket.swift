// SPDX-License-Identifier: Apache-2.0

package import Inet
internal import Nftables

/// The first packet of a connection that a policy has refused on a secondary interface.
///
/// The tables note such packets in bounded dynamic sets. That needs no reader and no further
/// kernel module, and keeps the refusals that precede a recording of flows.
package struct RefusedPacket: Hashable, Sendable {
  /// How long a set keeps an element after its last packet.
  package static let keptSeconds: Int = 120

  package let source: UnderlayAddress
  package let destination: UnderlayAddress
  /// The IP protocol number.
  package let transport: UInt8
  /// Both are 0 for a protocol without ports.
  package let ports: Ports

  package struct Ports: Hashable, Sendable {
    package let source: UInt16
    package let destination: UInt16

    package init(source: UInt16 = 0, destination: UInt16 = 0) {
      (self.source, self.destination) = (source, destination)
    }
  }

  package init(
    from source: UnderlayAddress, to destination: UnderlayAddress, transport: UInt8, ports: Ports
  ) {
    (self.source, self.destination) = (source, destination)
    (self.transport, self.ports) = (transport, ports)
  }
}

/// One of the sets of `RefusedPacket`s in a table.
struct RefusalSet {
  static let all: [RefusalSet] = [NFTFamily.ip, .ip6].flatMap { version in
    [true, false].map { RefusalSet(version: version, hasPorts: $0) }
  }

  /// When a set is full, further connections are still dropped, but not recorded.
  private static let capacity: Int = 1024

  let version: NFTFamily
  let hasPorts: Bool

  var name: String { "refused_\(hasPorts ? "ports" : "other")_\(version.name)" }

  var key: [NFTField] {
    [.source, .destination, .transport] + (hasPorts ? [.sourcePort, .destinationPort] : [])
  }

  var declaration: NFTSet {
    NFTSet(name, key: key, kind: .dynamic, ipVersion: version, capacity: Self.capacity)
  }

  /// The rules that fill the set. Only a SYN shows which end of a TCP connection is the client.
  var rules: [NFTRule] {
    let matches: [NFTRule] =
      hasPorts
      ? [
        NFTRule(.match(.transport, .tcp), .match(.tcpHandshakeFlags, .number(0x02))),
        NFTRule(.matchAny(.transport, [.udp, .sctp])),
      ] : [NFTRule(.matchAny(.transport, [.tcp, .udp, .sctp], negated: true))]
    return matches.map {
      NFTRule(.ipVersion(version)).then(all: $0)
        .then(.updateTuple(set: name, key, seconds: RefusedPacket.keptSeconds))
    }
  }

  /// Parses an element's key, in which each field is padded to four bytes.
  func packet(_ key: [UInt8]) -> RefusedPacket? {
    let length: Int = version == .ip ? 4 : 16
    guard key.count == 2 * length + (hasPorts ? 12 : 4),
      let source = UnderlayAddress(bytes: key[..<length]),
      let destination = UnderlayAddress(bytes: key[length..<2 * length])
    else { return nil }
    func port(at offset: Int) -> UInt16 {
      hasPorts ? UInt16(key[2 * length + offset]) << 8 | UInt16(key[2 * length + offset + 1]) : 0
    }
    return RefusedPacket(
      from: source, to: destination, transport: key[2 * length],
      ports: .init(source: port(at: 4), destination: port(at: 8)))
  }
}

extension NetlinkSocket {
  /// Returns the refused packets of a table, each with the time since its last repetition.
  mutating func refusals(in table: NFTTable) throws(HostNetworkError) -> [RefusedPacket: Duration] {
    var found: [RefusedPacket: Duration] = [:]
    for set in RefusalSet.all {
      for (key, remaining) in try elements(of: set.name, in: table) {
        guard let packet = set.packet(key) else { continue }
        found[packet] = max(.zero, .seconds(RefusedPacket.keptSeconds) - remaining)
      }
    }
    return found
  }

  /// Returns the keys of a dynamic set, each with the time until it expires.
  mutating func elements(
    of set: String, in table: NFTTable
  ) throws(HostNetworkError) -> [(key: [UInt8], remaining: Duration)] {
    // NFTA_SET_ELEM_LIST_ELEMENTS holds elements with NFTA_SET_ELEM_KEY and …_EXPIRATION.
    let lists: [[NetlinkAttribute]] = try dump(
      NftablesQuery(kind: .elements, table: table, parent: set)
    ) { $0[type: 3]?.children }
    return lists.joined().map(\.children).compactMap { element in
      guard let key = element[type: 1]?.children[type: 1] else { return nil }
      return (Array(key.payload), .milliseconds(element[type: 5]?.bigEndian ?? 0))
    }
  }
}
