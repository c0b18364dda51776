// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import Config
internal import DNS
internal import Forwarding
internal import HostNetwork
internal import Inet
internal import Logging
internal import Routing

/// Opens the `DNSFallback` for Docker's containers without egress rules, and chooses its server.
struct DNSFallbackEnforcer {
  private static let auditSeconds: Int = 5
  /// The table outlasts the last container by so many audits, for short-lived containers' sake.
  private static let idleAuditsMax: Int = 12
  /// How long the previous daemon's table may stay while this daemon knows no names.
  private static let inheritanceSeconds: Int = 10
  /// 127.0.0.53. systemd-resolved accepts queries only from the loopback interface, and lists its
  /// own servers in `resolvedFile`.
  private static let resolvedStub = IPv4Address(bits: 0x7F00_0035)
  private static let resolvedFile: String = "/run/systemd/resolve/resolv.conf"

  private let dependencies: Dependencies
  /// Nil if Weft serves no DNS or leaves the host's firewall alone.
  var options: DNSOptions?
  /// Docker's default servers, which take precedence over the host's.
  var dockerServers: [UnderlayAddress] = []
  private var connection: (any DNSFallbackHost)?
  private var wanted: DNSFallback?
  private var names = ClusterNames()
  /// The netnsids of Docker's containers.
  private var containers: Set<Int32> = []
  /// Those of `containers` that have a host end, and so may be clients.
  private var bridged: [Int32: AttachedNamespace] = [:]
  /// Nil while the host has containers of Docker.
  private var idleAudits: Int?
  private var seconds: Int = 0
  /// Whether the previous daemon's table may still exist.
  private var isInherited: Bool = true
  private var failureCount: Int = 0

  init(_ dependencies: Dependencies) { self.dependencies = dependencies }

  /// `changed` are the namespaces that have appeared, changed or gone since the last call.
  mutating func update(
    _ changed: Set<Int32>, in inventory: NamespaceInventory, filters: [PortIndex: PortFilter]
  ) {
    for id in changed {
      containers.remove(id)
      bridged[id] = nil
      guard let namespace = inventory.namespaces[id], namespace.isOfDocker else { continue }
      containers.insert(id)
      if !namespace.hostEnds.isEmpty { bridged[id] = namespace }
    }
    idleAudits = containers.isEmpty ? idleAudits ?? 0 : nil
    guard let options, wanted != nil || !containers.isEmpty else { return enforce(nil) }
    var new: DNSFallback =
      wanted
      ?? DNSFallback(
        at: OverlayDNS.fallbackAddress,
        resolvers: Set(options.config.addresses + [OverlayDNS.resolverAddress]),
        filter: Self.filter(for: names, in: options.zone))
    new.clients = Self.clients(among: bridged.values, filters: filters)
    if new.upstream == nil { new.upstream = upstream(of: new) }
    enforce(new)
  }

  mutating func setNames(_ new: ClusterNames) {
    guard new != names else { return }
    names = new
    guard let options, var table: DNSFallback = wanted else { return }
    table.filter = Self.filter(for: new, in: options.zone)
    enforce(table)
  }

  /// Follows the host's servers, and repairs the table. Call once per second.
  mutating func tick() {
    seconds += 1
    sendHeartbeat()
    guard !isInherited else { return enforce(wanted) }
    guard seconds.isMultiple(of: Self.auditSeconds), var new: DNSFallback = wanted else { return }
    idleAudits? += 1
    guard idleAudits ?? 0 <= Self.idleAuditsMax else { return enforce(nil) }
    new.upstream = upstream(of: new)
    guard new == wanted else { return enforce(new) }
    // A kernel may lack a module for good, so retries become rarer.
    let isRetryDue: Bool = seconds.isMultiple(of: Self.auditSeconds << min(failureCount, 5))
    if failureCount > 0 ? isRetryDue : (try? connection?.repair()) == nil { install() }
  }

  mutating func stop(keepsAttachments: Bool) {
    // The daemon may have failed before it found the containers.
    if keepsAttachments, idleAudits == nil || keepsInheritedTable() { return }
    replaceTable(with: nil)
  }

  private static func filter(for cluster: ClusterNames, in zone: DNSZone) -> DNSQuestionFilter {
    func labels(of name: DomainName) -> DNSQuestionFilter.Labels { name.wire.dropLast() }
    return DNSQuestionFilter(
      domain: labels(of: zone.domain), names: Set(cluster.names.map(labels)),
      searchDomains: Set(cluster.searchDomains.map(labels)))
  }

  private static func clients(
    among containers: some Sequence<AttachedNamespace>, filters: [PortIndex: PortFilter]
  ) -> Set<DNSFallback.Client> {
    var (open, closed): (Set<DNSFallback.Client>, Set<DNSFallback.Client>) = ([], [])
    for container in containers {
      // A container whose labels are not known yet has egress rules too.
      let isRestricted: Bool = container.ports.compactMap { filters[$0] }
        .contains { !$0.egress.isEmpty || $0.externalNames != .all }
      for end in container.hostEnds {
        guard let bridge: String = end.bridge else { continue }
        for address in end.addresses.compactMap(\.ipv4) {
          let client = DNSFallback.Client(bridge: bridge, address: address)
          if isRestricted { closed.insert(client) } else { open.insert(client) }
        }
      }
    }
    // Taking a restricted container's address must not open the fallback for that container.
    return open.subtracting(closed)
  }

  private mutating func upstream(of fallback: DNSFallback) -> DNSFallback.Upstream? {
    guard let options else { return nil }
    func isForeign(_ server: IPv4Address) -> Bool {
      !OverlayDNS.resolverAddresses.contains(server) && !options.config.addresses.contains(server)
        && !options.zone.ranges.contains { $0.contains(server) }
    }
    let server: IPv4Address? =
      dockerServers.compactMap(\.ipv4).first { $0.isUnicast && isForeign($0) }
      ?? servers(in: options.config.resolverFile).first(where: isForeign)
    if server == Self.resolvedStub,
      let next = servers(in: Self.resolvedFile).first(where: { $0.isUnicast && isForeign($0) })
    {
      return .lastResort(next)
    }
    guard let server, UnderlayAddress(server).isLoopback else { return server.map { .routed($0) } }
    if fallback.clients.isEmpty, fallback.upstream == nil { return nil }
    guard let own = try? dependencies.host.addresses(of: nil) else { return fallback.upstream }
    if case .loopback(server, let host) = fallback.upstream, own.map(\.address).contains(host) {
      return fallback.upstream
    }
    let bridge: IPv4Prefix? = own.first {
      fallback.clients.map(\.address).contains(where: $0.contains)
    }
    return bridge.map { .loopback(server, host: $0.address) }
  }

  private mutating func servers(in path: String) -> [IPv4Address] {
    // `install` reports a failed connection, and the name server an unreadable file.
    guard let file: [UInt8] = try? connect().resolverFile(at: path) else { return [] }
    return ParsedResolvConf(file).servers(except: []).compactMap(\.ipv4)
  }

  private mutating func enforce(_ new: DNSFallback?) {
    guard keepsInheritedTable() else { return replaceTable(with: new) }
    wanted = new
    sendHeartbeat()
  }

  /// A table without the cluster's names would leak them to the search list if the start fails.
  private mutating func keepsInheritedTable() -> Bool {
    guard isInherited, names == ClusterNames() else { return false }
    return seconds < Self.inheritanceSeconds && (try? connect().hasTable()) == true
  }

  private mutating func replaceTable(with new: DNSFallback?) {
    guard new != wanted || isInherited else { return }
    wanted = new
    isInherited = false
    install()
    if new == nil { connection = nil }
  }

  private mutating func install() {
    do {
      try connect().install(wanted)
      failureCount = 0
      sendHeartbeat()
    } catch {
      // A host without Docker's containers needs no nftables.
      guard let options, var closed: DNSFallback = wanted else { return }
      closed.upstream = nil
      closed.filter = Self.filter(for: ClusterNames(), in: options.zone)
      // An outdated table must not stay open. The first error is the one to report.
      try? connection?.install(closed)
      failureCount += 1
      guard failureCount == 1 else { return }
      dependencies.logger.warning(
        "containers will resolve no external names while weftd is down",
        metadata: ["problem": "\(error)"])
    }
  }

  private func sendHeartbeat() {
    if wanted != nil { connection?.sendHeartbeat() }
  }

  private mutating func connect() throws(HostNetworkError) -> any DNSFallbackHost {
    if let connection { return connection }
    let new: any DNSFallbackHost = try dependencies.host.dnsFallback()
    connection = new
    return new
  }
}
