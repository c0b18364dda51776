// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Inet
internal import Nftables

/// Maps the addresses in table `ip weft` to their counterparts in `ip6 weft`, so that rules are
/// written once for both families.
struct IPv6RuleTranslator {
  private let prefix: ContainerIPv6Prefix
  /// The real addresses of the placeholders for addresses outside the prefix.
  private let outside: [IPv4Address: IPv6Address]

  /// Creates a translator for all addresses in `rules`.
  init(_ prefix: ContainerIPv6Prefix, for rules: [FirewallRules]) {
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
  /// Returns the rules for one address family.
  ///
  /// Imports, ports bound to an IPv4 address, non-container replicas and the DNS server are
  /// IPv4-only.
  func share(ofIPv6 isIPv6: Bool) -> FirewallRules {
    var rules: FirewallRules = self
    guard isIPv6 else {
      rules.hostFrontends.removeAll { $0.ipv6 != nil }
      rules.publications.removeAll { $0.binding.hostIPv6 != nil }
      return rules
    }
    guard prefix != nil else { return FirewallRules() }
    func isNear(_ address: IPv4Address) -> Bool {
      exposures.contains { $0.prefix.contains(address) }
    }
    (rules.nameServer, rules.bridgesResolver) = (nil, nil)
    rules.translatesImports = false
    rules.redirections.removeAll { $0.isForOverlay || !$0.targets.allSatisfy(isNear) }
    // A binding to an IPv6 address takes precedence over one for all addresses.
    rules.publications =
      publications.filter { $0.binding.hostIPv6 != nil }
      + publications.filter { $0.binding.hostIPv6 == nil && $0.binding.hostAddress == nil }
    rules.hostFrontends = hostFrontends.removing { _ in .host }
    rules.hostFrontends.removeAll { ($0.isOfKubernetes || $0.scope != nil) && $0.ipv6 == nil }
    for (place, one) in rules.hostFrontends.enumerated() where !one.isOfKubernetes {
      rules.hostFrontends[place].targets = one.targets.filter { isNear($0.key.address) }
    }
    return rules
  }
}
