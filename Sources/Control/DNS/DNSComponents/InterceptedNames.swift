// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import DNS
internal import DNSAPI
internal import Inet
internal import Store

/// The names whose queries bypass Docker's DNS server in one container. The field names are stored.
struct Interception: Codable, Equatable {
  var names: [String] = []
  /// The names that several of the container's networks have had, with the subnet that answers.
  /// A name must not move to a later network, and so to another project, while its host is down.
  var pins: [String: IPv4Prefix] = [:]
}

/// Finds the names whose queries must bypass Docker's DNS server in each container.
///
/// Docker knows only local containers. It therefore answers from the wrong network if the right one
/// has the name only on another host, and answers a service's name with a replica. It also forwards
/// unknown names to Weft only if the container has Weft's resolver, and in older versions not from
/// internal networks. All other names stay with Docker, and so resolve while weftd is down
/// (docs/internals/decisions/053-intercepted-names.md).
struct InterceptedNames {
  private struct Container: Equatable {
    let networking: DockerNetworking
    /// The host ends of the container's Weft interfaces.
    let interfaces: [String]

    var group: Group { Group(networks: networking.networks, server: networking.servers.first) }
  }

  /// The settings that many containers share.
  private struct Group: Hashable {
    let networks: [DockerNetworking.Network]
    let server: UnderlayAddress?

    var blocksForwarding: Bool { !networks.isEmpty && networks.allSatisfy(\.blocksForwarding) }
  }

  /// What determines a container's intercepted names. Replicas share one.
  private struct Client: Hashable {
    let intendedOrder: [DockerNetworking.Network]
    let actualOrder: [DockerNetworking.Network]
    let hasResolver: Bool
    let pins: [String: IPv4Prefix]
  }

  private struct Overlay: Hashable {
    let name: String
    let subnet: IPv4Prefix
  }

  /// The limit for one container, which has a firewall rule for each name.
  static let countMax: Int = 512

  /// Keyed by short container ID.
  private var containers: [String: Container] = [:]
  private var groups: [Group: Set<String>] = [:]
  /// By network, the names that Docker resolves, and how many containers have each.
  private var localNames: [String: Set<String>] = [:]
  private var localCounts: [String: [String: Int]] = [:]
  /// The names that have entered or left `localNames` since the last `take`.
  private var changedLocalNames: Set<String> = []
  /// The container names that are remote or shared. No others matter to a client with one network.
  private var candidates: [Overlay: Set<String>] = [:]
  /// The registry's `journalPosition` at the last `take`.
  private var journalPosition: Int = 0
  /// How many names and containers have been examined, as a measure of cost.
  private(set) var stepCount: Int = 0
  /// The containers with more than `countMax` names.
  private var overflowing: [String] = []
  /// Those of `overflowing` that lack only reverse names.
  private var lackingReverseNames: Set<String> = []
  private var isStale: Bool = false
  /// The name table's serial number at the last `take`.
  private var serial: UInt32 = 0

  /// The result of the last `take`, which is stored.
  private var current: [String: Interception]
  /// The previous daemon's names by host interface. They stay until Docker and the other hosts have
  /// reported their names again.
  private var inherited: [String: Interception]
  /// Caches `NameRegistry.stoppedNames` during one `take`.
  private var stoppedNames: [IPv4Prefix: Set<String>] = [:]
  private var inheritedSecondsLeft: Int = 10

  init(saved: [String: Interception] = [:]) {
    (current, inherited, isStale) = (saved, saved, !saved.isEmpty)
  }

  /// Whether Docker's default servers begin with Weft's resolver.
  var isResolverDefault: Bool = false { didSet { isStale = true } }

  /// The search domains of each of Docker's containers.
  var searchLists: [[String]] { containers.values.map(\.networking.searchDomains) }

  var problems: [Problem] {
    let worst: String? = overflowing.filter { !lackingReverseNames.contains($0) }.min()
    guard let first: String = worst ?? overflowing.min() else { return [] }
    let effect: String =
      worst == nil
      ? "counting NAME.NETWORK and addresses, so some reverse lookups fail"
      : "counting NAME.NETWORK, so some fail or lead to another network"
    let advice: String =
      containers[first]?.group.blocksForwarding == true
      ? "upgrade Docker to 26.1.3 or newer, which forwards DNS queries from internal networks"
      : "create the container after `eval $(weft env)`, or give it fewer networks"
    return [
      Problem(
        .tooManyNames,
        "the networks of the container \(first) have more than \(Self.countMax) names that Docker "
          + "cannot resolve, \(effect); \(advice)")
    ]
  }

  mutating func record(_ networking: DockerNetworking, of container: String, behind ends: [String])
  {
    let new = Container(networking: networking, interfaces: ends)
    if containers[container] != new { set(new, as: container) }
  }

  private mutating func set(_ new: Container?, as id: String) {
    if let old: Group = containers[id]?.group {
      groups[old]?.remove(id)
      if groups[old]?.isEmpty == true { groups[old] = nil }
    }
    if let new { groups[new.group, default: []].insert(id) }
    countNames(of: new, by: 1)
    countNames(of: containers[id], by: -1)
    (containers[id], isStale) = (new, true)
  }

  private mutating func countNames(of container: Container?, by change: Int) {
    for (network, names) in container?.networking.names ?? [:] {
      for name in names {
        let count: Int = (localCounts[network]?[name] ?? 0) + change
        localCounts[network, default: [:]][name] = count > 0 ? count : nil
        guard count == 0 || count == change else { continue }
        localNames[network, default: []].formSymmetricDifference([name])
        changedLocalNames.insert(name)
      }
      if localNames[network]?.isEmpty == true {
        (localNames[network], localCounts[network]) = (nil, nil)
      }
    }
  }

  /// Forgets a stopped container, unless an interface shows that it is starting again.
  mutating func forget(_ container: String, isAttached: (String) -> Bool) {
    guard containers[container]?.interfaces.contains(where: isAttached) == false else { return }
    set(nil, as: container)
  }

  /// Call once a second.
  mutating func tick(isRegistryComplete: Bool, isAttached: (String) -> Bool) {
    guard !inherited.isEmpty, isRegistryComplete else { return }
    guard inheritedSecondsLeft == 0 else { return inheritedSecondsLeft -= 1 }
    let described = Set(containers.values.flatMap(\.interfaces))
    let rest: [String: Interception] = inherited.filter {
      isAttached($0.key) && !described.contains($0.key)
    }
    if rest.count < inherited.count { (inherited, isStale) = (rest, true) }
  }

  /// Returns the names by host interface, or nil if nothing has changed since the last call.
  mutating func take(
    from registry: NameRegistry, _ outbox: inout EventOutbox
  ) -> [String: Interception]? {
    guard isStale || !containers.isEmpty && serial != registry.table.serial else { return nil }
    (isStale, serial, overflowing, stoppedNames) = (false, registry.table.serial, [], [:])
    lackingReverseNames = []
    var resultOfClient: [Client: Interception] = [:]
    var results: [String: Interception] = [:]
    updateCandidates(from: registry)
    let hasPins: Bool = current.values.contains { !$0.pins.isEmpty }
    for (group, ids) in groups where mayIntercept(group, in: registry) {
      for id in ids {
        guard let container = containers[id], !container.interfaces.isEmpty else { continue }
        let client = Client(
          intendedOrder: container.networking.intendedOrder,
          actualOrder: container.networking.actualOrder,
          hasResolver: hasResolver(container.group),
          pins: container.interfaces.compactMap { current[$0]?.pins }.first ?? [:])
        var result: Interception =
          resultOfClient[client] ?? interception(for: client, in: registry)
        resultOfClient[client] = result
        stepCount += 1
        // The containers of a group differ only in their pins.
        if !hasPins, result == Interception() { break }
        if let omitted: String = result.names.dropFirst(Self.countMax).first {
          overflowing.append(id)
          if omitted.hasSuffix(".in-addr.arpa") { lackingReverseNames.insert(id) }
        }
        result.names = Array(result.names.prefix(Self.countMax))
        for interface in container.interfaces where result != Interception() {
          results[interface] = result
        }
      }
    }
    results.merge(inherited) { new, old in
      Interception(
        names: Array(Set(new.names + old.names).sorted().prefix(2 * Self.countMax)),
        pins: new.pins.merging(old.pins) { $1 })
    }
    let changed: [String] = Set(current.keys).union(results.keys)
      .filter { current[$0] != results[$0] }.sorted()
    if !changed.isEmpty {
      outbox.save(changed.map { StoreChange(.interceptedNames, $0, results[$0]) })
    }
    current = results
    return results
  }

  private mutating func updateCandidates(from registry: NameRegistry) {
    let previous: [Overlay: Set<String>] = candidates
    let changed: Set<String>? =
      previous.isEmpty
      ? nil : registry.names(changedSince: journalPosition)?.union(changedLocalNames)
    (candidates, changedLocalNames, journalPosition) = ([:], [], registry.journalPosition)
    for group in groups.keys where group.networks.count == 1 && !hasResolver(group) {
      let network: DockerNetworking.Network = group.networks[0]
      guard let subnet: IPv4Prefix = network.subnet else { continue }
      let overlay = Overlay(name: network.name, subnet: subnet)
      guard candidates[overlay] == nil else { continue }
      var (kept, examined): (Set<String>, Set<String>) = ([], [])
      if let changed, let old: Set<String> = previous[overlay] {
        kept = old.subtracting(changed)
        examined = changed.filter { registry.isContainerName($0, in: subnet) }
      } else {
        examined = registry.containerNames(in: subnet)
      }
      stepCount += examined.count
      let own: Set<String> = localNames[network.name] ?? []
      candidates[overlay] = kept.union(
        examined.filter { !own.contains($0) || isShared($0, in: network, registry) })
    }
  }

  /// Whether Docker forwards the queries for unknown names to Weft's resolver.
  private func hasResolver(_ group: Group) -> Bool {
    guard !group.blocksForwarding else { return false }
    return group.server.map { $0.ipv4 == OverlayDNS.resolverAddress } ?? isResolverDefault
  }

  /// With Weft's resolver and one network, Docker gets only the names of services wrong.
  private func mayIntercept(_ group: Group, in registry: NameRegistry) -> Bool {
    guard hasResolver(group), group.networks.count == 1 else { return true }
    return group.networks[0].subnet.map(registry.serviceNames)?.isEmpty == false
  }

  /// Lists the names that Docker gets wrong first, and then those that it does not know.
  private mutating func interception(for client: Client, in registry: NameRegistry) -> Interception
  {
    let order: [DockerNetworking.Network] = client.intendedOrder
    let services: [Set<String>] = order.map { $0.subnet.map(registry.serviceNames) ?? [] }
    let isSimple: Bool = client.hasResolver && order.count == 1
    let local: [String: Set<String>] = order.reduce(into: [:]) {
      $0[$1.name] = localNames[$1.name]
    }
    let known: [Set<String>] = zip(order, services).map { network, services in
      guard let subnet: IPv4Prefix = network.subnet, !isSimple else { return services }
      let few: Set<String>? =
        order.count == 1 ? candidates[Overlay(name: network.name, subnet: subnet)] : nil
      var names: Set<String> = few ?? registry.containerNames(in: subnet)
      // The whole range contains other networks, whose names must not hide those that Docker knows.
      if registry.table.zone.ranges.contains(where: subnet.covers) {
        names = names.filter { name in !local.values.contains { $0.contains(name) } }
      }
      return services.union(names).union(client.pins.filter { $1 == subnet }.keys)
    }
    var (wrong, unknown, pins): ([String], [String], [String: IPv4Prefix]) = ([], [], [:])
    var shadowed = Set(order.flatMap(\.links.keys)).subtracting(services.joined())
    for (index, network) in order.enumerated() {
      let own: Set<String> = local[network.name] ?? []
      let later = Set(
        order.indices.dropFirst(index + 1).flatMap { known[$0].union(local[order[$0].name] ?? []) })
      // Among this host's containers, a name passes to the next network as it does on bridges.
      func hasRemoteNamesake(_ name: String) -> Bool {
        later.contains(name)
          && registry.isOnOtherHost(name, in: order.dropFirst(index + 1).compactMap(\.subnet))
      }
      // The whole range contains other networks, so no name is pinned to it.
      let subnet: IPv4Prefix? = network.subnet.flatMap {
        registry.table.zone.ranges.contains(where: $0.covers) ? nil : $0
      }
      var names: Set<String> = known[index]
      // A stopped container keeps its name from the later networks.
      if let subnet, !later.isEmpty {
        let stopped: Set<String> = stoppedNames[subnet] ?? registry.stoppedNames(in: subnet)
        stoppedNames[subnet] = stopped
        names.formUnion(stopped.intersection(later))
        names.formUnion(registry.ownStoppedNames(in: subnet).filter(hasRemoteNamesake))
      }
      stepCount += names.count
      for name in names {
        let needsWeft: Bool = services[index].contains(name) || !own.contains(name)
        if needsWeft, own.contains(name) { wrong.append("\(name).\(network.name)") }
        if !own.contains(name), !client.hasResolver { unknown.append("\(name).\(network.name)") }
        guard !shadowed.contains(name) else { continue }
        let isContested: Bool = needsWeft && (later.contains(name) || client.pins[name] != nil)
        if isContested || hasRemoteNamesake(name), pins.count < Self.countMax,
          let subnet
        {
          pins[name] = subnet
        }
        if let first = client.actualOrder.first(where: { local[$0.name]?.contains(name) == true }) {
          if needsWeft || first != network { wrong.append(name) }
        } else if !client.hasResolver || network != order.last {
          // A container of that name can appear on a later network before Weft learns of it.
          unknown.append(name)
        }
      }
      if index + 1 < order.count { shadowed.formUnion(names.union(own)) }
      if !client.hasResolver {
        let replicated: Set<String> = services[index].union(
          names.filter { isShared($0, in: network, registry) })
        unknown += replicated.filter { !$0.contains(".") }.map { MemberNames.listPrefix + $0 }
          .filter { name in !local.values.contains { $0.contains(name) } }
        unknown += network.links.filter { names.contains($1) && !own.contains($1) }.keys
      }
    }
    var names: [String] = wrong.sorted() + unknown.sorted { ($0.count, $0) < ($1.count, $1) }
    if order.allSatisfy(\.blocksForwarding), names.count <= Self.countMax {
      names += reverseNames(of: known, in: order, registry)
    }
    return Interception(names: names, pins: pins)
  }

  /// Returns the names that PTR queries use for the named containers on other hosts, such as
  /// `9.0.40.10.in-addr.arpa`. `names[i]` has the container names of `networks[i]`.
  private func reverseNames(
    of names: [Set<String>], in networks: [DockerNetworking.Network], _ registry: NameRegistry
  ) -> [String] {
    let addresses: [IPv4Address] = zip(names, networks).flatMap { names, network in
      names.flatMap(registry.addressesOnOtherHosts).filter { network.subnet?.contains($0) == true }
    }
    return Set(addresses).sorted().map { String(DomainName(reverse: $0).description.dropLast()) }
  }

  private func isShared(
    _ name: String, in network: DockerNetworking.Network, _ registry: NameRegistry
  ) -> Bool {
    guard let subnet = network.subnet,
      let full = DomainName("\(name).\(registry.table.zone.domain)")
    else { return false }
    return registry.table.members(of: full).count(where: subnet.contains) > 1
  }
}
