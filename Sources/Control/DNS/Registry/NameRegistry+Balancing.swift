// SPDX-License-Identifier: Apache-2.0

public import Inet

// What hosts of Weave neither know nor hear: how a name's addresses are chosen, and for whom.
extension NameRegistry {
  /// Chooses how a name is balanced, on all hosts; nil: as usual.
  public mutating func setBalancing(
    _ value: BalancingPolicy?, of hostname: String, wallClock: Int64
  ) throws(NameError) {
    try setRule(value?.number, of: hostname, at: nil, wallClock)
  }

  /// Sets how often an address is chosen compared with the others of a name; nil: as usual, 1.
  ///
  /// It counts where the name's balancing is `weighted`.
  public mutating func setWeight(
    _ weight: UInt16?, of hostname: String, at address: IPv4Address, wallClock: Int64
  ) throws(NameError) {
    try setRule(weight, of: hostname, at: address, wallClock)
  }

  /// Before a name among the rules, it says that the name's addresses there are for all networks.
  ///
  /// Entries have no room for that. No name has a blank, so hosts of earlier versions pass such a
  /// rule on and never apply it.
  static let commonMark: String = "all "

  /// Has all networks hear an address of a container for a short name, or only its own.
  public mutating func setCommon(
    _ isCommon: Bool, _ hostname: String, at address: IPv4Address, wallClock: Int64
  ) throws(NameError) {
    let hostname = try fullName(hostname).lowerCasedName
    try balancing.set(
      isCommon ? 1 : nil, of: Self.commonMark + hostname, at: address, since: wallClock)
    changedNames.insert(hostname)
    refreshTable()
  }

  private mutating func setRule(
    _ value: UInt16?, of hostname: String, at address: IPv4Address?, _ wallClock: Int64
  ) throws(NameError) {
    let hostname = try fullName(hostname).lowerCasedName
    try balancing.set(value, of: hostname, at: address, since: wallClock)
    changedNames.insert(hostname)
    refreshTable()
  }

  /// How a name is balanced.
  public func balancing(of hostname: String) -> BalancingPolicy {
    balancing.rules[hostname.withFinalDot.lowerCasedName]?.balancing ?? .random
  }
}
