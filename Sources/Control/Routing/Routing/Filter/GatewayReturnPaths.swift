// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
public import Inet

/// The state for sending replies back through the gateway host that forwarded a connection. This
/// avoids source NAT, so policies see the real client.
public struct GatewayReturnPaths: Equatable, Sendable {
  /// For each local container, the client prefix that it routes through its port. Other clients
  /// appear as the gateway.
  public var servers: [IPv4Address: IPv4Prefix] = [:]
  /// For each local container with other interfaces, its overlay subnet and their addresses. A
  /// client with such an address appears as the gateway, or the kernel would drop its packets.
  public var ownAddresses: [IPv4Address: OwnAddresses] = [:]
  /// The overlay addresses of each host, keyed by the MAC address of its weft0.
  public var gateways: [MACAddress: [IPv4Address]] = [:]

  public struct OwnAddresses: Equatable, Sendable {
    let subnet: IPv4Prefix
    let all: [IPv4Address]

    public init(_ all: [IPv4Address], beside subnet: IPv4Prefix) {
      (self.all, self.subnet) = (all, subnet)
    }
  }

  public init() {}

  private func word(for prefix: IPv4Prefix) -> UInt64 {
    pair(Int(prefix.network.bits), Int(~(prefix.network.bits ^ prefix.broadcast.bits)))
  }

  /// The keyed records in the layout of `FilterTables`.
  var compiled: [(key: UInt64, words: [UInt64])] {
    guard !servers.isEmpty else { return [] }
    return servers.map { address, clients in
      let own: OwnAddresses = ownAddresses[address] ?? OwnAddresses([], beside: clients)
      let words: [UInt64] = [word(for: clients), word(for: own.subnet), UInt64(own.all.count)]
      return (FilterTables.key(ofServer: address), words + own.all.map { UInt64($0.bits) })
    }
      + gateways.map { mac, addresses in
        let words: [UInt64] = [UInt64(addresses.count)] + addresses.map { UInt64($0.bits) }
        return (FilterTables.key(ofGateway: mac), words)
      }
  }
}
