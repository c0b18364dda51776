// SPDX-License-Identifier: Apache-2.0

internal import Config
package import ControlEvents
package import ControlTypes
package import DNS
package import Inet
internal import Logging
package import Mesh
package import NameServer
package import Reports
internal import Store

/// Keeps the names of containers, here and on other hosts, and hands them to the server that
/// answers queries.
///
/// `NameRegistry` (module DNS) agrees with other hosts; this part brings it what happens. The
/// server answers from the table that it was given last, and never waits for this part.
package final class DNSController: Component {
  package static let channels = NameGossipChannel.allCases.map { GossipChannel($0.rawValue) }

  private let dependencies: Dependencies
  private let options: DNSOptions
  private var registry: NameRegistry
  private var digests = DNSGossipDigests()
  /// Nil until it was started, and in a played world.
  private var server: NameServer?
  private var condition = DNSServerStatus()
  private var exchange: InitialSyncTimer
  private var namedContainers = NamedContainers()
  private var resolverClients: ResolverClients
  /// What `resolverClients` said last.
  private var clients = DNSClientProfiles()
  private var places: ResolverBindings
  private var common: Set<GlobalDNSName> = []
  /// Peers whose names are not taken, as their clocks differ too much, with the reason.
  private var clockSkew = ClockSkewTracker()
  /// The host's own addresses on the overlay.
  private var overlayAddresses: [IPv4Address] = []

  /// Begins with what was saved, for a host of this name.
  ///
  /// A host that `hasNeighbours` to hear from does not say of a name that it does not exist before
  /// it has heard one, for a few seconds.
  package init(
    _ options: DNSOptions, name: PeerName, hasNeighbours: Bool,
    defaultSubnet: IPv4Prefix?, saved: SavedDNSState, random: any RandomNumberGenerator & Sendable,
    _ dependencies: Dependencies
  ) {
    self.dependencies = dependencies
    self.options = options
    resolverClients = ResolverClients(
      options, defaultSubnet: defaultSubnet, saved: saved.resolvers, host: dependencies.host)
    places = ResolverBindings(dependencies)
    registry = NameRegistry(
      name: name, zone: options.zone,
      saved: saved.names.map {
        NameEntry(
          hostname: $0.hostname, container: $0.container, origin: name, address: $0.address)
      }, isForgetful: !saved.isKnown, random: random)
    let now = dependencies.clock().time
    exchange = InitialSyncTimer(at: now, hasNeighbours: hasNeighbours)
    registry.isComplete = exchange.isOver(at: now)
    for rule in saved.rules.sorted(by: { $0.since < $1.since }) { restore(rule) }
    common = Set(saved.common.values)
    for name in common {
      try? registry.setCommon(true, name.hostname, at: name.address, wallClock: wallClock)
    }
  }

  private func restore(_ rule: StoredDNSRule) {
    do throws(NameError) {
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

  /// Seconds since 1970.
  private var wallClock: Int64 { Int64(dependencies.wallClock()) }

  /// What the server is to answer with when it starts.
  package var table: NameTable { registry.table }

  /// Whether the names of other hosts were heard, or are waited for no longer.
  package var isComplete: Bool { registry.isComplete }

  /// Waits for the names of other hosts from now on: taking containers over may have taken long.
  package func awaitNeighbours() {
    guard !registry.isComplete else { return }
    exchange = InitialSyncTimer(at: dependencies.clock().time, hasNeighbours: true)
  }

  /// The server runs; it is this part's from now on.
  package func begin(_ server: NameServer, after inherited: DNSSockets? = nil) {
    self.server = server
    // Queries may wait at inherited sockets, and each is to be answered as its sender's.
    publish()
    places.begin(server, after: inherited)
    places.track()
    listen()
  }

  /// Leaves the sockets to a successor; queries that other servers were asked are still answered.
  package func yield() -> DNSSockets? {
    guard let server else { return nil }
    var sockets: DNSSockets = places.yield()
    (sockets.ofHost, sockets.ofResolver) = server.yield()
    return sockets
  }

  /// Hands the server the names, and who hears which.
  private func publish() {
    guard let server else { return }
    let changed: DNSClientProfiles? = resolverClients.takeClients()
    clients = changed ?? clients
    var table: NameTable = registry.table
    table.clients = clients
    server.publish(table)
    // Only now, or a newcomer would be answered as somebody else.
    if changed != nil { places.serve(resolverClients.addresses) }
  }

  /// The server cannot be started.
  package func recordFailure(_ error: NameServerError) {
    condition.recordFailure(error.description)
    dependencies.logger.error("cannot serve DNS", metadata: ["problem": "\(error)"])
  }

  /// Ends the server.
  package func end() {
    places.end()
    server?.stop()
    server = nil
  }

  // MARK: Events

  package var deadline: MeshInstant? {
    registry.isComplete
      ? nil : MeshInstant(nanoseconds: UInt64(clamping: exchange.deadline.nanoseconds))
  }

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    resolverClients.handle(event, &outbox)
    switch event {
    case .second, .hostStation: return places.track()
    case .containersChanged: return publish()
    case .heard(let message):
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
    case .peersFound(let peers): registry.peersFound(peers)
    case .peersForgotten(let peers):
      registry.peersForgotten(peers)
      digests.forget(peers)
      for peer in peers { clockSkew.forget(peer) }
    case .attached(let report):
      track(container(of: report), report.addresses, behind: report.hostInterface)
    case .detached(let report, _): forget(report)
    case .hostAddresses(let prefixes):
      resolverClients.exposed = prefixes
      track(AddressOwnerReport.host, prefixes, behind: "weft0")
    case .overlayAddresses(let addresses):
      overlayAddresses = addresses
      places.track()
      listen()
    case .serviceAddresses(let all): registry.setOverrides(all.mapValues(\.address))
    case .configured: removeStaleNames()
    case .minute:
      registry.sweep(wallClock: wallClock)
      clockSkew.age()
      removeHostNames()
    case .due: registry.isComplete = registry.isComplete || exchange.isOver(at: now.time)
    default: return
    }
    settle(&outbox)
  }

  package func handle(_ request: DNSControlRequest, _ outbox: inout EventOutbox) {
    switch request {
    case .inNamespace(let number, let name): resolverClients.setNamespace(number, behind: name)
    case .namesWanted(let names):
      let known = names.map { ($0, addresses(ofName: $0).sorted { $0.bits < $1.bits }) }
      outbox.send(.firewall(.namesKnown(Dictionary(uniqueKeysWithValues: known))))
    }
  }

  package func serverReported(_ note: NameServerEvent, _ outbox: inout EventOutbox) {
    condition.record(note, dependencies.logger)
    settle(&outbox)
  }

  private func handle(
    _ message: GossipMessage, on channel: NameGossipChannel, at now: MeshInstant,
    _ outbox: inout EventOutbox
  ) {
    do throws(NameError) {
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
      // Frames still pass: that is worth more than names.
      if clockSkew.record(error, of: message.neighbour) {
        dependencies.logger.warning("DNS records rejected", metadata: ["problem": "\(error)"])
      }
      return
    }
    if channel == .names { clockSkew.forget(message.neighbour) }
    if channel == .names { exchange.handle(at: now.time) }
  }

  /// Tells everybody what this host has changed, has it written down, and publishes it.
  private func settle(_ outbox: inout EventOutbox) {
    let news = registry.takeUpdates(wallClock: wallClock)
    var gossipPayloads: [NameGossipPayload] = news.gossipPayloads
    for name in news.entries.lazy.filter({ !$0.isLive }).map(GlobalDNSName.init)
    where common.contains(name) {
      guard !registry.entries(of: name.hostname).contains(where: { GlobalDNSName($0) == name })
      else {
        continue
      }
      try? setCommon(false, name, &outbox)
    }
    if !news.entries.isEmpty { gossipPayloads += registry.takeGossipPayloads(wallClock: wallClock) }
    for saying in gossipPayloads {
      outbox.send(
        .peers(.sendGossip(GossipChannel(saying.channel.rawValue), saying.payload, to: .everybody)))
    }
    if !news.entries.isEmpty {
      outbox.save(news.entries.map { StoreChange($0) })
      outbox.send(.directory(.named(news.entries)))
    }
    publish()
  }

  private func setCommon(
    _ isCommon: Bool, _ name: GlobalDNSName, _ outbox: inout EventOutbox
  ) throws(NameError) {
    guard common.contains(name) != isCommon else { return }
    try registry.setCommon(isCommon, name.hostname, at: name.address, wallClock: wallClock)
    if isCommon { common.insert(name) } else { common.remove(name) }
    outbox.save([StoreChange(.commonName, name.key, isCommon ? name : nil)])
  }

  /// Takes the names of addresses that somebody has no more.
  private func track(
    _ container: String, _ prefixes: [IPv4Prefix], behind interface: String
  ) {
    for address in namedContainers.record(container, prefixes.map(\.address), behind: interface) {
      registry.remove(container: container, address: address, wallClock: wallClock)
    }
  }

  /// Takes the names of a container that has ended; another one may be in its place already.
  private func forget(_ report: AttachmentReport) {
    if let container = namedContainers.recordEnd(behind: report.hostInterface) {
      let gone: [IPv4Address?] =
        namedContainers.isPresent(container) ? report.addresses.map(\.address) : [nil]
      for address in gone {
        registry.remove(container: container, address: address, wallClock: wallClock)
      }
    }
    // Docker's have the identifiers that Docker gave them.
    guard report.isDockers else { return }
    for prefix in report.addresses where !namedContainers.hasAddress(prefix.address) {
      registry.remove(address: prefix.address, wallClock: wallClock)
    }
  }

  /// Takes the host's own names of addresses that it did not get again.
  private func removeHostNames() {
    for address in registry.addresses(ofContainer: AddressOwnerReport.host)
    where !overlayAddresses.contains(address) {
      registry.remove(container: AddressOwnerReport.host, address: address, wallClock: wallClock)
    }
  }

  /// Takes the names of containers that ended while weftd did not run.
  private func removeStaleNames() {
    for container in registry.containers {
      let isGone =
        NamedContainers.isAttachment(container)
        ? !namedContainers.isPresent(container)
        : DockerName.isIdentifier(container)
          && !registry.addresses(ofContainer: container).contains(where: namedContainers.hasAddress)
      if isGone { registry.remove(container: container, wallClock: wallClock) }
    }
    moveIntoDomain()
  }

  /// Gives names of another domain, which the configuration had before, the one of now.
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
      overlayAddresses + (places.isOnHost ? [DNSStatusReport.resolverAddress] : [])
    let wanted =
      isEverywhere ? [DNSController.anyAddress] : Set(options.config.addresses).union(more)
    condition.expect(wanted)
    server?.listen(at: wanted)
  }

  private static let anyAddress = IPv4Address(bits: 0)

  /// Whether the configuration has queries answered at all addresses.
  private var isEverywhere: Bool { options.config.addresses.contains(DNSController.anyAddress) }

  // MARK: Requests

  /// Names as somebody typed them, with the domain; throws for the first that cannot be one.
  package func hostnames(_ typed: [String]) throws(ControlPlaneError) -> [String] {
    try typed.map { (text) throws(ControlPlaneError) in
      let domain = options.zone.domain
      do throws(NameError) { _ = try registry.fullName(text) } catch { throw .name(error) }
      guard let name = DomainName(text) else { throw .name(.hostname(text)) }
      if name.labels.count == 1, !text.hasSuffix(".") { return "\(text).\(domain)" }
      guard name.isWithin(domain), name != domain else {
        throw .request(
          RequestError(
            "'\(text)' is not within \(domain)", field: "hostname",
            accepted: "a name like c1, or c1.\(domain)"))
      }
      return text.hasSuffix(".") ? text : "\(text)."
    }
  }

  /// The identifier of a container that somebody typed; nil stands for machines that are none.
  package func container(called text: String?) -> String {
    text.map(namedContainers.container(called:)) ?? NameEntry.outsideContainer
  }

  /// By what the names of an attachment are kept.
  ///
  /// An interface may have been renamed before weftd was restarted: then it is known by where it is
  /// and what it has.
  package func container(of report: AttachmentReport) -> String {
    let usual = namedContainers.identifier(of: report)
    let addresses = Set(report.addresses.map(\.address))
    guard !namedContainers.isPresent(usual), registry.hostnames(of: usual).isEmpty else {
      return usual
    }
    return registry.containers.first { container in
      (container == report.netns || container.hasPrefix(report.netns + " "))
        && !registry.addresses(ofContainer: container).isDisjoint(with: addresses)
    } ?? usual
  }

  /// The addresses that a container has now.
  package func addresses(of container: String) -> [IPv4Address] {
    namedContainers.addresses(of: container)
  }

  /// The names that a container has now.
  package func hostnames(of container: String) -> [String] { registry.hostnames(of: container) }

  /// Notes what a runtime has chosen for a container's interface.
  package func choose(_ options: ResolverOptions, for mac: MACAddress, _ outbox: inout EventOutbox)
  {
    resolverClients.choose(options, for: mac, &outbox)
    publish()
  }

  /// Notes what Docker says of the container behind some host interfaces.
  package func record(_ verdict: ResolverOptions, behind interfaces: [String]) {
    for interface in interfaces { resolverClients.record(verdict, behind: interface) }
    publish()
  }

  /// Notes the servers in Docker's settings, and whether containers on its bridges ask us.
  package func recordDocker(
    servers: [IPv4Address], isAskedOnHost: Bool, _ outbox: inout EventOutbox
  ) {
    resolverClients.dockerServers = servers
    publish()
    guard isAskedOnHost != places.isOnHost else { return }
    places.setOnHost(isAskedOnHost)
    listen()
    outbox.send(.firewall(.bridgesResolver(isAskedOnHost ? DNSStatusReport.resolverAddress : nil)))
  }

  /// Gives a container a name for each of some addresses; returns what it has of that.
  ///
  /// If it `isCommon`, all networks hear the short name.
  package func add(
    _ hostname: String, _ addresses: [IPv4Address], for container: String, isCommon: Bool,
    _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) -> [NameEntry] {
    defer { settle(&outbox) }
    // Docker tells of a container a moment after its start, and it may have ended by then.
    guard !DockerName.isIdentifier(container) || addresses.allSatisfy(namedContainers.hasAddress)
    else {
      throw .notAttached(String(container.prefix(12)))
    }
    do throws(NameError) {
      for address in addresses { try registry.add(hostname, address, for: container) }
      // The entries of these two say so themselves.
      if isCommon, container != NameEntry.outsideContainer, container != AddressOwnerReport.host {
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

  /// Takes names from this host that fit all that is given; returns their number.
  package func remove(
    _ hostname: String?, _ address: IPv4Address?, of container: String?, _ outbox: inout EventOutbox
  ) -> Int {
    defer { settle(&outbox) }
    return registry.remove(
      container: container, hostname: hostname, address: address, wallClock: wallClock)
  }

  /// Chooses how a name is balanced, or how much its addresses count; nil and 1 as usual.
  package func balance(
    _ hostname: String, _ balancing: BalancingPolicy?, _ weights: [IPv4Address: UInt16],
    _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) {
    defer { settle(&outbox) }
    let since = wallClock
    var changes: [StoreChange] = []
    do throws(NameError) {
      if let balancing {
        try registry.setBalancing(balancing, of: hostname, wallClock: since)
        changes.append(
          .rule(
            StoredDNSRule(
              hostname: hostname, address: nil, value: balancing.number, since: since)))
      }
      for (address, weight) in weights.sorted(by: { $0.key.bits < $1.key.bits }) {
        try registry.setWeight(weight, of: hostname, at: address, wallClock: since)
        changes.append(
          .rule(
            StoredDNSRule(hostname: hostname, address: address, value: weight, since: since)))
      }
    } catch {
      throw .name(error)
    }
    outbox.save(changes)
  }
}

// MARK: - Reports

extension DNSController {
  /// All entries, those of removed names included.
  var entries: [NameEntry] { registry.entries }

  /// The addresses of a name, or the name of an address; empty if there is none.
  package func lookUp(_ text: String) -> [String] {
    if let address = IPv4Address(text) {
      return registry.table.name(of: address).map { ["\($0)"] } ?? []
    }
    return addresses(ofName: text).map(\.description)
  }

  private func addresses(ofName text: String) -> [IPv4Address] {
    guard let name = (try? hostnames([text]))?.first.flatMap({ DomainName($0) }) else { return [] }
    return registry.table.addresses(of: name) ?? []
  }

  /// What people see, without the names themselves.
  package var report: DNSStatusReport {
    var report = DNSStatusReport(
      domain: "\(options.zone.domain)", isComplete: registry.isComplete,
      timeToLive: options.zone.timeToLive, port: options.config.port)
    report.resolver = places.servedAddress
    report.addresses = condition.addresses.filter { $0 != DNSStatusReport.resolverAddress }
    if condition.addresses == [DNSController.anyAddress], !overlayAddresses.isEmpty {
      report.addresses = overlayAddresses
    }
    report.servers = condition.servers.compactMap(\.ipv4)
    let others = condition.servers.filter { $0.ipv4 == nil }.map(\.description)
    report.ipv6Servers = others.isEmpty ? nil : others
    report.count = registry.liveCount
    report.ownCount = registry.ownCount
    report.queries = server.map { DNSQueryReport($0.counts) } ?? DNSQueryReport()
    report.problems =
      places.problems + condition.problems + clockSkew.problems
    for share in server?.usedUpShares ?? [] {
      let name = registry.table.name(of: share.client)?.description
      report.problems.append(share.message(name: name))
    }
    return report
  }
}

extension NameGossipChannel {
  fileprivate init?(_ channel: GossipChannel) { self.init(rawValue: channel.name) }
}

// MARK: - Requests

extension DNSController {
  /// Gives a container that was just attached names for the addresses that it was given: those that
  /// were asked for, else those that it has, else that of its network namespace.
  ///
  /// With `isReplacing` those that it has count for nothing, and go.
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
      // A path, the number of a process or a name with dots is nobody's host name.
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

  /// Gives a container, or a machine that is none, a name for some addresses.
  package func add(
    _ request: NameRequest, isCommon: Bool, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) -> [NameEntry] {
    let container = self.container(called: request.container)
    let typed = request.hostname ?? request.container.map(ContainerNamespace.label) ?? ""
    let hostname = try self.hostnames([typed])[0]
    let addresses =
      request.addresses.isEmpty ? self.addresses(of: container) : request.addresses
    guard !addresses.isEmpty else {
      throw request.container.map { .notAttached($0) }
        ?? .request(RequestError("the name has no target", accepted: "addresses or a container"))
    }
    return try self.add(hostname, addresses, for: container, isCommon: isCommon, &outbox)
  }

  /// Takes names from this host that fit all that a request says; returns their number.
  package func remove(
    _ request: NameRequest, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) -> Int {
    let hostname = try request.hostname.map { (text) throws(ControlPlaneError) in
      try self.hostnames([text])[0]
    }
    let container = request.container.map { self.container(called: $0) }
    let addresses = request.addresses.isEmpty ? [nil] : request.addresses.map(Optional.some)
    return addresses.reduce(0) { $0 + self.remove(hostname, $1, of: container, &outbox) }
  }

  /// Chooses how a name is balanced on all hosts.
  package func balance(
    _ request: BalanceRequest, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) {
    let hostname = try self.hostnames([request.hostname])[0]
    try self.balance(
      hostname, request.balancing.flatMap { BalancingPolicy(rawValue: $0.rawValue) },
      request.weights, &outbox)
  }

  /// All names, and if `withRemoved` those that were removed lately.
  package func report(withRemoved: Bool, origin: (PeerName) -> PeerReference) -> DNSStatusReport {
    var report: DNSStatusReport = self.report
    report.entries = entries.filter { withRemoved || $0.isLive }
      .map { DNSEntryReport($0, origin: origin($0.origin)) }
    return report
  }
}

extension DNSEntryReport {
  /// What people see of an entry.
  package init(_ entry: NameEntry, origin: PeerReference) {
    self.init(
      hostname: entry.hostname, address: entry.address, container: entry.container,
      origin: origin, version: entry.version, removedAt: entry.tombstone)
  }
}
