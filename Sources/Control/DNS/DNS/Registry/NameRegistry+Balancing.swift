// SPDX-License-Identifier: Apache-2.0

public import Inet

// Extensions that Weave Net lacks: load balancing and visibility of a name's addresses.
extension NameRegistry {
  /// Sets a name's load-balancing policy cluster-wide; nil restores the default.
  public mutating func setBalancing(
    _ value: BalancingPolicy?, of hostname: String, wallClock: Int64
  ) throws(NameRegistryError) {
    try setRule(value?.number, of: hostname, at: nil, wallClock)
  }

  /// Sets an address's relative weight under the `weighted` policy; nil restores the default of 1.
  public mutating func setWeight(
    _ weight: UInt16?, of hostname: String, at address: IPv4Address, wallClock: Int64
  ) throws(NameRegistryError) {
    try setRule(weight, of: hostname, at: address, wallClock)
  }

  /// A rule name prefix that marks the rule's addresses as visible to all networks.
  ///
  /// `GossipedDNSRecord` has no field for this. Hostnames contain no spaces, so older peers relay
  /// such a rule without applying it.
  static let allNetworksPrefix: String = "all "

  /// Sets whether a short name resolves to `address` from all networks or only from its own.
  public mutating func setCommon(
    _ isCommon: Bool, _ hostname: String, at address: IPv4Address, wallClock: Int64
  ) throws(NameRegistryError) {
    let hostname = try fullName(hostname).lowerCasedName
    try balancing.set(
      isCommon ? 1 : nil, of: Self.allNetworksPrefix + hostname, at: address, since: wallClock)
    changedNames.insert(hostname)
    refreshTable()
  }

  private mutating func setRule(
    _ value: UInt16?, of hostname: String, at address: IPv4Address?, _ wallClock: Int64
  ) throws(NameRegistryError) {
    let hostname = try fullName(hostname).lowerCasedName
    try balancing.set(value, of: hostname, at: address, since: wallClock)
    changedNames.insert(hostname)
    refreshTable()
  }
}
