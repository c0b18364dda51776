// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import HostNetwork
internal import Inet
internal import Routing

/// Translates the policies and isolation of overlay ports into rules for secondary interfaces.
///
/// A local container's secondary address is treated as its overlay address, so two containers get
/// the same verdict on every path. Any other address stands for itself.
struct ContainerFirewallCompiler {
  /// The addresses of a local container.
  struct Peer {
    let overlay: [IPv4Address]
    let secondary: [UnderlayAddress]
    var hostEnds: [HostEnd] = []
    /// The bridges that the container's `weft.bridges` names.
    var openBridges: Set<String> = []
  }

  private typealias AddressSet = ContainerFirewall.AddressSet
  private typealias Rule = ContainerFirewall.Rule

  /// The addresses that each port may reach because it resolved an allowed DNS name.
  var resolved: [PortIndex: SecondaryEgressState.AddressSets] = [:]
  private let peers: [Peer]
  private let hasOpenBridges: Bool
  private let host: AddressSet
  private let filters: [PortIndex: PortFilter]
  private let isolation: IsolationRules
  private var ruleCache: [RuleGroup: [Rule]] = [:]
  /// The addresses of the local containers outside each list of subnets.
  private var blockedCache: [[IPv4Prefix]: AddressSet] = [:]

  init(
    peers: [Peer], hostAddresses: [UnderlayAddress], filters: [PortIndex: PortFilter],
    isolation: IsolationRules
  ) {
    let host = AddressSet(hostAddresses.filter { !$0.isLoopback })
    // A container that takes the gateway's address must not cut others off from the host.
    self.peers = peers.filter { !$0.overlay.isEmpty && !$0.secondary.isEmpty }.map {
      Peer(
        overlay: $0.overlay, secondary: $0.secondary.filter { !host.contains($0) },
        hostEnds: $0.hostEnds, openBridges: $0.openBridges)
    }
    hasOpenBridges = peers.contains { !$0.openBridges.isEmpty }
    (self.host, self.filters, self.isolation) = (host, filters, isolation)
  }

  /// Returns the rules of the container that has these overlay ports.
  ///
  /// Without `trustsHost`, connections from the host need a rule like any others.
  mutating func firewall(for ports: [PortIndex], trustsHost: Bool) -> ContainerFirewall {
    var firewall = ContainerFirewall()
    let dnsPort = IntervalSet([53...53])
    let fromHost: [Rule] = trustsHost ? [Rule(allows: true, peers: host)] : []
    let dnsToHost = Rule(allows: true, peers: host, ports: [6: dnsPort, 17: dnsPort])
    for port in ports {
      guard let filter = filters[port] else { continue }
      if !filter.ingress.isEmpty { firewall.ingress.append(fromHost + rules(filter.ingress)) }
      guard !filter.egress.isEmpty else { continue }
      // Only queries over the overlay are filtered by name.
      let isFiltered: Bool = filter.externalNames != .all
      let groups: [RuleGroup] = filter.egress.groups.filter {
        !isFiltered || !$0.rules.allSatisfy { $0.name == FilterRule.resolverRule }
      }
      firewall.egress.append(
        (isFiltered ? [] : [dnsToHost]) + resolvedRules(at: port) + rules(RuleList(groups: groups)))
    }
    // A container with one exempt port receives from every subnet on the overlay, too.
    let isolated: [IsolationRules.PermittedSourceAddresses] = ports.compactMap {
      isolation.ports[$0]
    }
    if isolated.count == ports.count {
      firewall.blockedSources = addresses(
        outside: isolated.flatMap(\.addresses).map(\.subnet))
    }
    return firewall
  }

  /// Lifts isolation between a container and its neighbours on each bridge that either has opened.
  func openBridges(of own: Peer, in firewall: inout ContainerFirewall) {
    guard hasOpenBridges, !firewall.blockedSources.isEmpty else { return }
    let bridges: Set<String> = Set(own.hostEnds.compactMap(\.sharedBridge))
    var (open, closed): (Set<UnderlayAddress>, Set<UnderlayAddress>) = ([], [])
    for peer in peers
    where peer.overlay.contains(where: { firewall.blockedSources.contains(UnderlayAddress($0)) }) {
      let opened: Set<String> = bridges.intersection(own.openBridges.union(peer.openBridges))
      let ends: [HostEnd] = peer.hostEnds.filter { $0.bridge.map(opened.contains) == true }
      let addresses: [UnderlayAddress] = ends.flatMap(\.addresses)
      firewall.openPorts.formUnion(ends.map(\.name))
      open.formUnion(addresses)
      // Taking another container's address must not unblock that container.
      closed.formUnion(peer.secondary.filter { !addresses.contains($0) })
      closed.formUnion(peer.overlay.map { UnderlayAddress($0) } + overlayIPv6(of: peer))
    }
    firewall.blockedSources.remove(Array(open.subtracting(closed)))
  }

  private func resolvedRules(at port: PortIndex) -> [Rule] {
    (resolved[port] ?? []).map { ports, set in
      var rule = Rule(allows: true, peers: AddressSet(), ports: ports.map(Self.ports))
      rule.resolved = set
      return rule
    }
  }

  /// Includes overlay addresses: any process can bind to one and send through another interface.
  private mutating func addresses(outside subnets: [IPv4Prefix]) -> AddressSet {
    if let cached = blockedCache[subnets] { return cached }
    var addresses: [UnderlayAddress] = []
    for peer in peers where !subnets.contains(where: { peer.overlay.contains(where: $0.contains) })
    {
      addresses += peer.secondary + peer.overlay.map { UnderlayAddress($0) }
      addresses += overlayIPv6(of: peer)
    }
    let blocked = AddressSet(addresses)
    blockedCache[subnets] = blocked
    return blocked
  }

  private func overlayIPv6(of peer: Peer) -> [UnderlayAddress] {
    guard let prefix = isolation.prefix else { return [] }
    return peer.overlay.map { UnderlayAddress(prefix.address(of: $0)) }
  }

  private mutating func rules(_ list: RuleList) -> [Rule] {
    for group in list.groups where ruleCache[group] == nil {
      ruleCache[group] = group.rules.map {
        Rule(allows: $0.admits, peers: addresses(matching: $0), ports: $0.ports.map(Self.ports))
      }
    }
    return list.groups.flatMap { ruleCache[$0] ?? [] }
  }

  private static func ports(_ list: [FilterRule.Ports]) -> [UInt8: IntervalSet] {
    Dictionary(grouping: list, by: \.transport).mapValues { (ports: [FilterRule.Ports]) in
      IntervalSet(ports.map { UInt128($0.range.lowerBound)...UInt128($0.range.upperBound) })
    }
  }

  private func addresses(matching rule: FilterRule) -> AddressSet? {
    guard let ranges = rule.peers else { return nil }
    var set = AddressSet()
    set.ipv4 = IntervalSet(ranges.map { UInt128($0.lowerBound.bits)...UInt128($0.upperBound.bits) })
    set.ipv6 = IntervalSet(
      rule.ipv6Peers?.map { $0.lowerBound.number...$0.upperBound.number } ?? [])
    var (matching, others): ([UnderlayAddress], [UnderlayAddress]) = ([], [])
    for peer in peers {
      let matchesIPv4: Bool = peer.overlay.contains { set.contains(UnderlayAddress($0)) }
      let matchesIPv6: Bool =
        rule.ipv6Peers == nil ? matchesIPv4 : overlayIPv6(of: peer).contains(where: set.contains)
      for address in peer.secondary {
        if address.isIPv6 ? matchesIPv6 : matchesIPv4 {
          matching.append(address)
        } else {
          others.append(address)
        }
      }
    }
    // An address that two containers have matches only if both containers do.
    set.insert(matching)
    set.remove(others)
    return set
  }
}
