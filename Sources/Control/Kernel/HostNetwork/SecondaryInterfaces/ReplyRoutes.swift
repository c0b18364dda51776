// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Nftables

/// Makes a container reply through Weft's interface to the clients that a host has forwarded there,
/// whatever its own routes say (docs/internals/decisions/055-replies-by-connection-mark.md).
///
/// Such connections begin with `FilterTables.returnCodepoint`. nftables marks them, and the mark
/// selects a routing table whose only route is through the interface.
package struct ReplyRoutes: Equatable, Sendable {
  /// The interfaces that have a routing table for replies.
  package var interfaces: [InterfaceIndex]
  /// The container's addresses with their subnets, the longest prefix first.
  var addresses: [UnderlayPrefix] = []
  /// For each address family, the source address towards a client outside of those subnets.
  var defaultSources: [UnderlayAddress] = []
  /// The next hops of the families without a default route, in which UDP falls back to our table.
  var fallbackNextHops: [UnderlayAddress] = []

  package init(interfaces: [InterfaceIndex]) { self.interfaces = interfaces }

  /// The mark of an interface's connections, and the ID of its routing table.
  static func mark(of interface: InterfaceIndex) -> UInt32 {
    0x7765_0000 | UInt32(bitPattern: interface.rawValue) & 0xffff
  }

  static func isMark(_ value: UInt32) -> Bool { value >> 16 == 0x7765 }

  var chains: [NFTChain] {
    let marks: [NFTValue] = interfaces.map { .number(Self.mark(of: $0)) }
    let datagram = NFTRule(.matchAny(.connectionMark, marks), .match(.transport, .udp))
    let restoring: [NFTRule] = interfaces.map(Self.mark).map {
      NFTRule(.match(.connectionMark, .number($0)), .setMark($0), .accept)
    }
    let unroutable: [NFTRule] = fallbackNextHops.map {
      NFTRule(.ipVersion($0.ipVersion), .match(.nextHop, .anyAddress($0)), .drop)
    }
    // A flow that began before its server would stay in conntrack without the translation.
    let opening: NFTRule = NFTRule(.state([.new])).then(all: datagram)
    let unserved: [NFTRule] = [
      opening.then(.matchAny(.socketWildcard, [.number(0), .number(1)]), .accept),
      opening.then(.reject),
    ]
    // The container's own destination NAT, at -100, takes precedence.
    return [
      NFTChain("forwarded_in", .filter(.prerouting, priority: -150), rules: restoring + marking),
      NFTChain("forwarded_out", .route(priority: -150), rules: restoring + unroutable),
      NFTChain("forwarded_udp", .nat(.prerouting, priority: -90), rules: translations(datagram)),
      NFTChain("forwarded_closed", .filter(.input, priority: 10), rules: unserved),
    ]
  }

  private var marking: [NFTRule] {
    interfaces.flatMap { interface in
      [NFTFamily.ip, .ip6].map {
        NFTRule(
          .match(.inputIndex, .index(interface)), .ipVersion($0),
          .match(.dscp, .number(UInt32(FilterTables.returnCodepoint))),
          .match(.direction, .original), .setConnectionMark(Self.mark(of: interface)),
          .setMark(Self.mark(of: interface)))
      }
    }
  }

  /// An unbound UDP socket replies from the source address of its route to the client. Requests are
  /// translated to that address, so that conntrack recognises the replies.
  private func translations(_ datagram: NFTRule) -> [NFTRule] {
    let unbound: NFTRule = datagram.then(.match(.socketWildcard, .number(1)))
    let near: [NFTRule] = addresses.map {
      unbound.then(
        .ipVersion($0.address.ipVersion), .match(.source, $0.value),
        .dnat(.value(.anyAddress($0.address)))
      )
    }
    return [datagram.then(.match(.reversePath, not: .number(0)), .accept)] + near
      + defaultSources.map {
        unbound.then(.ipVersion($0.ipVersion), .dnat(.value(.anyAddress($0))))
      }
  }
}

extension UnderlayPrefix {
  fileprivate var value: NFTValue {
    ipv4.map(NFTValue.prefix)
      ?? .prefix6(IPv6Prefix(address.mapped, clamping: length))
  }
}
