// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import HostNetwork
internal import Inet
internal import Routing

/// Translates the policies and isolation of overlay ports into rules for secondary interfaces.
///
/// A local container's secondary address is treated as its overlay address, so two containers get
/// the same verdict on every path. Any other address stands for itself.
///
/// A firewall depends on other containers only through the two caches. Each entry knows the
/// namespaces that have read it, and stays until a container that affects it changes.
struct ContainerFirewallCompiler {
  private typealias AddressSet = ContainerFirewall.AddressSet
  private typealias Rule = ContainerFirewall.Rule

  /// The addresses of a local container.
  private struct Peer: Equatable {
    let overlay: [IPv4Address]
    let secondary: [UnderlayAddress]
    let hostEnds: [HostEnd]
    /// The bridges that the container's `weft.bridges` names.
    let openBridges: Set<String>

    func isOutside(_ subnets: [IPv4Prefix]) -> Bool {
      !subnets.contains { overlay.contains(where: $0.contains) }
    }

    func isBlocked(by blocked: AddressSet) -> Bool {
      overlay.contains { blocked.contains(UnderlayAddress($0)) }
    }
  }

  /// The remote addresses of a rule.
  private struct Selection {
    let hasIPv6Ranges: Bool
    let listed: AddressSet
    /// `listed`, and the secondary addresses of the containers in it.
    var extended = AddressSet()
    /// `extended`, without the secondary addresses of the other containers.
    var matching = AddressSet()
  }

  private struct CachedRules {
    var rules: [Rule] = []
    var selections: [Selection] = []
    var readers: Set<Int32> = []
  }

  private(set) var inputs: FirewallInputs
  private let host: AddressSet
  /// By netnsid.
  private var peers: [Int32: Peer] = [:]
  private var idsWithOpenBridges: Set<Int32> = []
  private var ruleCache: [RuleGroup: CachedRules] = [:]
  /// The addresses of the local containers outside each list of subnets.
  private var blockedCache: [[IPv4Prefix]: (addresses: AddressSet, readers: Set<Int32>)] = [:]

  init(_ inputs: FirewallInputs = FirewallInputs()) {
    self.inputs = inputs
    host = AddressSet(inputs.hostAddresses.filter { !$0.isLoopback })
  }

  // MARK: Dependencies

  /// Returns `changed` and the namespaces that depend on them, all of which must be compiled again.
  ///
  /// Inputs that change all ports need a new compiler.
  mutating func update(
    _ changed: Set<Int32>, in inventory: NamespaceInventory, inputs: FirewallInputs
  ) -> Set<Int32> {
    self.inputs = inputs
    var moved: [Peer] = []
    for id in changed {
      let new: Peer? = inventory.namespaces[id].flatMap { peer($0) }
      guard new != peers[id] else { continue }
      moved += [peers[id], new].compactMap { $0 }
      peers[id] = new
      idsWithOpenBridges.remove(id)
      if new?.openBridges.isEmpty == false { idsWithOpenBridges.insert(id) }
    }
    var due: Set<Int32> = changed
    for (group, entry) in ruleCache {
      let isAffected: Bool = moved.contains { peer in
        entry.selections.contains { affects(peer, $0) }
      }
      if isAffected { due.formUnion(entry.readers) }
      if isAffected || entry.readers.isEmpty { ruleCache[group] = nil }
    }
    for (subnets, entry) in blockedCache {
      // `openBridges` also reads a container whose overlay address a blocked one has taken.
      let isAffected: Bool = moved.contains {
        $0.isOutside(subnets) || $0.isBlocked(by: entry.addresses)
      }
      if isAffected { due.formUnion(entry.readers) }
      if isAffected || entry.readers.isEmpty { blockedCache[subnets] = nil }
    }
    for group in Array(ruleCache.keys) { ruleCache[group]?.readers.subtract(due) }
    for subnets in Array(blockedCache.keys) { blockedCache[subnets]?.readers.subtract(due) }
    return due
  }

  /// Whether the selection may differ with and without the container.
  private func affects(_ peer: Peer, _ selection: Selection) -> Bool {
    peer.secondary.contains {
      selects(selection, peer, overIPv6: $0.isIPv6)
        ? !selection.listed.contains($0) : selection.extended.contains($0)
    }
  }

  private func peer(_ namespace: AttachedNamespace) -> Peer? {
    let overlay: [IPv4Address] = namespace.overlayAddresses
    guard !overlay.isEmpty, !namespace.secondaryAddresses.isEmpty else { return nil }
    // A container that takes the gateway's address must not cut others off from the host.
    return Peer(
      overlay: overlay, secondary: namespace.secondaryAddresses.filter { !host.contains($0) },
      hostEnds: namespace.hostEnds, openBridges: bridgesOpened(by: namespace))
  }

  private func bridgesOpened(by namespace: AttachedNamespace) -> Set<String> {
    Set(namespace.ports.flatMap { inputs.openBridges[$0] ?? [] })
  }

  // MARK: Rules

  /// Returns the rules of the container that has these overlay ports. `update` returns `reader`
  /// when another container outdates them.
  ///
  /// Without `trustsHost`, connections from the host need a rule like any others.
  mutating func firewall(
    for ports: [PortIndex], of reader: Int32?, trustsHost: Bool
  ) -> ContainerFirewall {
    var firewall = ContainerFirewall()
    let dnsPort = IntervalSet([53...53])
    let fromHost: [Rule] = trustsHost ? [Rule(allows: true, peers: host)] : []
    let dnsToHost = Rule(allows: true, peers: host, ports: [6: dnsPort, 17: dnsPort])
    for port in ports {
      guard let filter = inputs.filters[port] else { continue }
      if !filter.ingress.isEmpty {
        firewall.ingress.append(fromHost + rules(filter.ingress.groups, for: reader))
      }
      guard !filter.egress.isEmpty else { continue }
      // Only queries over the overlay are filtered by name.
      let isFiltered: Bool = filter.externalNames != .all
      let groups: [RuleGroup] = filter.egress.groups.filter {
        !isFiltered || !$0.rules.allSatisfy { $0.name == FilterRule.resolverRule }
      }
      firewall.egress.append(
        (isFiltered ? [] : [dnsToHost]) + resolvedRules(at: port) + rules(groups, for: reader))
    }
    // A container with one exempt port receives from every subnet on the overlay, too.
    let isolated: [IsolationRules.PermittedSourceAddresses] = ports.compactMap {
      inputs.isolation.ports[$0]
    }
    if isolated.count == ports.count {
      firewall.blockedSources = addresses(
        outside: isolated.flatMap(\.addresses).map(\.subnet), for: reader)
    }
    return firewall
  }

  /// Lifts isolation between a container and its neighbours on each bridge that either has opened.
  func openBridges(of own: AttachedNamespace, in firewall: inout ContainerFirewall) {
    guard !firewall.blockedSources.isEmpty else { return }
    let ownOpen: Set<String> = bridgesOpened(by: own)
    guard !ownOpen.isEmpty || !idsWithOpenBridges.isEmpty else { return }
    let bridges: Set<String> = Set(own.hostEnds.compactMap(\.sharedBridge))
    var (open, closed): (Set<UnderlayAddress>, Set<UnderlayAddress>) = ([], [])
    for peer in peers.values where peer.isBlocked(by: firewall.blockedSources) {
      let opened: Set<String> = bridges.intersection(ownOpen.union(peer.openBridges))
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
    (inputs.egress.sets[port] ?? []).map {
      var rule = Rule(allows: true, peers: AddressSet(), ports: $0.ports.map(Self.ports))
      rule.resolved = $0.addresses
      return rule
    }
  }

  /// Includes overlay addresses: any process can bind to one and send through another interface.
  private mutating func addresses(outside subnets: [IPv4Prefix], for reader: Int32?) -> AddressSet {
    defer { if let reader { blockedCache[subnets]?.readers.insert(reader) } }
    if let cached = blockedCache[subnets]?.addresses { return cached }
    var addresses: [UnderlayAddress] = []
    for peer in peers.values where peer.isOutside(subnets) {
      addresses += peer.secondary + peer.overlay.map { UnderlayAddress($0) }
      addresses += overlayIPv6(of: peer)
    }
    let blocked = AddressSet(addresses)
    blockedCache[subnets] = (blocked, [])
    return blocked
  }

  private func overlayIPv6(of peer: Peer) -> [UnderlayAddress] {
    guard let prefix = inputs.isolation.prefix else { return [] }
    return peer.overlay.map { UnderlayAddress(prefix.address(of: $0)) }
  }

  private mutating func rules(_ groups: [RuleGroup], for reader: Int32?) -> [Rule] {
    for group in groups where ruleCache[group] == nil {
      var entry = CachedRules()
      for rule in group.rules {
        let remote: Selection? = selection(of: rule)
        if let remote { entry.selections.append(remote) }
        entry.rules.append(
          Rule(allows: rule.admits, peers: remote?.matching, ports: rule.ports.map(Self.ports)))
      }
      ruleCache[group] = entry
    }
    if let reader { for group in groups { ruleCache[group]?.readers.insert(reader) } }
    return groups.flatMap { ruleCache[$0]?.rules ?? [] }
  }

  private static func ports(_ list: [FilterRule.Ports]) -> [UInt8: IntervalSet] {
    Dictionary(grouping: list, by: \.transport).mapValues { (ports: [FilterRule.Ports]) in
      IntervalSet(ports.map { UInt128($0.range.lowerBound)...UInt128($0.range.upperBound) })
    }
  }

  private func selection(of rule: FilterRule) -> Selection? {
    guard let ranges = rule.peers else { return nil }
    var set = AddressSet()
    set.ipv4 = IntervalSet(ranges.map { UInt128($0.lowerBound.bits)...UInt128($0.upperBound.bits) })
    set.ipv6 = IntervalSet(
      rule.ipv6Peers?.map { $0.lowerBound.number...$0.upperBound.number } ?? [])
    var (matching, others): ([UnderlayAddress], [UnderlayAddress]) = ([], [])
    var selection = Selection(hasIPv6Ranges: rule.ipv6Peers != nil, listed: set)
    for peer in peers.values {
      for address in peer.secondary {
        if selects(selection, peer, overIPv6: address.isIPv6) {
          matching.append(address)
        } else {
          others.append(address)
        }
      }
    }
    // An address that two containers have matches only if both containers do.
    set.insert(matching)
    selection.extended = set
    set.remove(others)
    selection.matching = set
    return selection
  }

  private func selects(_ selection: Selection, _ peer: Peer, overIPv6: Bool) -> Bool {
    overIPv6 && selection.hasIPv6Ranges
      ? overlayIPv6(of: peer).contains(where: selection.listed.contains)
      : peer.overlay.contains { selection.listed.contains(UnderlayAddress($0)) }
  }
}
