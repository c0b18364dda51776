// SPDX-License-Identifier: Apache-2.0

package import Claims
package import Components
internal import Config
package import DNS
package import DNSAPI
package import HostAPI
internal import IPAMAPI
package import Inet
package import Mesh
package import NameServer
internal import Presence
internal import Store

/// Maintains the DNS records of local and remote containers and publishes them to the DNS server.
///
/// It feeds events to `NameRegistry`, which replicates the records. The server answers from the
/// last published table and never blocks on this component.
package final class DNSController: Component, ClaimSource {
  package static let channels = NameGossipChannel.allCases.map { GossipChannel($0.rawValue) }

  private let dependencies: Dependencies
  private let options: DNSOptions
  private let local: LocalNameKeeper
  private var gossiper: NameGossiper
  private var server: DNSServerDriver
  private var interceptedNames: InterceptedNames
  private var remoteNames: RemoteNameKeeper
  private var limitedNames = LimitedHostNames()
  private var clusterNamesSchedule = ClusterNamesSchedule()

  /// Restores the saved records for the peer `name`.
  ///
  /// With `hasNeighbours`, NXDOMAIN is withheld for a few seconds until a neighbour's records
  /// arrive.
  package init(
    _ options: DNSOptions, name: PeerName, hasNeighbours: Bool,
    defaultSubnet: IPv4Prefix?, saved: SavedDNSState, random: any RandomNumberGenerator & Sendable,
    _ dependencies: Dependencies
  ) {
    self.dependencies = dependencies
    self.options = options
    server = DNSServerDriver(options, defaultSubnet: defaultSubnet, saved: saved, dependencies)
    interceptedNames = InterceptedNames(saved: saved.intercepted)
    local = LocalNameKeeper(
      name: name, zone: options.zone, saved: saved, random: random, dependencies)
    remoteNames = RemoteNameKeeper(saved: saved.remote, &local.registry)
    gossiper = NameGossiper(hasNeighbours: hasNeighbours, dependencies)
    local.registry.isComplete = !hasNeighbours
  }

  /// The current DNS table, for starting the server.
  package var table: NameTable { local.registry.table }

  /// Whether the initial sync with other hosts has finished or timed out.
  package var isComplete: Bool { local.registry.isComplete }

  /// Restarts the initial sync timeout, because restoring containers may have used it up.
  package func awaitNeighbours() {
    guard !local.registry.isComplete else { return }
    gossiper.syncTimer = InitialSyncTimer(at: dependencies.clock().time, hasNeighbours: true)
  }

  /// Takes ownership of the running DNS server.
  package func begin(_ server: NameServer, after inherited: DNSSockets? = nil) {
    self.server.begin(server, after: inherited, table: table)
  }

  /// See `DNSServerDriver.yield`.
  package func yield() -> DNSSockets? { server.yield() }

  package func recordFailure(_ error: NameServerError) { server.recordFailure(error) }

  package func end() { server.end() }

  private func publish() {
    server.publish(table)
    clusterNamesSchedule.isStale = true
  }

  /// Gossips, persists and publishes pending local changes.
  private func settle(_ outbox: inout EventOutbox) {
    local.settle(&outbox)
    limitedNames.sendChanges(of: local.registry, &outbox)
    publish()
  }

  // MARK: Events

  package var deadline: MeshInstant? {
    local.registry.isComplete
      ? nil : MeshInstant(nanoseconds: UInt64(clamping: gossiper.syncTimer.deadline.nanoseconds))
  }

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    server.handle(event, &outbox)
    let serial: UInt32 = local.registry.table.serial
    remoteNames.handle(event, &local.registry, &outbox)
    if serial != local.registry.table.serial { publish() }
    gossiper.handle(event, at: now, &local.registry, &outbox)
    local.handle(event, overlayAddresses: server.overlayAddresses)
    switch event {
    case .second:
      clusterNamesSchedule.tick()
      if local.registry.table.hasAnsweredMembers { outbox.send(.replicator(.revisionsWanted)) }
      interceptedNames.tick(
        isRegistryComplete: isComplete, isAttached: server.resolverClients.hasInterface)
      return
    case .containersChanged, .outsideSubnets, .routeCollisions: return publish()
    case .gossipDelivered(let message) where Self.channels.contains(message.channel): break
    case .presence(let change) where !change.affects(\.present) && !change.affects(\.limited):
      return
    case .grantsInForce, .presence, .viewReceived(.names, _, _):
      limitedNames.handle(event, &local.registry, &outbox)
      if case .viewReceived = event, limitedNames.isLimited {
        gossiper.syncTimer.handle(at: now.time)
      }
    case .serviceAddressesChanged(let changes):
      // Services of labels, named NAME@SUBNET, arrive as `DNSControlRequest.networkService`.
      // Imports are named likewise, and arrive as `DNSControlRequest.imports`.
      local.registry.setOverrides(
        changes.filter { !$0.key.contains("@") }.mapValues { $0?.address })
    case .attached, .detached, .containerAddressesChanged, .hostAddresses, .overlayAddresses,
      .addressesLost, .addressesDisconnected, .configured, .minute, .due:
      break
    default: return
    }
    settle(&outbox)
  }

  package func handle(_ request: DNSControlRequest, _ outbox: inout EventOutbox) {
    switch request {
    case .inNamespace(let number, let name):
      server.resolverClients.setNamespace(number, behind: name)
    case .networkService(let name, let subnet, let address, let replicas):
      local.registry.setOverride(name, in: subnet, to: address, replicas: replicas)
      publish()
    case .serviceReplicas(let changes):
      local.registry.setReplicas(changes)
      publish()
    case .imports(let addresses):
      local.registry.setImports(addresses)
      publish()
    case .egressPolicies(let policies):
      guard policies != server.egressPolicies else { return }
      server.egressPolicies = policies
      publish()
      server.exposeToServers(&outbox)
    case .namesWanted(let names):
      let known = names.map { ($0, addresses(ofName: $0).sorted { $0.bits < $1.bits }) }
      outbox.send(.targetsResolved(Dictionary(uniqueKeysWithValues: known)))
    }
  }

  package var hostAddressClaims: [HostAddressClaim] { server.serverSubnets.map { .take(in: $0) } }

  /// Containers may share a name, so their names are no claims.
  package func updateClaims(in catalog: inout ClaimCatalog) {}
  package func apply(_ plan: ClaimPlan, _ outbox: inout EventOutbox) {}

  package func serverReported(_ note: NameServerEvent, _ outbox: inout EventOutbox) {
    server.record(note)
    settle(&outbox)
  }

  // MARK: Requests

  package func hostnames(_ typed: [String]) throws(ControlPlaneError) -> [String] {
    try local.hostnames(typed)
  }

  package func container(called text: String?) -> String {
    local.container(called: text)
  }

  package func container(of report: AttachmentReport) -> String {
    local.container(of: report)
  }

  package func hostnames(of container: String) -> [String] {
    local.registry.hostnames(of: container)
  }

  package func hostnames(at address: IPv4Address) -> [String] {
    local.registry.hostnames(at: address)
  }

  /// The addresses of containers on unreachable hosts.
  package var retainedAddresses: [IPv4Address] { local.registry.addressesOfUnreachableHosts }

  /// Sets the resolver options that the runtime requested for a container interface.
  package func choose(_ options: ResolverOptions, for mac: MACAddress, _ outbox: inout EventOutbox)
  {
    server.resolverClients.choose(options, for: mac, &outbox)
    publish()
  }

  /// Records Docker's settings for a container, whose Weft interfaces have these host ends. Nil
  /// means that the container is not running.
  package func record(_ networking: DockerNetworking?, of container: String, behind ends: [String])
  {
    guard let networking else {
      return interceptedNames.forget(container, isAttached: server.resolverClients.hasInterface)
    }
    interceptedNames.record(networking, of: container, behind: ends)
    for interface in ends { server.resolverClients.record(networking, behind: interface) }
    publish()
  }

  /// See `InterceptedNames.take`.
  package func takeInterceptedNames(_ outbox: inout EventOutbox) -> [String: [String]]? {
    // The names of the previous daemon's containers need those containers' ports.
    guard !local.isRestoring, let taken = interceptedNames.take(from: local.registry, &outbox)
    else {
      return nil
    }
    if server.resolverClients.setPins(taken.mapValues(\.pins)) { publish() }
    return taken.mapValues(\.names)
  }

  /// Returns the names that only Weft may answer for Docker's containers; nil if no update is due.
  package func takeClusterNames(isFinal: Bool) -> ClusterNames? {
    guard clusterNamesSchedule.take(nameCount: table.count, isFinal: isFinal) else { return nil }
    let searchLists: [[String]] = interceptedNames.searchLists
    guard !searchLists.isEmpty else { return ClusterNames() }
    return local.registry.clusterNames(
      for: server.clients.containers.values, searchLists: searchLists)
  }

  /// Returns the network from which a local container gets a short name, if that is one network.
  package func subnet(answering text: String, for client: IPv4Address) -> IPv4Prefix? {
    guard let name: DomainName = qualified(short: text) else { return nil }
    return server.clients.containers[client]?.subnet(answering: name, in: local.registry.table)
  }

  /// Looks up a name without dots for the local container at `client`. See
  /// `DNSClientProfile.network(withholding:in:)`.
  package func network(withholding text: String, from client: IPv4Address) -> String? {
    guard let name: DomainName = qualified(short: text) else { return nil }
    return server.clients.containers[client]?.network(withholding: name, in: local.registry.table)
  }

  private func qualified(short text: String) -> DomainName? {
    text.contains(".") ? nil : DomainName("\(text).\(options.zone.domain)")
  }

  /// Records Docker's configured DNS servers, and whether containers on its bridges query weftd.
  package func recordDocker(
    servers: [UnderlayAddress], isAskedOnHost: Bool, _ outbox: inout EventOutbox
  ) {
    server.resolverClients.dockerServers = servers
    interceptedNames.isResolverDefault = servers.first?.ipv4 == OverlayDNS.resolverAddress
    publish()
    server.setAskedOnHost(isAskedOnHost, &outbox)
  }

  /// See `NameRegistry.prefer`.
  package func prefer(_ address: IPv4Prefix, of hostname: String) {
    local.registry.prefer(address, of: hostname)
    publish()
  }

  // MARK: Changes of records, which `LocalNameKeeper` describes

  package func give(
    _ typed: [String]?, to report: AttachmentReport, isReplacing: Bool, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) {
    defer { settle(&outbox) }
    try local.give(typed, to: report, isReplacing: isReplacing, &outbox)
  }

  package func add(
    _ hostname: String, _ addresses: [IPv4Address], for container: String, isCommon: Bool,
    _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) -> [GossipedDNSRecord] {
    defer { settle(&outbox) }
    return try local.add(hostname, addresses, for: container, isCommon: isCommon, &outbox)
  }

  package func add(
    _ request: DNSRecordRequest, isCommon: Bool, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) -> [GossipedDNSRecord] {
    defer { settle(&outbox) }
    return try local.add(request, isCommon: isCommon, &outbox)
  }

  package func set(
    _ requests: [DNSRecordRequest], exist: Bool, _ outbox: inout EventOutbox
  ) -> [ControlPlaneError?] {
    defer { settle(&outbox) }
    return local.set(requests, exist: exist)
  }

  package func remove(
    _ hostname: String?, _ address: IPv4Address?, of container: String?, _ outbox: inout EventOutbox
  ) -> Int {
    defer { settle(&outbox) }
    return local.remove(container: container, hostname: hostname, address: address)
  }

  package func remove(
    _ request: DNSRecordRequest, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) -> Int {
    defer { settle(&outbox) }
    return try local.remove(request)
  }

  package func balance(
    _ request: DNSBalanceRequest, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) {
    defer { settle(&outbox) }
    try local.balance(request, &outbox)
  }

  // MARK: Reports

  /// All records, including tombstones.
  var entries: [GossipedDNSRecord] { local.registry.entries }

  /// Returns this host's records of an external machine.
  package func entries(
    of name: String, at addresses: [IPv4Address]
  ) throws(ControlPlaneError) -> [GossipedDNSRecord] {
    local.entries(of: try hostnames([name])[0], at: addresses, for: "\(Owner.external)")
  }

  /// This host's records for external machines and for itself.
  package var entriesOfMachines: [GossipedDNSRecord] {
    let owners: [String] = [GossipedDNSRecord.outsideContainer, AddressOwnerReport.host]
    return entries.filter {
      $0.isLive && $0.origin == local.registry.name && owners.contains($0.container)
    }
  }

  /// Performs a forward or reverse lookup in the overlay's DNS table.
  package func lookUp(_ text: String) -> [String] {
    if let address = IPv4Address(text) {
      return local.registry.table.name(of: address).map { ["\($0)"] } ?? []
    }
    var found: [IPv4Address] = addresses(ofName: text)
    if found.isEmpty, text.lowercased().hasPrefix(MemberNames.listPrefix),
      let service = try? hostnames([String(text.dropFirst(MemberNames.listPrefix.count))]).first
    {
      found = DomainName(service).map(local.registry.table.members) ?? []
    }
    return found.map(\.description)
  }

  private func addresses(ofName text: String) -> [IPv4Address] {
    guard let name = (try? hostnames([text]))?.first.flatMap({ DomainName($0) }) else { return [] }
    return local.registry.table.addresses(of: name) ?? []
  }

  /// The DNS status, without records.
  package var report: DNSStatusReport {
    var report: DNSStatusReport = server.report(of: local.registry)
    report.add(gossiper.problems + interceptedNames.problems)
    return report
  }

  /// Returns the DNS status with all records and, if `withRemoved`, tombstones.
  package func report(withRemoved: Bool, origin: (PeerName) -> PeerReference) -> DNSStatusReport {
    var report: DNSStatusReport = self.report
    report.entries = entries.filter { withRemoved || $0.isLive }
      .map { DNSEntryReport($0, origin: origin($0.origin)) }
    return report
  }
}

extension DNSEntryReport {
  package init(_ entry: GossipedDNSRecord, origin: PeerReference) {
    self.init(
      hostname: entry.hostname, address: entry.address, container: entry.container,
      origin: origin, version: entry.version, removedAt: entry.tombstone)
  }
}
