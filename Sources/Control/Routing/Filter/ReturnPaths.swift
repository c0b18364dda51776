// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
public import Inet

/// What it takes to answer a connection through the host that has passed it on.
///
/// That host, the gateway, then needs no source NAT, and the server's rules see the client.
public struct ReturnPaths: Equatable, Sendable {
  /// By the addresses of this host's containers: the clients that each has a route to through its
  /// port; for others it sees the gateway.
  public var servers: [IPv4Address: IPv4Prefix] = [:]
  /// The addresses of hosts on the overlay, by the hardware address of their weft0.
  public var gateways: [MACAddress: [IPv4Address]] = [:]

  /// None.
  public init() {}

  /// As `FilterTables` reads them, by their keys.
  var compiled: [(key: UInt64, words: [UInt64])] {
    guard !servers.isEmpty else { return [] }
    return servers.map { address, clients in
      let mask: UInt32 = ~(clients.network.bits ^ clients.broadcast.bits)
      return (FilterTables.key(ofServer: address), [pair(Int(clients.network.bits), Int(mask))])
    }
      + gateways.map { mac, addresses in
        let words: [UInt64] = [UInt64(addresses.count)] + addresses.map { UInt64($0.bits) }
        return (FilterTables.key(ofGateway: mac), words)
      }
  }
}
