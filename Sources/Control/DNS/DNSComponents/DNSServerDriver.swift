// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import Config
internal import DNS
internal import DNSAPI
internal import Inet
internal import Logging
internal import NameServer

/// Runs the DNS server: its listening addresses, its table, and its clients' profiles.
struct DNSServerDriver {
  private static let anyAddress = IPv4Address(bits: 0)

  private let logger: Logger
  private let options: DNSOptions
  private var audits = AuditSchedule()
  /// Nil until started, and in simulations.
  private var server: NameServer?
  private var serverStatus = DNSServerStatus()
  private var listeners: ResolverAddressBinder
  var resolverClients: DNSClientProfileBuilder
  /// The last profiles from `resolverClients`.
  private(set) var clients = DNSClientProfiles()
  var egressPolicies: [IPv4Address: DNSEgressPolicy] = [:]
  /// The subnets in which `exposeToServers` has asked for a host address.
  private(set) var serverSubnets: Set<IPv4Prefix> = []
  /// The host's own addresses on the overlay.
  private(set) var overlayAddresses: [IPv4Address] = []

  init(
    _ options: DNSOptions, defaultSubnet: IPv4Prefix?, saved: SavedDNSState,
    _ dependencies: Dependencies
  ) {
    (self.options, logger) = (options, dependencies.logger)
    resolverClients = DNSClientProfileBuilder(
      options, defaultSubnet: defaultSubnet, saved: saved.resolvers, host: dependencies.host)
    resolverClients.setPins(saved.intercepted.mapValues(\.pins))
    listeners = ResolverAddressBinder(dependencies)
  }

  /// Takes ownership of the running DNS server.
  mutating func begin(_ server: NameServer, after inherited: DNSSockets?, table: NameTable) {
    self.server = server
    // Publish client profiles first, because inherited sockets may already have queued queries.
    publish(table)
    listeners.begin(server, after: inherited)
    listeners.track()
    listen()
  }

  /// Hands the sockets to a new daemon. Queries already forwarded upstream are still answered.
  mutating func yield() -> DNSSockets? {
    guard let server else { return nil }
    var sockets: DNSSockets = listeners.yield()
    (sockets.ofHost, sockets.ofResolver) = server.yield()
    return sockets
  }

  /// Publishes the records and client profiles to the server.
  mutating func publish(_ records: NameTable) {
    guard let server else { return }
    let changed: DNSClientProfiles? = resolverClients.takeClients()
    clients = changed ?? clients
    var table: NameTable = records
    table.zone.ranges += resolverClients.outsideSubnets
    table.clients = clients
    table.clients.egress = egressPolicies
    server.publish(table)
    // Add routes after publishing, or a new client could be answered with the wrong profile.
    if changed != nil { listeners.serve(resolverClients.addresses) }
  }

  mutating func recordFailure(_ error: NameServerError) {
    serverStatus.recordFailure(error.description)
    logger.error("cannot serve DNS", metadata: ["problem": "\(error)"])
  }

  mutating func end() {
    listeners.end()
    server?.stop()
    server = nil
  }

  /// Egress by name needs the responses to pass through the host, which therefore needs an address
  /// in the subnet of a container's DNS server.
  mutating func exposeToServers(_ outbox: inout EventOutbox) {
    let needed = Set(
      egressPolicies.compactMap { address, policy in
        policy.allowed == nil ? nil : clients.containers[address]?.unreachableServerSubnet
      })
    if needed != serverSubnets { outbox.send(.claimsChanged) }
    serverSubnets = needed
  }

  mutating func handle(_ event: Event, _ outbox: inout EventOutbox) {
    audits.observe(event)
    resolverClients.handle(event, &outbox)
    switch event {
    case .second:
      exposeToServers(&outbox)
      if audits.isDue || listeners.needsRetry { listeners.track() }
    case .hostMAC: listeners.track()
    case .hostAddresses(let prefixes): resolverClients.exposed = prefixes
    case .overlayAddresses(let prefixes):
      overlayAddresses = prefixes.map(\.address)
      listeners.track()
      listen()
    default: break
    }
  }

  mutating func record(_ note: NameServerEvent) { serverStatus.record(note, logger) }

  /// Sets whether containers on Docker's bridges query weftd.
  mutating func setAskedOnHost(_ isAskedOnHost: Bool, _ outbox: inout EventOutbox) {
    guard isAskedOnHost != listeners.isOnHost else { return }
    listeners.setOnHost(isAskedOnHost)
    listen()
    outbox.send(.firewall(.bridgesResolver(isAskedOnHost ? OverlayDNS.resolverAddress : nil)))
  }

  private mutating func listen() {
    let more: [IPv4Address] =
      overlayAddresses + (listeners.isOnHost ? [OverlayDNS.resolverAddress] : [])
    let wanted =
      isEverywhere ? [Self.anyAddress] : Set(options.config.addresses).union(more)
    serverStatus.expect(wanted)
    server?.listen(at: wanted)
  }

  /// Whether the server is configured to listen on 0.0.0.0.
  private var isEverywhere: Bool { options.config.addresses.contains(Self.anyAddress) }

  func report(of registry: NameRegistry) -> DNSStatusReport {
    var report = DNSStatusReport(
      domain: "\(options.zone.domain)", isComplete: registry.isComplete,
      timeToLive: options.zone.timeToLive, port: options.config.port)
    report.resolver = listeners.servedAddress
    report.addresses = serverStatus.addresses.filter { $0 != OverlayDNS.resolverAddress }
    if serverStatus.addresses == [Self.anyAddress], !overlayAddresses.isEmpty {
      report.addresses = overlayAddresses
    }
    report.servers = serverStatus.servers.compactMap(\.ipv4)
    let others = serverStatus.servers.filter { $0.ipv4 == nil }.map(\.description)
    report.ipv6Servers = others.isEmpty ? nil : others
    report.count = registry.liveCount
    report.ownCount = registry.ownCount
    report.queries = server?.counts ?? DNSQueryReport()
    report.add(listeners.problems + serverStatus.problems)
    for share in server?.quotaViolations ?? [] {
      let name = registry.table.name(of: share.client)?.description
      report.add([Problem(.dnsClientLimited, share.message(name: name))])
    }
    return report
  }
}
