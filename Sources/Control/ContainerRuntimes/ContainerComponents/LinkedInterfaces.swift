// SPDX-License-Identifier: Apache-2.0

internal import APICore
package import Components
package import ContainerRuntimeAPI
internal import DNSAPI
internal import HostAPI
internal import HostNetwork
internal import IPAMAPI
package import Inet
internal import Policy

/// An endpoint on the proxy's network, from its creation until its container joins.
package struct ProxyEndpoint: Sendable {
  package let endpoint: DockerEndpoint
  package let options: DockerProxyEndpointOptions
  /// The container's present name, if known. The options have that at its creation.
  let name: String?
  /// The DNS servers from `--dns`.
  let servers: [UnderlayAddress]
  package internal(set) var addresses: [IPv4Prefix] = []

  package init(
    _ endpoint: DockerEndpoint, _ options: DockerProxyEndpointOptions, name: String?,
    servers: [UnderlayAddress]
  ) {
    (self.endpoint, self.options, self.name, self.servers) = (endpoint, options, name, servers)
  }

  var id: String { DockerName.short(options.container) }

  /// Derived from the container ID, so it is stable across restarts.
  fileprivate var mac: MACAddress {
    MACAddress(bits: 0x0600_0000_0000 | (UInt64(options.container.prefix(10), radix: 16) ?? 0))
  }
}

/// What remains to be done after a container has joined the proxy's network.
package struct ProxyJoin: Sendable {
  /// If Docker is to move the interface into the container, the routes that it is to add.
  package internal(set) var routes: [String]?
  package internal(set) var hosts: HostsEdit?
}

/// The interfaces of which Docker knows no address: those of the proxy's network, `WEAVE_CIDR` and
/// `weft attach`. A container's link to its namespace owns their addresses.
final class LinkedInterfaces {
  private static let arrivalCountMax: Int = 4096
  private static let claimTimeout: Duration = .seconds(2)

  private let host: any ContainerHost
  private let agenda: Agenda
  private let links: any NamespaceLinks
  private(set) var records: StoredRecords<ManualAttachment>
  var arrivals: [DockerEndpoint: ProxyEndpoint] = [:]
  /// The attachments under way, each with the work on its container that has arrived since.
  private var attaching: [String: (reply: Reply<AttachmentReport>, later: [() -> Void])] = [:]

  init(
    _ host: any ContainerHost, _ agenda: Agenda, _ links: any NamespaceLinks,
    saved: [String: ManualAttachment]
  ) {
    (self.host, self.agenda, self.links) = (host, agenda, links)
    records = StoredRecords(all: saved, kind: .dockerContainer, host: host)
  }

  func path(_ id: String) -> String { links.path(id) }
  func owner(_ id: String) -> Owner { .namespace(links.path(id)) }
  func addresses(of id: String) -> [IPv4Prefix] { attachment(of: id)?.addresses ?? [] }
  func isDetached(_ id: String) -> Bool { records[id]?.addresses.isEmpty == true }

  private func attachment(of id: String) -> AttachmentReport? {
    host.attachments(in: [path(id)]).first
  }

  func attachment(of id: String, inProcess process: Int32) -> AttachmentReport? {
    attachment(of: id, in: NetworkNamespace.path(ofProcess: process))
  }

  private func attachment(of id: String, in namespace: String) -> AttachmentReport? {
    attachment(of: id).flatMap {
      !$0.addresses.isEmpty && links.leads(id, to: namespace) ? $0 : nil
    }
  }

  /// A manual attach or detach overrides `own`, the value of `WEAVE_CIDR`.
  func wishes(of id: String, _ own: [AddressArgument]?) -> [AddressArgument]? {
    guard let record = records[id] else { return own }
    return record.addresses.isEmpty ? nil : record.addresses.map { .address($0) }
  }

  /// A restart undoes a manual detach.
  func wishes(ofStarting id: String, _ own: [AddressArgument]) -> [AddressArgument] {
    if isDetached(id) { records[id] = nil }
    return wishes(of: id, own) ?? []
  }

  /// Maps the container's hostname to its overlay addresses.
  func hostsEdit(of fullID: String, _ file: DockerHostsFile) -> HostsEdit? {
    let id: String = DockerName.short(fullID)
    let own: [IPv4Address] = addresses(of: id).map(\.address)
    guard !file.hostname.isEmpty, !own.isEmpty else { return nil }
    return HostsEdit(fullID: fullID, file: file, change: .map(own, more: records[id]?.hosts ?? []))
  }

  // MARK: Running containers

  /// Runs `work` now, or after the attachment that is under way.
  func afterAttachment(of id: String, _ work: @escaping () -> Void) {
    if attaching[id] == nil { work() } else { attaching[id]?.later.append(work) }
  }

  /// Call within `afterAttachment`.
  func attach(
    _ id: String, process: Int32, _ addresses: [AddressArgument],
    as request: DockerAttachRequest? = nil, _ reply: @escaping Reply<AttachmentReport>
  ) {
    do { try relink(id, to: NetworkNamespace.path(ofProcess: process)) } catch {
      return reply(.failure(error))
    }
    let wanted = AttachRequest(
      netns: path(id), addresses: addresses,
      interface: attachment(of: id)?.interface ?? APIDefaults.interfaceName, names: [],
      isolated: request?.isolated ?? records[id]?.isolated,
      multicastRoute: request?.multicastRoute ?? records[id]?.multicastRoute)
    attaching[id] = (reply, [])
    agenda.effects.append(.attach(wanted, id: id))
  }

  func finishAttachment(of id: String, _ result: Result<AttachmentReport, ServiceError>) {
    guard let (reply, later) = attaching.removeValue(forKey: id) else { return }
    reply(result)
    for work in later { afterAttachment(of: id, work) }
  }

  /// Makes the result of `weft attach` apply at each start.
  func remember(_ request: DockerAttachRequest, _ report: AttachmentReport, of id: String) {
    var chosen: ManualAttachment = records[id] ?? ManualAttachment(addresses: [])
    chosen.addresses = report.addresses
    chosen.names = request.names ?? chosen.names
    if let more = request.labels { chosen.labels = (chosen.labels ?? [:]).merging(more) { $1 } }
    // At the next start these addresses look static, which would lift the isolation.
    chosen.isolated = request.isolated ?? (report.isolated == true ? true : chosen.isolated)
    chosen.multicastRoute = request.multicastRoute ?? chosen.multicastRoute
    chosen.hosts = request.hosts ?? chosen.hosts
    records[id] = chosen
  }

  /// Removes the requested addresses for good, or all if the request has none.
  func detach(_ request: DockerAttachRequest, _ id: String) throws -> [AttachmentReport] {
    let usual: IPv4Prefix? = host.defaultSubnet
    let meant: [IPv4Prefix] = addresses(of: id).filter { prefix in
      request.addresses.isEmpty
        || request.addresses.contains { $0.means(prefix, defaultSubnet: usual) }
    }
    guard let report = attachment(of: id), !meant.isEmpty else {
      throw ServiceError(
        .notFound,
        "\(request.container) has no such address from `weft attach` or WEAVE_CIDR; `weft ps`"
          + " lists what it has, and `docker network disconnect` takes it off a network")
    }
    var chosen: ManualAttachment =
      records[id] ?? .init(addresses: [], isolated: report.isolated == true ? true : nil)
    chosen.addresses = report.addresses.filter { !meant.contains($0) }
    records[id] = chosen.addresses.isEmpty ? ManualAttachment(addresses: []) : chosen
    let taken: [AttachmentReport] = try host.detach(
      DetachRequest(netns: path(id), addresses: meant, interface: report.interface))
    for prefix in meant { host.release(prefix.address, of: owner(id)) }
    return taken
  }

  private func relink(_ id: String, to namespace: String) throws(ServiceError) {
    guard !links.leads(id, to: namespace) else { return }
    // The previous run's interface may briefly linger with the same addresses.
    try unlink(id)
    try links.make(id, to: namespace)
  }

  private func unlink(_ id: String) throws(ServiceError) {
    links.remove(id)
    guard attachment(of: id) != nil else { return }
    do { _ = try host.detach(DetachRequest(netns: path(id))) } catch {
      // Other errors say that the interface has gone by itself.
      if error.serviceError.kind == .failed { throw error.serviceError }
    }
  }

  // MARK: Stopped containers

  /// Whether the container needs no addresses. Those of `weft attach` stay while it is stopped.
  func isIdle(_ id: String) -> Bool {
    records[id] == nil && attaching[id] == nil && attachment(of: id) == nil
      && !arrivals.values.contains { $0.id == id }
  }

  /// Leaves a stopped container's addresses to the history.
  func releaseAddresses(of facts: ContainerFacts) {
    let held: [IPv4Prefix] = host.addresses(of: owner(facts.id))
    guard !held.isEmpty, isIdle(facts.id) else { return }
    host.assign(held.map { facts.address($0, recognition: .runtime) }, to: facts.id, areAll: false)
    host.release(nil, of: owner(facts.id))
  }

  /// Throws if the interface remains, whose addresses are then still in use.
  func forget(_ id: String) throws(ServiceError) {
    try unlink(id)
    host.release(nil, of: owner(id))
    records[id] = nil
  }

  // MARK: The proxy's network

  func prepare(_ arrival: ProxyEndpoint, name: String, _ reply: @escaping Reply<ProxyEndpoint>) {
    guard arrivals.count < Self.arrivalCountMax else {
      let message: String = "\(arrivals.count) containers are starting; try again"
      return reply(.failure(ServiceError(.unavailable, message)))
    }
    expect(arrival.id, called: name)
    obtain(wishes(ofStarting: arrival.id, arrival.options.addresses)[...], for: arrival, reply)
  }

  /// Lets the container have the addresses of the one that it replaces.
  func expect(_ id: String, called name: String) {
    host.expect(.init(owner: path(id), container: id, name: DockerName.permanent(name)))
  }

  private func obtain(
    _ wishes: ArraySlice<AddressArgument>, for arrival: ProxyEndpoint,
    _ reply: @escaping Reply<ProxyEndpoint>
  ) {
    arrivals[arrival.endpoint] = arrival
    guard let wish = wishes.first else { return reply(.success(arrival)) }
    let proceed: (IPv4Prefix) -> Void = { [unowned self] prefix in
      var arrival: ProxyEndpoint = arrival
      if !arrival.addresses.contains(prefix) { arrival.addresses.append(prefix) }
      obtain(wishes.dropFirst(), for: arrival, reply)
    }
    if let fixed = wish.certain, !host.hasRing { return proceed(fixed) }
    let timeout: Duration = wish.certain == nil ? Agenda.orderTimeout : Self.claimTimeout
    agenda.order(wish, for: owner(arrival.id), timeout: timeout) { [unowned self] result in
      switch result {
      case .success(let prefix): proceed(prefix)
      case .failure(let error):
        // As with `weft attach`, a static address is used even if the owning peer is unreachable.
        if let fixed = wish.certain, error.kind == .unavailable { return proceed(fixed) }
        arrivals[arrival.endpoint] = nil
        reply(.failure(error))
      }
    }
  }

  /// Returns nil if the OCI hook or the inspection after the start is to attach the container.
  func join(
    _ arrival: ProxyEndpoint, in sandbox: String, _ declaration: ContainerDeclaration?
  ) throws -> ProxyJoin? {
    let (id, exists): (String, Bool) = (arrival.id, links.exists(sandbox))
    guard exists || arrival.options.isMoved && host.attachments(in: [sandbox]).isEmpty else {
      return nil
    }
    var join = ProxyJoin()
    if attachment(of: id, in: sandbox) == nil {
      // This is a copy of a running container, whose endpoint is yet to be replaced.
      if attachment(of: id) != nil, links.exists(path(id)) { return nil }
      try plug(arrival, into: sandbox, now: exists)
      if let declaration { host.declare(declaration, in: [path(id)]) }
      let multicast: [String] = records[id]?.multicastRoute == false ? [] : ["224.0.0.0/4"]
      if !exists { join.routes = multicast + ["\(OverlayDNS.resolverAddress)/32"] }
    }
    join.hosts = hostsEdit(of: arrival.options.container, arrival.options.hosts)
    return join
  }

  private func plug(_ arrival: ProxyEndpoint, into sandbox: String, now: Bool) throws {
    let id: String = arrival.id
    try relink(id, to: sandbox)
    let isAllocated: Bool = arrival.options.addresses.contains { $0.certain == nil }
    var wanted = AttachRequest(
      netns: path(id), addresses: arrival.addresses.map { .address($0) },
      mac: arrival.mac.withPrefix(host.macPrefix), interface: now ? APIDefaults.interfaceName : nil,
      isolated: records[id]?.isolated ?? (isAllocated ? true : nil),
      multicastRoute: records[id]?.multicastRoute)
    let upstreams: [IPv4Address] = arrival.servers.compactMap(\.ipv4)
      .filter { $0.isUnicast && !OverlayDNS.resolverAddresses.contains($0) }
    wanted.resolver = ResolverOptions(
      servers: Array(upstreams.prefix(ResolverOptions.serverCountMax)))
    try host.join(arrival.endpoint, wanted, mtu: nil)
    // `ResolverOptions` has no place for these servers.
    guard arrival.servers.contains(where: { $0.isIPv6 || $0.isLoopback }) else { return }
    host.setNetworking(
      DockerNetworking(networks: [], servers: arrival.servers), of: id, in: [sandbox, path(id)])
  }

  /// Returns the command that replaces an endpoint which a tool has copied from another container.
  func renewal(of facts: ContainerFacts) throws(ServiceError) -> RuntimeCommand? {
    guard let copied = facts.proxyEndpoint, copied.container != facts.fullID else { return nil }
    // A container that has never run has no hosts file path yet.
    let path: String = copied.hosts.path.replacing(copied.container, with: facts.fullID)
    let own: DockerProxyEndpointOptions? = try facts.linkAddresses.get().map {
      DockerProxyEndpointOptions(
        container: facts.fullID, addresses: $0, name: facts.name,
        hosts: DockerHostsFile(path: path, hostname: facts.hostsFile.hostname, domain: nil),
        isMoved: copied.isMoved)
    }
    return .renewProxyEndpoint(own, disconnectsFirst: facts.phase == .running || own == nil)
  }
}
