// SPDX-License-Identifier: Apache-2.0

package import Claims
package import Components
internal import Config
package import DNS
package import DNSAPI
package import HostAPI
internal import IPAMAPI
package import Inet
internal import Logging
package import Mesh
package import NameServer
internal import Store

/// Maintains the DNS records of local and remote containers and publishes them to the DNS server.
///
/// It feeds events to `NameRegistry`, which replicates the records. The server answers from the
/// last published table and never blocks on this component.
package final class DNSController: Component, ClaimSource {
  package static let channels = NameGossipChannel.allCases.map { GossipChannel($0.rawValue) }

  private let dependencies: Dependencies
  private var audits = AuditSchedule()
  private let options: DNSOptions
  private var registry: NameRegistry
  private var digests = DNSGossipDigests()
  /// Nil until started, and in simulations.
  private var server: NameServer?
  private var serverStatus = DNSServerStatus()
  private var syncTimer: InitialSyncTimer
  private var namedContainers = NamedContainers()
  /// True until the attachments of the previous daemon have been taken over.
  private var isRestoring: Bool = true
  /// False until the first `Event.second`, which restores the host's addresses after a boot.
  private var hasTicked: Bool = false
  private var resolverClients: DNSClientProfileBuilder
  /// The last profiles from `resolverClients`.
  private var clients = DNSClientProfiles()
  private var egressPolicies: [IPv4Address: DNSEgressPolicy] = [:]
  /// The subnets in which `exposeToServers` has asked for a host address.
  private var serverSubnets: Set<IPv4Prefix> = []
  private var interceptedNames: InterceptedNames
  private var remoteNames: RemoteNameKeeper
  private var stoppedNames = StoppedNameAnnouncer()
  private var limitedNames = LimitedHostNames()
  private var listeners: ResolverAddressBinder
  private var globalNames: Set<GlobalDNSName> = []
  private var clockSkew = ClockSkewTracker()
  /// The host's own addresses on the overlay.
  private var overlayAddresses: [IPv4Address] = []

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
    resolverClients = DNSClientProfileBuilder(
      options, defaultSubnet: defaultSubnet, saved: saved.resolvers, host: dependencies.host)
    resolverClients.setPins(saved.intercepted.mapValues(\.pins))
    interceptedNames = InterceptedNames(saved: saved.intercepted)
    listeners = ResolverAddressBinder(dependencies)
    registry = NameRegistry(
      name: name, zone: options.zone,
      saved: saved.names.map {
        GossipedDNSRecord(
          hostname: $0.hostname, container: $0.container, origin: name, address: $0.address)
      }, hasLostState: !saved.isKnown, random: random)
    remoteNames = RemoteNameKeeper(saved: saved.remote, &registry)
    let now = dependencies.clock().time
    syncTimer = InitialSyncTimer(at: now, hasNeighbours: hasNeighbours)
    registry.isComplete = syncTimer.isOver(at: now)
    for rule in saved.rules.sorted(by: { $0.since < $1.since }) { restore(rule) }
    globalNames = Set(saved.common.values)
    for name in globalNames {
      try? registry.setCommon(true, name.hostname, at: name.address, wallClock: wallClock)
    }
  }

  private func restore(_ rule: StoredDNSBalancingRule) {
    do throws(NameRegistryError) {
      if let address = rule.address {
        try registry.setWeight(
          rule.value, of: rule.hostname, at: address, wallClock: rule.since)
      } else {
        try registry.setBalancing(
          BalancingPolicy(number: UInt64(rule.value)), of: rule.hostname, wallClock: rule.since)
      }
    } catch {
      dependencies.logger.error("a rule is lost", metadata: ["problem": "\(error)"])
    }
  }

  /// Unix time in seconds.
  private var wallClock: Int64 { Int64(dependencies.wallClock()) }

  /// The current DNS table, for starting the server.
  package var table: NameTable { registry.table }

  /// Whether the initial sync with other hosts has finished or timed out.
  package var isComplete: Bool { registry.isComplete }

  /// Restarts the initial sync timeout, because restoring containers may have used it up.
  package func awaitNeighbours() {
    guard !registry.isComplete else { return }
    syncTimer = InitialSyncTimer(at: dependencies.clock().time, hasNeighbours: true)
  }

  /// Takes ownership of the running DNS server.
  package func begin(_ server: NameServer, after inherited: DNSSockets? = nil) {
    self.server = server
    // Publish client profiles first, because inherited sockets may already have queued queries.
    publish()
    listeners.begin(server, after: inherited)
    listeners.track()
    listen()
  }

  /// Hands the sockets to a new daemon. Queries already forwarded upstream are still answered.
  package func yield() -> DNSSockets? {
    guard let server else { return nil }
    var sockets: DNSSockets = listeners.yield()
    (sockets.ofHost, sockets.ofResolver) = server.yield()
    return sockets
  }

  /// Publishes the records and client profiles to the server.
  private func publish() {
    guard let server else { return }
    let changed: DNSClientProfiles? = resolverClients.takeClients()
    clients = changed ?? clients
    var table: NameTable = registry.table
    table.zone.ranges += resolverClients.outsideSubnets
    table.clients = clients
    table.clients.egress = egressPolicies
    server.publish(table)
    // Add routes after publishing, or a new client could be answered with the wrong profile.
    if changed != nil { listeners.serve(resolverClients.addresses) }
  }

  package func recordFailure(_ error: NameServerError) {
    serverStatus.recordFailure(error.description)
    dependencies.logger.error("cannot serve DNS", metadata: ["problem": "\(error)"])
  }

  package func end() {
    listeners.end()
    server?.stop()
    server = nil
  }

  // MARK: Events

  package var deadline: MeshInstant? {
    registry.isComplete
      ? nil : MeshInstant(nanoseconds: UInt64(clamping: syncTimer.deadline.nanoseconds))
  }

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    audits.observe(event)
    resolverClients.handle(event, &outbox)
    let serial: UInt32 = registry.table.serial
    remoteNames.handle(event, &registry, &outbox)
    if serial != registry.table.serial { publish() }
    switch event {
    case .second:
      hasTicked = true
      if registry.table.hasAnsweredMembers { outbox.send(.replicator(.revisionsWanted)) }
      exposeToServers(&outbox)
      interceptedNames.tick(
        isRegistryComplete: isComplete, isAttached: resolverClients.hasInterface)
      if audits.isDue || listeners.needsRetry { listeners.track() }
      return
    case .hostMAC: return listeners.track()
    case .containersChanged, .outsideSubnets, .routeCollisions: return publish()
    case .gossipDelivered(let message):
      guard let channel = NameGossipChannel(message.channel) else { return }
      handle(message, on: channel, at: now, &outbox)
    case .stateWanted(let wanted, let audience):
      guard let channel = NameGossipChannel(wanted) else { return }
      for payload in digests.state(of: channel, in: registry, for: audience, wallClock: wallClock) {
        outbox.send(.peers(.sendGossip(wanted, payload, to: audience)))
      }
      return
    case .digestWanted(let wanted):
      guard let channel = NameGossipChannel(wanted) else { return }
      let digest: GossipDigest = digests.digest(of: channel, in: registry, wallClock: wallClock)
      return outbox.send(.peers(.digest(wanted, digest)))
    case .peersFound, .peersRestarting: break
    case .grantsInForce, .viewPeers, .viewReceived(.names, _, _):
      limitedNames.handle(event, &registry, &outbox)
      if case .viewReceived = event, limitedNames.isLimited { syncTimer.handle(at: now.time) }
    case .peersForgotten(let peers):
      digests.forget(peers)
      for peer in peers { clockSkew.forget(peer) }
    case .attached(let report):
      track(container(of: report), report.addresses, behind: report.hostInterface)
    case .detached(let report, _): forget(report)
    case .containerAddressesChanged(let changes):
      stoppedNames.record(changes, &registry, wallClock: wallClock)
    case .hostAddresses(let prefixes):
      resolverClients.exposed = prefixes
      track(AddressOwnerReport.host, prefixes, behind: "weft0")
    case .overlayAddresses(let prefixes):
      overlayAddresses = prefixes.map(\.address)
      listeners.track()
      listen()
    case .serviceAddressesChanged(let changes):
      // Services of labels, named NAME@SUBNET, arrive as `DNSControlRequest.networkService`.
      // Imports are named likewise, and arrive as `DNSControlRequest.imports`.
      registry.setOverrides(changes.filter { !$0.key.contains("@") }.mapValues { $0?.address })
    case .configured:
      isRestoring = false
      removeStaleNames()
    case .minute:
      registry.sweep(wallClock: wallClock)
      clockSkew.age()
      if hasTicked { removeHostNames() }
    case .due: registry.isComplete = registry.isComplete || syncTimer.isOver(at: now.time)
    default: return
    }
    settle(&outbox)
  }

  package func handle(_ request: DNSControlRequest, _ outbox: inout EventOutbox) {
    switch request {
    case .inNamespace(let number, let name): resolverClients.setNamespace(number, behind: name)
    case .networkService(let name, let subnet, let address, let replicas):
      registry.setOverride(name, in: subnet, to: address, replicas: replicas)
      publish()
    case .serviceReplicas(let changes):
      registry.setReplicas(changes)
      publish()
    case .imports(let addresses):
      registry.setImports(addresses)
      publish()
    case .egressPolicies(let policies):
      guard policies != egressPolicies else { return }
      egressPolicies = policies
      publish()
      exposeToServers(&outbox)
    case .namesWanted(let names):
      let known = names.map { ($0, addresses(ofName: $0).sorted { $0.bits < $1.bits }) }
      outbox.send(.targetsResolved(Dictionary(uniqueKeysWithValues: known)))
    }
  }

  /// Egress by name needs the responses to pass through the host, which therefore needs an address
  /// in the subnet of a container's DNS server.
  private func exposeToServers(_ outbox: inout EventOutbox) {
    let needed = Set(
      egressPolicies.compactMap { address, policy in
        policy.allowed == nil ? nil : clients.containers[address]?.unreachableServerSubnet
      })
    if needed != serverSubnets { outbox.send(.claimsChanged) }
    serverSubnets = needed
  }

  package var hostAddressClaims: [HostAddressClaim] { serverSubnets.map { .take(in: $0) } }

  /// Containers may share a name, so their names are no claims.
  package func updateClaims(in catalog: inout ClaimCatalog) {}
  package func apply(_ plan: ClaimPlan, _ outbox: inout EventOutbox) {}

  package func serverReported(_ note: NameServerEvent, _ outbox: inout EventOutbox) {
    serverStatus.record(note, dependencies.logger)
    settle(&outbox)
  }

  private func handle(
    _ message: GossipMessage, on channel: NameGossipChannel, at now: MeshInstant,
    _ outbox: inout EventOutbox
  ) {
    do throws(NameRegistryError) {
      let onward = try registry.handle(
        message.payload, on: channel, by: message.way == .broadcast ? .broadcast : .gossip,
        wallClock: wallClock)
      for payload in onward where message.way != .unicast {
        outbox.send(.peers(.sendGossip(message.channel, payload, to: message.onward)))
      }
    } catch {
      guard case .clock = error else {
        return outbox.send(.peers(.refuse(message, problem: error.description)))
      }
      // Keep the connection: forwarding matters more than DNS.
      if clockSkew.record(error, of: message.neighbour) {
        dependencies.logger.warning("DNS records rejected", metadata: ["problem": "\(error)"])
      }
      return
    }
    if channel == .names { clockSkew.forget(message.neighbour) }
    if channel == .names { syncTimer.handle(at: now.time) }
  }

  /// Gossips, persists and publishes pending local changes.
  private func settle(_ outbox: inout EventOutbox) {
    let news = registry.takeUpdates(wallClock: wallClock)
    var gossipPayloads: [NameGossipPayload] = news.gossipPayloads
    for name in news.entries.lazy.filter({ !$0.isLive }).map(GlobalDNSName.init)
    where globalNames.contains(name) {
      guard !registry.entries(of: name.hostname).contains(where: { GlobalDNSName($0) == name })
      else {
        continue
      }
      try? setCommon(false, name, &outbox)
    }
    stoppedNames.update(news.entries.map(\.address), &registry, wallClock: wallClock)
    if !news.entries.isEmpty { gossipPayloads += registry.takeGossipPayloads(wallClock: wallClock) }
    for saying in gossipPayloads {
      outbox.send(
        .peers(.sendGossip(GossipChannel(saying.channel.rawValue), saying.payload, to: .everybody)))
    }
    if !news.entries.isEmpty {
      outbox.save(news.entries.map { StoreChange($0) })
      outbox.send(.replicator(.named(news.entries)))
    }
    limitedNames.sendChanges(of: registry, &outbox)
    publish()
  }

  private func setCommon(
    _ isCommon: Bool, _ name: GlobalDNSName, _ outbox: inout EventOutbox
  ) throws(NameRegistryError) {
    guard globalNames.contains(name) != isCommon else { return }
    try registry.setCommon(isCommon, name.hostname, at: name.address, wallClock: wallClock)
    if isCommon { globalNames.insert(name) } else { globalNames.remove(name) }
    outbox.save([StoreChange(.commonName, name.key, isCommon ? name : nil)])
  }

  /// Records a container's addresses and removes the DNS records of those that it has lost.
  private func track(
    _ container: String, _ prefixes: [IPv4Prefix], behind interface: String
  ) {
    for address in namedContainers.record(container, prefixes.map(\.address), behind: interface) {
      registry.remove(container: container, address: address, wallClock: wallClock)
    }
  }

  /// Removes a detached container's records. Its ID or addresses may already have been reused.
  private func forget(_ report: AttachmentReport) {
    if let container = namedContainers.recordEnd(behind: report.hostInterface) {
      let gone: [IPv4Address?] =
        namedContainers.isPresent(container) ? report.addresses.map(\.address) : [nil]
      for address in gone {
        registry.remove(container: container, address: address, wallClock: wallClock)
      }
    }
    // Docker containers' records are keyed by Docker ID, so remove them by address.
    guard report.isDockerEndpoint else { return }
    for prefix in report.addresses where !namedContainers.hasAddress(prefix.address) {
      registry.remove(address: prefix.address, wallClock: wallClock)
    }
  }

  /// Removes the host's records for addresses that it no longer has.
  private func removeHostNames() {
    for address in registry.addresses(ofContainer: AddressOwnerReport.host)
    where !overlayAddresses.contains(address) {
      registry.remove(container: AddressOwnerReport.host, address: address, wallClock: wallClock)
    }
  }

  /// Removes the records of containers that exited while weftd was down.
  private func removeStaleNames() {
    for container in registry.containers {
      let isGone =
        Owner(container).isNamespace
        ? !namedContainers.isPresent(container)
        : Owner(container).dockerID != nil
          && !registry.addresses(ofContainer: container).contains(where: namedContainers.hasAddress)
      if isGone { registry.remove(container: container, wallClock: wallClock) }
    }
    moveIntoDomain()
  }

  /// Moves records from a previously configured domain into the current one.
  private func moveIntoDomain() {
    let domain = options.zone.domain
    for container in registry.containers {
      for hostname in registry.hostnames(of: container)
      where DomainName(hostname)?.isWithin(domain) == false {
        let addresses = registry.entries(of: hostname).filter { $0.container == container }
        let label = hostname.prefix { $0 != "." }
        for entry in addresses {
          _ = try? registry.add("\(label).\(domain)", entry.address, for: container)
        }
        registry.remove(container: container, hostname: hostname, wallClock: wallClock)
      }
    }
  }

  private func listen() {
    let more: [IPv4Address] =
      overlayAddresses + (listeners.isOnHost ? [OverlayDNS.resolverAddress] : [])
    let wanted =
      isEverywhere ? [DNSController.anyAddress] : Set(options.config.addresses).union(more)
    serverStatus.expect(wanted)
    server?.listen(at: wanted)
  }

  private static let anyAddress = IPv4Address(bits: 0)

  /// Whether the server is configured to listen on 0.0.0.0.
  private var isEverywhere: Bool { options.config.addresses.contains(DNSController.anyAddress) }

  // MARK: Requests

  /// Converts user-supplied names to fully qualified ones. Throws for the first invalid name.
  package func hostnames(_ typed: [String]) throws(ControlPlaneError) -> [String] {
    try typed.map { (text) throws(ControlPlaneError) in
      let domain = options.zone.domain
      do throws(NameRegistryError) { _ = try registry.fullName(text) } catch { throw .name(error) }
      guard let name = DomainName(text) else { throw .name(.hostname(text)) }
      if name.labels.count == 1, !text.hasSuffix(".") { return "\(text).\(domain)" }
      guard name.isWithin(domain), name != domain else {
        throw .request(
          RequestValidationError(
            "'\(text)' is not within \(domain)", field: "hostname",
            accepted: "a name like c1, or c1.\(domain)"))
      }
      return text.hasSuffix(".") ? text : "\(text)."
    }
  }

  /// Resolves a user-supplied container name to its ID. Nil stands for an external machine.
  package func container(called text: String?) -> String {
    text.map(namedContainers.container(called:)) ?? GossipedDNSRecord.outsideContainer
  }

  /// Returns the container ID under which an attachment's records are stored.
  ///
  /// An interface renamed before a restart is matched by namespace and address instead.
  package func container(of report: AttachmentReport) -> String {
    let usual = namedContainers.identifier(of: report)
    let addresses = Set(report.addresses.map(\.address))
    guard isRestoring, !namedContainers.isPresent(usual), registry.hostnames(of: usual).isEmpty
    else { return usual }
    return registry.containers.first { container in
      Owner(container).isInterface(ofNamespace: report.netns)
        && !registry.addresses(ofContainer: container).isDisjoint(with: addresses)
    } ?? usual
  }

  package func hostnames(of container: String) -> [String] { registry.hostnames(of: container) }

  package func hostnames(at address: IPv4Address) -> [String] { registry.hostnames(at: address) }

  /// The addresses of containers on unreachable hosts.
  package var retainedAddresses: [IPv4Address] { registry.addressesOfUnreachableHosts }

  /// Sets the resolver options that the runtime requested for a container interface.
  package func choose(_ options: ResolverOptions, for mac: MACAddress, _ outbox: inout EventOutbox)
  {
    resolverClients.choose(options, for: mac, &outbox)
    publish()
  }

  /// Records Docker's settings for a container, whose Weft interfaces have these host ends. Nil
  /// means that the container is not running.
  package func record(_ networking: DockerNetworking?, of container: String, behind ends: [String])
  {
    guard let networking else {
      return interceptedNames.forget(container, isAttached: resolverClients.hasInterface)
    }
    interceptedNames.record(networking, of: container, behind: ends)
    for interface in ends { resolverClients.record(networking, behind: interface) }
    publish()
  }

  /// See `InterceptedNames.take`.
  package func takeInterceptedNames(_ outbox: inout EventOutbox) -> [String: [String]]? {
    // The names of the previous daemon's containers need those containers' ports.
    guard !isRestoring, let taken = interceptedNames.take(from: registry, &outbox) else {
      return nil
    }
    if resolverClients.setPins(taken.mapValues(\.pins)) { publish() }
    return taken.mapValues(\.names)
  }

  /// Returns the network from which a local container gets a short name, if that is one network.
  package func subnet(answering text: String, for client: IPv4Address) -> IPv4Prefix? {
    guard !text.contains("."), let name = DomainName("\(text).\(options.zone.domain)") else {
      return nil
    }
    return clients.containers[client]?.subnet(answering: name, in: registry.table)
  }

  /// Records Docker's configured DNS servers, and whether containers on its bridges query weftd.
  package func recordDocker(
    servers: [UnderlayAddress], isAskedOnHost: Bool, _ outbox: inout EventOutbox
  ) {
    resolverClients.dockerServers = servers
    interceptedNames.isResolverDefault = servers.first?.ipv4 == OverlayDNS.resolverAddress
    publish()
    guard isAskedOnHost != listeners.isOnHost else { return }
    listeners.setOnHost(isAskedOnHost)
    listen()
    outbox.send(.firewall(.bridgesResolver(isAskedOnHost ? OverlayDNS.resolverAddress : nil)))
  }

  /// Adds a record for each address and returns the entries.
  ///
  /// If `isCommon`, the short name resolves on all networks.
  package func add(
    _ hostname: String, _ addresses: [IPv4Address], for container: String, isCommon: Bool,
    _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) -> [GossipedDNSRecord] {
    defer { settle(&outbox) }
    // Docker's start event arrives with a delay, and the container may have exited since.
    guard Owner(container).dockerID == nil || addresses.allSatisfy(namedContainers.hasAddress)
    else {
      throw .notAttached(String(container.prefix(12)))
    }
    do throws(NameRegistryError) {
      for address in addresses { try registry.add(hostname, address, for: container) }
      // Names of external machines and of the host are implicitly global.
      if isCommon, container != GossipedDNSRecord.outsideContainer,
        container != AddressOwnerReport.host
      {
        for entry in registry.entries(of: hostname) where addresses.contains(entry.address) {
          try setCommon(true, GlobalDNSName(entry), &outbox)
        }
      }
    } catch {
      throw .name(error)
    }
    return registry.entries(of: hostname).filter {
      $0.container == container && addresses.contains($0.address) && $0.origin == registry.name
    }
  }

  /// Adds or removes many names of external machines with one update. Returns each one's error.
  package func setExternal(
    _ records: [(name: String, address: IPv4Address)], exist: Bool, _ outbox: inout EventOutbox
  ) -> [ControlPlaneError?] {
    defer { settle(&outbox) }
    let container: String = GossipedDNSRecord.outsideContainer
    let now: Int64 = wallClock
    let fullNames: [Result<String, ControlPlaneError>] = records.map { record in
      Result { () throws(ControlPlaneError) in try hostnames([record.name])[0] }
    }
    return registry.batch { registry in
      zip(fullNames, records.map(\.address)).map { (name, address) -> ControlPlaneError? in
        switch name {
        case .failure(let error): return error
        case .success(let hostname) where exist:
          do throws(NameRegistryError) { try registry.add(hostname, address, for: container) } catch
          { return .name(error) }
        case .success(let hostname):
          registry.remove(
            container: container, hostname: hostname, address: address, wallClock: now)
        }
        return nil
      }
    }
  }

  /// See `NameRegistry.prefer`.
  package func prefer(_ address: IPv4Prefix, of hostname: String) {
    registry.prefer(address, of: hostname)
    publish()
  }

  /// Removes the local records that match all non-nil arguments and returns their count.
  package func remove(
    _ hostname: String?, _ address: IPv4Address?, of container: String?, _ outbox: inout EventOutbox
  ) -> Int {
    defer { settle(&outbox) }
    return registry.remove(
      container: container, hostname: hostname, address: address, wallClock: wallClock)
  }

  /// Sets a name's balancing policy, unless nil, and the weights of its addresses on all hosts.
  package func balance(
    _ request: DNSBalanceRequest, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) {
    let hostname: String = try hostnames([request.hostname])[0]
    defer { settle(&outbox) }
    let since = wallClock
    var changes: [StoreChange] = []
    do throws(NameRegistryError) {
      if let mode = request.balancing, let balancing = BalancingPolicy(rawValue: mode.rawValue) {
        try registry.setBalancing(balancing, of: hostname, wallClock: since)
        changes.append(
          .rule(
            StoredDNSBalancingRule(
              hostname: hostname, address: nil, value: balancing.number, since: since)))
      }
      for (address, weight) in request.weights.sorted(by: { $0.key.bits < $1.key.bits }) {
        try registry.setWeight(weight, of: hostname, at: address, wallClock: since)
        changes.append(
          .rule(
            StoredDNSBalancingRule(
              hostname: hostname, address: address, value: weight, since: since)))
      }
    } catch {
      throw .name(error)
    }
    outbox.save(changes)
  }
}

// MARK: - Reports

extension DNSController {
  /// All records, including tombstones.
  var entries: [GossipedDNSRecord] { registry.entries }

  /// This host's records for external machines and for itself.
  package var entriesOfMachines: [GossipedDNSRecord] {
    let owners: [String] = [GossipedDNSRecord.outsideContainer, AddressOwnerReport.host]
    return entries.filter {
      $0.isLive && $0.origin == registry.name && owners.contains($0.container)
    }
  }

  /// Performs a forward or reverse lookup in the overlay's DNS table.
  package func lookUp(_ text: String) -> [String] {
    if let address = IPv4Address(text) {
      return registry.table.name(of: address).map { ["\($0)"] } ?? []
    }
    var found: [IPv4Address] = addresses(ofName: text)
    if found.isEmpty, text.lowercased().hasPrefix(MemberNames.listPrefix),
      let service = try? hostnames([String(text.dropFirst(MemberNames.listPrefix.count))]).first
    {
      found = DomainName(service).map(registry.table.members) ?? []
    }
    return found.map(\.description)
  }

  private func addresses(ofName text: String) -> [IPv4Address] {
    guard let name = (try? hostnames([text]))?.first.flatMap({ DomainName($0) }) else { return [] }
    return registry.table.addresses(of: name) ?? []
  }

  /// The DNS status, without records.
  package var report: DNSStatusReport {
    var report = DNSStatusReport(
      domain: "\(options.zone.domain)", isComplete: registry.isComplete,
      timeToLive: options.zone.timeToLive, port: options.config.port)
    report.resolver = listeners.servedAddress
    report.addresses = serverStatus.addresses.filter { $0 != OverlayDNS.resolverAddress }
    if serverStatus.addresses == [DNSController.anyAddress], !overlayAddresses.isEmpty {
      report.addresses = overlayAddresses
    }
    report.servers = serverStatus.servers.compactMap(\.ipv4)
    let others = serverStatus.servers.filter { $0.ipv4 == nil }.map(\.description)
    report.ipv6Servers = others.isEmpty ? nil : others
    report.count = registry.liveCount
    report.ownCount = registry.ownCount
    report.queries = server?.counts ?? DNSQueryReport()
    report.add(
      listeners.problems + serverStatus.problems + clockSkew.problems + interceptedNames.problems)
    for share in server?.quotaViolations ?? [] {
      let name = registry.table.name(of: share.client)?.description
      report.add([Problem(.dnsClientLimited, share.message(name: name))])
    }
    return report
  }
}

extension NameGossipChannel {
  fileprivate init?(_ channel: GossipChannel) { self.init(rawValue: channel.name) }
}

// MARK: - Requests

extension DNSController {
  /// Registers names for a container's newly assigned addresses: the requested names, else its
  /// existing ones, else the name of its network namespace.
  ///
  /// `isReplacing` ignores and removes the existing names.
  package func give(
    _ typed: [String]?, to report: AttachmentReport, isReplacing: Bool, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) {
    let container = self.container(of: report)
    let before = self.hostnames(of: container)
    var hostnames = isReplacing ? [] : before
    if let typed {
      hostnames = try self.hostnames(typed)
    } else if hostnames.isEmpty {
      let label = ContainerNamespace.label(report.netns)
      // Paths, PIDs and dotted names are not usable as hostnames.
      let isName = label.utf8.allSatisfy { !"/. \\".utf8.contains($0) }
      hostnames = isName ? (try? self.hostnames([label])) ?? [] : []
    }
    for hostname in before where isReplacing && !hostnames.contains(hostname) {
      _ = self.remove(hostname, nil, of: container, &outbox)
    }
    let addresses = (report.granted ?? report.addresses).map(\.address)
    for hostname in hostnames {
      _ = try self.add(hostname, addresses, for: container, isCommon: false, &outbox)
    }
  }

  /// Adds DNS records for a container or an external machine.
  package func add(
    _ request: DNSRecordRequest, isCommon: Bool, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) -> [GossipedDNSRecord] {
    let container = self.container(called: request.container)
    let typed = request.hostname ?? request.container.map(ContainerNamespace.label) ?? ""
    let hostname = try self.hostnames([typed])[0]
    let addresses =
      request.addresses.isEmpty ? namedContainers.addresses(of: container) : request.addresses
    guard !addresses.isEmpty else {
      throw request.container.map { .notAttached($0) }
        ?? .request(
          RequestValidationError("the name has no target", accepted: "addresses or a container"))
    }
    return try self.add(hostname, addresses, for: container, isCommon: isCommon, &outbox)
  }

  /// Removes the local records that match the request and returns their count.
  package func remove(
    _ request: DNSRecordRequest, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) -> Int {
    let hostname = try request.hostname.map { (text) throws(ControlPlaneError) in
      try self.hostnames([text])[0]
    }
    let container = request.container.map { self.container(called: $0) }
    let addresses = request.addresses.isEmpty ? [nil] : request.addresses.map(Optional.some)
    return addresses.reduce(0) { $0 + self.remove(hostname, $1, of: container, &outbox) }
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
