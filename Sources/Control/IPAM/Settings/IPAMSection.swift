// SPDX-License-Identifier: Apache-2.0

import APICore
package import Inet
import TOML

package final class IPAMSchema: SectionSchema {
  package let header = SectionHeader(
    "ipam", feature: "mesh",
    help: "Automatic allocation of container addresses. Needs `[mesh]`.")

  package enum AddressRange: Hashable, Sendable {
    /// An empty string, which disables allocation on this host.
    case nothing
    case network(IPv4Prefix)
  }

  package enum IPv6PrefixSetting: Hashable, Sendable {
    case automatic
    case prefix(ContainerIPv6Prefix)
  }

  /// Weave Net's default, 10.32.0.0/12.
  static let defaultRange = IPv4Prefix(IPv4Address(bits: 0x0A20_0000), clamping: 12)

  package let range: Setting<AddressRange?> = Setting(
    "range",
    .text("an IPv4 network of at least 4 addresses like \"10.32.0.0/12\", or \"\"") { text in
      text.isEmpty ? .good(.nothing) : parseSubnet(text).map { .network($0) }
    }, unset: "\(IPAMSchema.defaultRange), unless a route of this host overlaps it",
    help: """
      The range of container addresses, the same on all hosts; "" disables allocation on this \
      host. Hosts divide the range, and each allocates from its own part. Neither `weft reload` \
      nor a restart of one host changes a cluster's range: \
      [all hosts stop and change it together](../how-to/range.md).
      """)

  package let defaultSubnet: Setting<IPv4Prefix?> = Setting(
    "default_subnet",
    .text("an IPv4 network within the range like \"10.32.0.0/16\"", parse: parseSubnet),
    unset: "the whole range",
    help: """
      The subnet of containers that do not request one. Containers in other subnets cannot reach \
      this subnet.
      """)

  package let excluded: Setting<[IPv4Prefix]> = Setting(
    "exclude",
    .list("a list of IPv4 networks like [\"10.43.0.0/16\"]") { text in
      guard let prefix = IPv4Prefix(text), prefix == prefix.subnet else {
        return .bad("is not an IPv4 network with its prefix length")
      }
      return .good(prefix)
    }, default: [],
    help: """
      Parts of the range that have another use, such as the Service range of Kubernetes. This host \
      gives such an address only to a container that asks for exactly that address.
      """)

  package let hostCount: Setting<Int?> = Setting(
    "host_count", .integer(1...4096, unit: "hosts"), unset: "the number of `mesh.peers` plus one",
    help: """
      The initial number of hosts. A majority must agree on the first division of the range; \
      afterwards the key is ignored.
      """)

  package let seed: Setting<[PeerName]> = Setting(
    "seed",
    .list("a list of peers' names like [\"02:00:00:00:00:0a\"]") { text in
      guard let name = PeerName(text), name != .unknown else { return .bad("is not a peer's name") }
      return .good(name)
    }, default: [],
    help: """
      The peers among which the range is first divided, without a consensus round. The list must \
      be the same on all hosts.
      """)

  package let isObserver: Setting<Bool> = Setting(
    "observer", .flag, default: false,
    help: "Leaves the first division of the range to other hosts, for a host that joins later.")

  package let takeoverHours: Setting<Int?> = Setting(
    "takeover_hours", .integer(1...8760, unit: "hours"), unset: "never; use `weft rmpeer`",
    reload: .always,
    help: """
      The time after which a majority of hosts takes over the addresses of an unreachable host. A \
      host that is cut off for this long stops allocating.
      """)

  package let ipv6: Setting<IPv6PrefixSetting?> = Setting(
    "ipv6_prefix",
    .text("\"auto\", or a network of 96 bits or fewer like \"fd00:1::/64\"") { text in
      if text == "auto" { return .good(.automatic) }
      return ContainerIPv6Prefix(text).map { .good(.prefix($0)) } ?? .bad("is not such a network")
    }, unset: "no IPv6", ignoresFeature: true,
    help: """
      Also gives each container an IPv6 address: the first 96 bits of this prefix, followed by its \
      IPv4 address. Must be the same on all hosts. "auto" derives a unique local prefix from \
      `range`.
      """)
}

extension ConfigurationSection<IPAMSchema> {
  /// The configured range, or the default range if `range` is absent or empty.
  package var network: IPv4Prefix {
    if case .network(let network) = self.range { network } else { IPAMSchema.defaultRange }
  }

  /// The prefix of containers' IPv6 addresses; nil if IPv6 is off.
  package var ipv6Prefix: ContainerIPv6Prefix? {
    switch self.ipv6 {
    case nil: nil
    case .prefix(let prefix)?: prefix
    case .automatic?: ContainerIPv6Prefix(derivedFrom: network)
    }
  }

  /// Returns Weave Net's error message if one of the host's routes overlaps the range.
  package func overlap(with routes: [IPv4Prefix]) -> String? {
    let range: IPv4Prefix = network
    return routes.first { $0.contains(range.network) || range.contains($0.network) }.map { route in
      "Network \(range) overlaps with existing route \(route) on host."
    }
  }

  /// The default subnet, if it is not within the range.
  var strayDefaultSubnet: IPv4Prefix? {
    guard isValid(\.range), let subnet = self.defaultSubnet else { return nil }
    return network.covers(subnet) ? nil : subnet
  }

  func check(into issues: inout ConfigurationIssueCollector) {
    guard let subnet: IPv4Prefix = strayDefaultSubnet else { return }
    issues.add(self, \.defaultSubnet, "\(subnet) is not within the range \(network)")
  }
}

private func parseSubnet(_ text: String) -> SettingParseResult<IPv4Prefix> {
  guard let prefix = IPv4Prefix(text) else {
    return .bad("is not an IPv4 network with its prefix length")
  }
  if let problem = AddressArgument.problem(ofSubnet: prefix) { return .bad(problem) }
  let isUsable = prefix.length >= 8 && prefix.network.isUnicast && prefix.broadcast.isUnicast
  return isUsable ? .good(prefix) : .bad("is not a network that hosts have addresses of")
}
