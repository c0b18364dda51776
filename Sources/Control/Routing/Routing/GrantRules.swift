// SPDX-License-Identifier: Apache-2.0

public import Forwarding
public import Inet

/// What one limited host may exchange with this host's ports.
public struct GrantRules: Equatable, Sendable {
  public struct Network: Equatable, Sendable {
    let subnet: IPv4Prefix
    /// The limited host's addresses in the subnet.
    let block: IPv4Prefix
    /// The local containers in the subnet.
    let ports: Set<PortIndex>

    public init(subnet: IPv4Prefix, block: IPv4Prefix, ports: Set<PortIndex>) {
      (self.subnet, self.block, self.ports) = (subnet, block, ports)
    }
  }

  /// Ports of a local container to which the limited host may pass visitors from outside.
  public struct PublishedPorts: Equatable, Sendable {
    public let address: IPv4Address
    /// The IP protocol number.
    public let transport: UInt8
    public let ports: ClosedRange<UInt16>

    public init(address: IPv4Address, transport: UInt8, ports: ClosedRange<UInt16>) {
      (self.address, self.transport, self.ports) = (address, transport, ports)
    }
  }

  public let peer: PeerName
  /// The first 24 bits of the host's MAC addresses.
  let macPrefix: UInt32
  /// Further MAC addresses that the host has claimed, and that no other host is known to use.
  public var macs: Set<MACAddress> = []
  public var networks: [Network] = []
  public var published: [PublishedPorts] = []
  /// The addresses of the imports that this host serves in those networks.
  public var imports: [IPv4Address] = []
  /// The subnets of containers, besides `IsolationRules.subnets`. No visitor has such an address.
  public var clusterSubnets: [IPv4Prefix] = []

  public init(peer: PeerName, macPrefix: UInt32) { (self.peer, self.macPrefix) = (peer, macPrefix) }
}

extension CompiledIsolationRules {
  /// Adds a grant's lists, and returns its record in the layout of `GrantTable`.
  func record(of grant: GrantRules, isolatedSubnets: [IPv4Prefix]) -> [BitPattern] {
    let networks: [BitPattern] = grant.networks.flatMap { network -> [BitPattern] in
      let numbers: [Int] = network.ports.map { Int($0.number) }
      var words = [UInt64](repeating: 0, count: (numbers.max() ?? 0) / 64 + 1)
      for number in numbers { words[number / 64] |= 1 << UInt64(number % 64) }
      let ports: BitPatternRange = list(words.map { BitPattern(value: $0, mask: 0) })
      return [
        Self.pattern(network.block), Self.pattern(network.subnet),
        BitPattern(value: ports.bits, mask: 0),
      ]
    }
    let published: [BitPattern] = grant.published.map { one in
      let key: UInt64 = UInt64(one.address.bits) << 8 | UInt64(one.transport)
      return BitPattern(
        value: key, mask: UInt64(one.ports.lowerBound) << 16 | UInt64(one.ports.upperBound))
    }
    let imports: [BitPattern] = grant.imports.map { Self.pattern(IPv4Prefix($0, clamping: 32)) }
    var subnets: [IPv4Prefix] = isolatedSubnets
    for subnet in grant.clusterSubnets + grant.networks.map(\.subnet)
    where !subnets.contains(where: { $0.covers(subnet) }) {
      subnets.append(subnet)
    }
    let macs: [BitPattern] = grant.macs.map(\.bits).sorted().map { BitPattern(value: $0, mask: 0) }
    return [
      BitPattern(value: grant.peer.bits, mask: UInt64(grant.macPrefix)),
      BitPattern(value: list(networks).bits, mask: list(published).bits),
      BitPattern(value: list(imports).bits, mask: list(subnets.map(Self.pattern)).bits),
      BitPattern(value: list(macs).bits, mask: 0),
    ]
  }
}
