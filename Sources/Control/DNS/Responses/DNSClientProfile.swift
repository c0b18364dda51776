// SPDX-License-Identifier: Apache-2.0

public import Inet

/// Who asks for names, as far as that decides about the answers.
///
/// A network is its subnet, and a name belongs to the network of its address.
public struct DNSClientProfile: Hashable, Sendable {
  /// The subnets that it is on.
  public var networks: [IPv4Prefix]
  /// Whether it hears the short names of other networks, too.
  public var seesAllNetworks: Bool
  /// The one of its networks that holds other networks, as a whole range of addresses does.
  public var enclosingNetwork: IPv4Prefix?
  /// Whether other servers are asked for it; if not, it is refused what is not ours.
  public var isForwarded: Bool = true
  /// The other servers that are asked for it; none: those of the host.
  public var servers: [ServerAddress] = []

  /// Describes a client for which the host's servers are asked.
  public init(networks: [IPv4Prefix] = [], seesAllNetworks: Bool = false) {
    self.networks = networks
    self.seesAllNetworks = seesAllNetworks
  }

  /// Whether an address is on one of its networks; with `isStrict` the enclosing one is none.
  func reaches(_ address: UInt32, isStrict: Bool = false) -> Bool {
    for network in networks where network.contains(IPv4Address(bits: address)) {
      if !isStrict || network != enclosingNetwork { return true }
    }
    return false
  }
}

/// All who may ask for names, by the addresses that they ask from.
public struct DNSClientProfiles: Equatable, Sendable {
  /// This host's containers.
  public var containers: [IPv4Address: DNSClientProfile] = [:]
  /// Where the host itself and the containers of other hosts ask from, who hear all networks.
  public var overlay: [IPv4Prefix] = []
  /// Everybody else.
  public var others = DNSClientProfile(seesAllNetworks: true)

  /// Everybody hears everything.
  public init() {}

  /// Who asks from an address.
  public subscript(address: IPv4Address) -> DNSClientProfile {
    if let container = containers[address] { return container }
    for subnet in overlay where subnet.contains(address) {
      return DNSClientProfile(seesAllNetworks: true)
    }
    return others
  }
}
