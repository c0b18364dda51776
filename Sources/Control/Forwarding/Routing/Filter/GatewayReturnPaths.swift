// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
public import Inet

/// The state for sending replies back through the gateway host that forwarded a connection. This
/// avoids source NAT, so policies see the real client.
public struct GatewayReturnPaths: Equatable, Sendable {
  /// For each local container, the client prefix that it routes through its port. Other clients
  /// appear as the gateway.
  public var servers: [IPv4Address: IPv4Prefix] = [:]
  /// The overlay addresses of each host, keyed by the MAC address of its weft0.
  public var gateways: [MACAddress: [IPv4Address]] = [:]

  public init() {}

  /// The keyed records in the layout of `FilterTables`.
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
