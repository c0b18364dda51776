// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Inet
internal import Nftables

/// Translates the addresses of the table `ip weft` to those of the table `ip6 weft`.
///
/// Both families are to have the same rules, so these are written once. An address becomes the one
/// that it stands for.
struct IPv6RuleTranslator {
  private let prefix: ClusterPrefix
  /// What stands for addresses outside of the prefix.
  private let outside: [IPv4Address: IPv6Address]

  /// For commands that name addresses of these rules.
  init(_ prefix: ClusterPrefix, for rules: [FirewallRules]) {
    self.prefix = prefix
    var outside: [IPv4Address: IPv6Address] = [:]
    for one in rules.flatMap(\.hostFrontends) { outside.merge(one.ipv6 ?? [:]) { $1 } }
    self.outside = outside
  }

  func translate(_ value: NFTValue) -> NFTValue {
    switch value {
    case .localhost, .loopback: .address6(.loopback)
    case .multicast: .prefix6(IPv6Prefix(IPv6Address(high: 0xff << 56, low: 0), clamping: 8))
    case .address(let address): .address6(outside[address] ?? prefix.address(of: address))
    case .prefix(let subnet): .prefix6(prefix.prefix(of: subnet))
    default: value
    }
  }
}

extension FirewallRules {
  /// What the table of a family is to do.
  ///
  /// Imports, and ports at one address of the host, are IPv4's alone; so are replicas that are no
  /// containers, and the name server.
  func share(ofIPv6 isIPv6: Bool) -> FirewallRules {
    var rules: FirewallRules = self
    guard isIPv6 else {
      rules.hostFrontends.removeAll { $0.ipv6 != nil }
      return rules
    }
    guard prefix != nil else { return FirewallRules() }
    func isNear(_ address: IPv4Address) -> Bool {
      exposures.contains { $0.prefix.contains(address) }
    }
    (rules.nameServer, rules.bridgesResolver) = (nil, nil)
    rules.redirections.removeAll { $0.isForOverlay || !$0.targets.allSatisfy(isNear) }
    rules.publications.removeAll { $0.binding.hostAddress != nil }
    rules.hostFrontends.removeAll { $0.isOfKubernetes && $0.ipv6 == nil }
    for (place, one) in rules.hostFrontends.enumerated() where one.ipv6 == nil {
      rules.hostFrontends[place].targets = one.targets.filter { isNear($0.key.address) }
    }
    return rules
  }
}
