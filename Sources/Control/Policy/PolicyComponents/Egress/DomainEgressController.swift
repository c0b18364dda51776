// SPDX-License-Identifier: Apache-2.0

package import APICore
package import Components
internal import Config
package import DNS
package import Forwarding
internal import HostNetwork
package import Inet
package import Mesh
internal import Policy
package import Replication
internal import Routing
package import Store

/// Read-only facts about local containers, which are too costly or too volatile to send as events.
package protocol ContainerNetworkFacts {
  /// The addresses of local containers on interfaces other than Weft's.
  var secondaryAddresses: [UnderlayAddress] { get }
  /// Returns the netnsid of the container at a port.
  func namespace(of port: PortIndex) -> Int32?
  /// Returns the servers of a container's tracked connections, each with whether any is still open.
  func servers(of port: PortIndex) -> [UnderlayAddress: Bool]
}

/// Allows each container the addresses that it has resolved, as far as its egress rules list their
/// names (docs/internals/decisions/050-egress-by-name.md).
package final class DomainEgressController: Component {
  /// Further responses in the same second share one write to the store, as do all responses of
  /// the following seconds while that rate lasts.
  private static let savesPerSecond: Int = 8
  /// How long the status reports a full cache.
  private static let problemSeconds: Int = 600
  private static let queryCountMax: Int = 1024
  private static let watchSeconds: Int = 3

  private struct Interface {
    let member: ContainerRecord
    let rules: DomainRules
    var allowed: ResolvedAddresses = [:]
    /// When the full cache last evicted addresses, in Unix seconds; nil if it never has.
    var evictedAt: Int?
  }

  private struct Query {
    let client: IPv4Address
    let mac: MACAddress?
    let name: String
    let isRefused: Bool
    let time: MeshInstant
  }

  private let dependencies: Dependencies
  /// Whether Weft's DNS server is enabled.
  private let hasResolver: Bool
  private let allocationRanges: [IPv4Prefix]
  private var outsideSubnets: [IPv4Prefix] = []
  /// How long an address stays allowed after its TTL has ended.
  private let graceSeconds: Int
  private let allowedIndex: AllowedAddressIndex
  private var view = ClusterView()
  private var filters: [PortIndex: PortFilter] = [:]
  private var interfaces: [PortIndex: Interface] = [:]
  /// Maps each local container address to all ports of that container.
  private var clients: [IPv4Address: [PortIndex]] = [:]
  private var caches: [MACAddress: ResolvedNameCache]
  /// The addresses that no DNS response may allow; nil until first computed.
  private var protected: ProtectedAddresses?
  private var isProtectedStale: Bool = true
  /// Whether the `configured` event has arrived. No rules are updated before then.
  private var isConfigured: Bool = false
  private var needsRuleUpdate: Bool = false
  /// Whether the once-a-second removal of expired addresses and unused caches is due.
  private var needsSweep: Bool = false
  private var hasUnsaved: Bool = false
  private var savesThisSecond: Int = 0
  /// Positive while flows are recorded. Their refusals then need the names of all servers.
  private var watchedSecondsLeft: Int = 0
  /// The latest queries that `takeQueries` has yet to return.
  private var queries: [Query] = []

  package init(_ options: ControlPlaneOptions, saved: SavedCluster, _ dependencies: Dependencies) {
    self.dependencies = dependencies
    hasResolver = options.names != nil
    allocationRanges = options.names?.zone.ranges ?? []
    graceSeconds = options.names?.config.egressGraceSeconds ?? 0
    allowedIndex = AllowedAddressIndex(
      graceSeconds: graceSeconds, wallClock: dependencies.wallClock)
    caches = ResolvedNameCache.restore(saved.resolvedNames)
  }

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    switch event {
    case .configured: (isConfigured, needsRuleUpdate) = (true, true)
    case .filters(let new): (filters, needsRuleUpdate) = (new, true)
    case .attached: needsRuleUpdate = true
    case .hostChanged, .containersChanged: isProtectedStale = true
    case .outsideSubnets(let subnets): (outsideSubnets, isProtectedStale) = (subnets, true)
    case .second:
      (needsSweep, savesThisSecond) = (true, hasUnsaved ? Self.savesPerSecond - 1 : 0)
      if watchedSecondsLeft == 1 { needsRuleUpdate = true }
      watchedSecondsLeft = max(0, watchedSecondsLeft - 1)
    default: break
    }
  }

  package func apply(_ view: ClusterView) {
    (self.view, needsRuleUpdate, isProtectedStale) = (view, true, true)
  }

  /// Applies the events so far. Call before each snapshot.
  package func reconcile(_ facts: some ContainerNetworkFacts, _ outbox: inout EventOutbox) {
    guard isConfigured else { return }
    if needsRuleUpdate { updateRules(facts, &outbox) }
    if needsSweep, !caches.isEmpty { sweep(facts, &outbox) }
    (needsRuleUpdate, needsSweep) = (false, false)
  }

  package var isSaveDue: Bool { hasUnsaved && savesThisSecond < Self.savesPerSecond }

  /// Returns the changes that are due for the store, or all changes if `isFinal`.
  package func takeChanges(isFinal: Bool = false) -> [StoreChange] {
    guard isFinal ? hasUnsaved : isSaveDue else { return [] }
    (hasUnsaved, savesThisSecond) = (false, savesThisSecond + 1)
    defer { caches = caches.filter { !$1.expiries.isEmpty } }
    return Array(caches.keys).flatMap { caches[$0]?.takeChanges(of: $0) ?? [] }
  }

  // MARK: Rules

  private func updateRules(_ facts: some ContainerNetworkFacts, _ outbox: inout EventOutbox) {
    // Report-only policies restrict nothing, but flows are evaluated against their names.
    let observed = DomainAllowlist(
      view.reportOnlyPolicies.flatMap { $0.rules(.egress) }.flatMap(\.domainNames))
    let isActive: Bool =
      !observed.isEmpty || isTryingEgress
      || filters.values.contains { $0.externalNames != .all || isWatched($0) }
    guard isActive || !interfaces.isEmpty else { return }
    let members: [PortIndex: ContainerRecord] = isActive ? view.ports : [:]
    for (port, old) in interfaces where members[port]?.mac != old.member.mac {
      discardCache(of: old.member.mac)
      interfaces[port] = nil
      if !old.allowed.isEmpty { outbox.emit(.resolvedAddressesReplaced(port, [:])) }
    }
    var compiled: [RuleList: DomainRules] = [:]
    for (port, member) in members {
      let egress: RuleList = filters[port]?.egress ?? []
      let rules: DomainRules = compiled[egress] ?? DomainRules(egress)
      compiled[egress] = rules
      let old: Interface? = interfaces[port]
      interfaces[port] = Interface(
        member: member, rules: rules, allowed: old?.allowed ?? [:], evictedAt: old?.evictedAt)
      if rules != old?.rules { updateAddresses(at: port, &outbox) }
    }
    let previous: [IPv4Address: [PortIndex]] = clients
    clients = [:]
    let containers = Dictionary(grouping: members.keys, by: facts.namespace(of:))
    for (namespace, ports) in containers {
      for port in ports {
        for address in members[port]?.addresses ?? [] {
          clients[address] = namespace == nil ? [port] : ports
        }
      }
    }
    allowedIndex.removeClients { Set(clients[$0] ?? []) != Set(previous[$0] ?? []) }
    let policies = clients.compactMapValues { policy(of: $0, observed: observed) }
    outbox.send(.names(.egressPolicies(policies)))
  }

  /// A container's queries can use any of its interfaces, so all of them share one policy.
  private func policy(of ports: [PortIndex], observed: DomainAllowlist) -> DNSEgressPolicy? {
    var policy = DNSEgressPolicy()
    let modes: [PortFilter.ExternalNames] = ports.compactMap { filters[$0]?.externalNames }
    for one in ports.compactMap({ interfaces[$0] }) { policy.reported.formUnion(one.rules.names) }
    if modes.contains(.listed) { policy.allowed = policy.reported }
    policy.isPending = modes.contains(.pending)
    policy.reported.formUnion(observed)
    policy.reportsQueries = isTryingEgress
    if policy.allowed == nil,
      isTryingEgress || ports.compactMap({ filters[$0] }).contains(where: isWatched)
    {
      policy.reported = .all
    }
    return policy == DNSEgressPolicy() ? nil : policy
  }

  /// Whether a report-only policy may restrict names, or refuse servers that are known by name.
  private var isTryingEgress: Bool {
    view.kubernetes == nil && view.reportOnlyPolicies.contains { $0.isolates(.egress) }
  }

  private func isWatched(_ filter: PortFilter) -> Bool {
    watchedSecondsLeft > 0 && view.kubernetes == nil && !filter.egress.isEmpty
  }

  private func updateAddresses(at port: PortIndex, _ outbox: inout EventOutbox) {
    guard let interface = interfaces[port] else { return }
    allowedIndex.removeClients { clients[$0]?.contains(port) == true }
    let cache: ResolvedNameCache = caches[interface.member.mac] ?? ResolvedNameCache()
    let allowed: ResolvedAddresses = interface.rules.addresses(in: cache)
    guard allowed != interface.allowed else { return }
    interfaces[port]?.allowed = allowed
    outbox.emit(.resolvedAddressesReplaced(port, allowed))
  }

  // MARK: Responses

  package var index: AllowedAddressIndex { allowedIndex }

  /// Whether a response would allow nothing new.
  package func isKnown(_ resolved: ResolvedName, to client: IPv4Address) -> Bool {
    (clients[client] ?? []).compactMap { interfaces[$0] }.allSatisfy { interface in
      !interface.rules.names.contains(resolved.name)
        || resolved.entries.allSatisfy { caches[interface.member.mac]?.expiries[$0] != nil }
    }
  }

  /// Whether `allow` would remove no address, and thus take effect without a snapshot.
  package func canAllowInPlace(_ resolved: ResolvedName, for client: IPv4Address) -> Bool {
    !isProtectedStale
      && (clients[client] ?? []).allSatisfy { hasRoom(for: resolved.addresses.count, at: $0) }
  }

  /// Allows the addresses of a response, at the latest with the next snapshot.
  package func allow(
    _ resolved: ResolvedName, for client: IPv4Address, _ facts: some ContainerNetworkFacts,
    _ outbox: inout EventOutbox
  ) {
    updateProtected(facts, &outbox)
    let entries: [ResolvedNameCache.Entry] = resolved.entries.filter {
      protected?.contains($0.address) == false
    }
    let expiry: Int = allowedIndex.expiry(of: resolved)
    for port in clients[client] ?? [] {
      guard let mac = interfaces[port]?.member.mac else { continue }
      makeRoom(for: entries.count { caches[mac]?.expiries[$0] == nil }, at: port, facts, &outbox)
      var added: ResolvedAddresses = [:]
      for entry in entries where caches[mac]?.expiries[entry] ?? .min < expiry {
        // The margin saves a write for each repeated query.
        caches[mac, default: ResolvedNameCache()].set(entry, expiry: expiry + graceSeconds / 16)
        hasUnsaved = true
        for rule in interfaces[port]?.rules.matching(entry.name, at: entry.address) ?? []
        where interfaces[port]?.allowed[rule.ports]?.insert(entry.address).inserted == true {
          added[rule.ports, default: []].insert(entry.address)
        }
      }
      if !added.isEmpty { outbox.emit(.resolvedAddressesAdded(port, added)) }
    }
  }

  /// Adds a response to `index`. Call after `allow`, once its changes are in effect.
  package func confirm(_ resolved: ResolvedName, for client: IPv4Address) {
    let macs: [MACAddress] = (clients[client] ?? []).compactMap { interfaces[$0]?.member.mac }
    for entry in resolved.entries {
      let expiries: [Int] = macs.compactMap { caches[$0]?.expiries[entry] }
      guard expiries.count == macs.count, let earliest = expiries.min() else { continue }
      allowedIndex.set(entry, expiry: earliest, for: client)
    }
  }

  private func hasRoom(for count: Int, at port: PortIndex) -> Bool {
    guard count > 0, let interface = interfaces[port] else { return true }
    let cached: Int = caches[interface.member.mac]?.expiries.count ?? 0
    let used: Int = interface.allowed.values.reduce(0) { $0 + $1.count }
    return cached + count <= ResolvedNameCache.capacity
      && used + count <= ResolvedAddressTable.capacity
  }

  private func makeRoom(
    for count: Int, at port: PortIndex, _ facts: some ContainerNetworkFacts,
    _ outbox: inout EventOutbox
  ) {
    guard !hasRoom(for: count, at: port), let mac = interfaces[port]?.member.mac else { return }
    caches[mac]?.evict(servers: facts.servers(of: port))
    if interfaces[port]?.rules.names.isEmpty == false {
      interfaces[port]?.evictedAt = dependencies.wallClock()
    }
    updateAddresses(at: port, &outbox)
  }

  // MARK: Removal

  private func sweep(_ facts: some ContainerNetworkFacts, _ outbox: inout EventOutbox) {
    updateProtected(facts, &outbox)
    for mac in Set(caches.keys).subtracting(interfaces.values.map(\.member.mac)) {
      discardCache(of: mac)
    }
    // Expiry reads conntrack and rebuilds filters, so it is batched, for one container per second.
    let now: Int = dependencies.wallClock()
    guard let mac = caches.min(by: { $0.value.nextExpiry < $1.value.nextExpiry })?.key,
      caches[mac]?.nextExpiry ?? .max < now - graceSeconds / 16,
      let port = interfaces.first(where: { $1.member.mac == mac })?.key
    else { return }
    caches[mac]?.expire(at: now, grace: graceSeconds, servers: facts.servers(of: port))
    hasUnsaved = true
    updateAddresses(at: port, &outbox)
  }

  private func discardCache(of mac: MACAddress) {
    if caches[mac]?.remove(where: { _ in true }) == true { hasUnsaved = true }
  }

  /// Also revokes the addresses that the host or a container has taken since they were allowed.
  private func updateProtected(_ facts: some ContainerNetworkFacts, _ outbox: inout EventOutbox) {
    guard isProtectedStale, let host = try? dependencies.host.underlayAddresses(of: nil) else {
      return
    }
    isProtectedStale = false
    let new = ProtectedAddresses(
      view, ranges: allocationRanges + outsideSubnets,
      local: host.map(\.address) + facts.secondaryAddresses)
    guard new != protected else { return }
    protected = new
    for (port, interface) in interfaces
    where caches[interface.member.mac]?.remove(where: { new.contains($0.address) }) == true {
      hasUnsaved = true
      updateAddresses(at: port, &outbox)
    }
  }

  // MARK: Reports

  package func record(query name: DomainName, from client: IPv4Address, isRefused: Bool) {
    if queries.count == Self.queryCountMax { queries.removeFirst(Self.queryCountMax / 4) }
    queries.append(
      Query(
        client: client, mac: mac(at: client), name: name.policyText, isRefused: isRefused,
        time: dependencies.clock()))
  }

  /// Returns each recent query once, unless another container has its client's address now.
  package func takeQueries() -> [LoggedConnection] {
    if watchedSecondsLeft == 0 { needsRuleUpdate = true }
    defer { (queries, watchedSecondsLeft) = ([], Self.watchSeconds) }
    let now: MeshInstant = dependencies.clock()
    return queries.filter { mac(at: $0.client) ?? $0.mac == $0.mac }.map {
      LoggedConnection(
        query: $0.name, from: $0.client, isRefused: $0.isRefused, age: $0.time.duration(to: now))
    }.filter { $0.age < .seconds($0.outcome.keptSeconds) }
  }

  private func mac(at client: IPv4Address) -> MACAddress? {
    view.containerEntries[client]?.member.mac
  }

  /// The cache of each local container address.
  package var resolvedNames: [IPv4Address: ResolvedNameCache] {
    var result: [IPv4Address: ResolvedNameCache] = [:]
    for member in interfaces.values.map(\.member) {
      for address in member.addresses { result[address] = caches[member.mac] }
    }
    return result
  }

  package var problems: [Problem] {
    func list(_ ports: some Sequence<PortIndex>) -> String? {
      ports.compactMap { view.ports[$0]?.addresses.first }.sorted().map(\.description).abridged
    }
    guard hasResolver, view.kubernetes == nil else {
      let byName = Set(filters.values.map(\.egress)).filter { !DomainRules($0).names.isEmpty }
      guard let names = list(filters.filter { byName.contains($1.egress) }.keys) else { return [] }
      let rules = Set(byName.joined().filter { !$0.domainNames.isEmpty }.map(\.name))
      let reason: String =
        view.kubernetes == nil
        ? "this host has no resolver; set dns.domain"
        : "pods use the cluster's DNS, whose responses Weft does not read; use an ipBlock"
      return [
        Problem(
          .policyNeedsDNS,
          "the names in \(rules.sorted().abridged ?? "") allow nothing for \(names): \(reason)")
      ]
    }
    let since: Int = dependencies.wallClock() - Self.problemSeconds
    guard let names = list(interfaces.filter { $1.evictedAt ?? .min > since }.keys) else {
      return []
    }
    return [
      Problem(
        .egressLimitReached,
        "egress by name is at its limit of \(ResolvedNameCache.capacity) addresses for \(names),"
          + " so the oldest expire early; lower dns.egress_grace_seconds, or use an ipBlock")
    ]
  }
}
