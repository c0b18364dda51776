// SPDX-License-Identifier: Apache-2.0

import ControlAPI
import FoundationEssentials
import Inet
import Reports

// The containers that came by the proxy, for which Docker asks at each of their starts.
extension ContainerWatcher {
  /// Containers at most that are being started.
  private static let arrivalCountMax: Int = 4096
  /// Looks, 5 s apart, for which a container that has ended keeps its addresses.
  private static let absenceCountMax: Int = 7

  /// An endpoint of the proxy's network between its creation and its container's start.
  struct PendingEndpoint {
    let endpoint: ProxyEndpoint
    /// What `--dns` says.
    let servers: [IPv4Address]
    var addresses: [IPv4Prefix] = []

    /// The same at each start.
    var mac: MACAddress {
      MACAddress(bits: 0x0600_0000_0000 | (UInt64(endpoint.container.prefix(10), radix: 16) ?? 0))
    }
  }

  /// Finds the addresses of an endpoint; nil if it is not one of the proxy's.
  func prepare(endpoint request: DockerRequest.Endpoint) async throws -> DockerResponse.Endpoint? {
    let options: [String: JSONValue] = request.options ?? [:]
    guard let endpoint = ProxyEndpoint(options: options.compactMapValues(\.string)) else {
      return nil
    }
    guard arrivals.count < Self.arrivalCountMax else {
      throw ServiceError(.unavailable, "\(arrivals.count) containers are starting; try again")
    }
    let short: String = Self.short(endpoint.container)
    let given: [JSONValue] = options["com.docker.network.endpoint.dnsservers"]?.elements ?? []
    let servers: [IPv4Address] = given.compactMap { IPv4Address($0.string ?? "") }
      .filter { $0.isUnicast && $0 != DNSStatusReport.resolverAddress }
    var arrival = PendingEndpoint(
      endpoint: endpoint, servers: Array(servers.prefix(ResolverOptions.serverCountMax)))
    // One that was detached by hand has what its environment says again.
    if records[short]?.addresses.isEmpty == true { try await record(nil, of: short) }
    for wish in wishes(of: short, endpoint.addresses) ?? [] {
      let address: IPv4Prefix = try await obtain(wish, for: links.path(short))
      if !arrival.addresses.contains(address) { arrival.addresses.append(address) }
    }
    arrivals[request.endpointID] = arrival
    // Docker is told no address that it need not set: it would answer for it to all its containers.
    guard endpoint.isMoved, let first = arrival.addresses.first else {
      return .init(Interface: nil)
    }
    return .init(Interface: .init(Address: "\(first)", MacAddress: nil))
  }

  private func obtain(_ wish: AddressArgument, for holder: String) async throws -> IPv4Prefix {
    switch wish {
    case .defaultSubnet: return try await fixed.allocate(nil, for: holder)
    case .subnet(let subnet): return try await fixed.allocate(subnet, for: holder)
    case .address(let prefix):
      guard await service.allocation()?.phase == .ready else { return prefix }
      // As with `weft attach`, one that was typed is used although its owner cannot be asked.
      do {
        try await withAllocationTimeout(.seconds(2)) { [service] in
          try await service.claim(prefix, for: holder)
        }
      } catch let error as ServiceError where error.kind == .unavailable {}
      return prefix
    }
  }

  /// Gives a container its interface and its names; nil if the endpoint is not one of the proxy's.
  func join(_ request: DockerRequest.Endpoint) async throws -> DockerResponse.Join? {
    guard let arrival = arrivals.removeValue(forKey: request.endpointID),
      let sandbox = request.sandboxKey
    else { return nil }
    let short: String = Self.short(arrival.endpoint.container)
    return try await inTurn(of: short) { () throws(ServiceError) in
      var answer = DockerResponse.Join(
        InterfaceName: nil, StaticRoutes: [], DisableGatewayService: true)
      let exists: Bool = NamespaceSymlinks.exists(sandbox)
      // Then the runtime's hook attaches it, or else the look after its start.
      let isAlone: Bool = await addresses(in: sandbox).isEmpty
      guard exists || arrival.endpoint.isMoved && isAlone else { return answer }
      if !(await isAttached(short, in: sandbox)) {
        // A copy of a container that runs; the look after its start renews its endpoint.
        if await attachment(of: short) != nil, NamespaceSymlinks.exists(links.path(short)) {
          return answer
        }
        let made = try await plug(arrival, as: request.endpointID, into: sandbox, now: exists)
        if !exists {
          answer = DockerResponse.Join(
            InterfaceName: .init(SrcName: made.name, DstPrefix: made.prefix),
            StaticRoutes: routes(of: short), DisableGatewayService: true)
          Task { await self.track(move: made.name, of: arrival) }
        }
      }
      rewrite(arrival.endpoint.hosts, of: arrival.endpoint.container, arrival.addresses)
      await name(arrival, in: sandbox)
      return answer
    }
  }

  /// Docker is done with an endpoint, perhaps before it has joined.
  func drop(endpoint request: DockerRequest.Endpoint) { arrivals[request.endpointID] = nil }

  private func plug(
    _ arrival: PendingEndpoint, as endpoint: String, into sandbox: String, now: Bool
  ) async throws(ServiceError) -> (name: String, prefix: String) {
    let short: String = Self.short(arrival.endpoint.container)
    try await relink(short, to: sandbox)
    let isFound: Bool = arrival.endpoint.addresses.contains { $0.certain == nil }
    var wanted = AttachRequest(
      netns: links.path(short), addresses: arrival.addresses.map { .address($0) }, mac: arrival.mac,
      interface: now ? NamespaceSymlinks.interface : nil,
      isolated: records[short]?.isolated ?? (isFound ? true : nil),
      multicastRoute: records[short]?.multicastRoute)
    wanted.resolver = ResolverOptions(servers: arrival.servers)
    return try await service.join(endpoint, wanted, isSwarms: false, mtu: nil)
  }

  /// Those for Docker to add.
  private func routes(of short: String) -> [DockerResponse.Join.Route] {
    let multicast: [String] = records[short]?.multicastRoute == false ? [] : ["224.0.0.0/4"]
    return (multicast + ["\(DNSStatusReport.resolverAddress)/32"]).map { .init(Destination: $0) }
  }

  /// Gives a container the names that are known before Docker answers for it.
  private func name(_ arrival: PendingEndpoint, in sandbox: String) async {
    guard let domain = await service.nameService()?.domain else { return }
    let (endpoint, short) = (arrival.endpoint, Self.short(arrival.endpoint.container))
    let own: [String] = [endpoint.name, endpoint.hosts.hostname].filter { $0 != short }
    var names: Set<Name> = known[short]?.names ?? []
    // It may have been renamed since its creation.
    let last: [String] =
      names.isEmpty ? DockerContainer.qualified(own, in: domain) : names.map(\.hostname)
    for hostname in Set(records[short]?.names ?? last) {
      let addresses: [IPv4Address] = arrival.addresses.map(\.address)
      // The look after its start tries again, and says why it fails.
      try? await service.addAlias(
        NameRequest(hostname: hostname, container: endpoint.container, addresses: addresses))
      names.formUnion(addresses.map { Name(hostname: hostname, address: $0) })
    }
    known[short] = ContainerState(
      identifier: endpoint.container, sandbox: sandbox, names: names, hasOwnServers: true)
  }

  /// Gives a container an endpoint of its own if it has that of another one, as tools copy them
  /// that make a container anew from a new image; returns whether it had.
  func renewEndpoint(of container: DockerContainer) async throws(ServiceError) -> Bool {
    guard let copied = container.proxyEndpoint, copied.container != container.Id else {
      return false
    }
    let addresses: [AddressArgument]? = try Self.wishes(in: container)
    if container.State.Pid > 0 || addresses == nil {
      try await engine.disconnect(container.Id, from: ProxyEndpoint.network)
    }
    guard let addresses else { return true }
    // A container that has not run has no path of its own for that file yet.
    let path: String = copied.hosts.path.replacing(copied.container, with: container.Id)
    let own = ProxyEndpoint(
      container: container.Id, addresses: addresses, name: container.name,
      hosts: DockerHostsFile(
        path: path, hostname: container.Config.Hostname, domain: container.Config.Domainname),
      isMoved: copied.isMoved)
    try await engine.connect(container.Id, to: ProxyEndpoint.network, options: own.options)
    return true
  }

  /// Docker 26 and 27 write /etc/hosts anew just before they move the interface, and tell nobody.
  private func track(move interface: String, of arrival: PendingEndpoint) async {
    let end: ContinuousClock.Instant = .now + .seconds(30)
    while FileManager.default.fileExists(atPath: "/proc/sys/net/ipv4/conf/\(interface)"), .now < end
    {
      try? await Task.sleep(for: .milliseconds(2))
    }
    rewrite(arrival.endpoint.hosts, of: arrival.endpoint.container, arrival.addresses)
  }

  /// Takes back the addresses of those that ended half a minute ago, unless somebody chose them.
  ///
  /// While Docker is away nothing goes back, so that containers have the same when it returns.
  func releaseEnded() async {
    let holders: [String] = await service.holders().map(\.holder)
    let linked: Set<String> = Set(holders.compactMap { DockerName.container(linkedBy: $0) })
    let present: [String] = linked.isEmpty ? [] : await service.attachments().map(\.netns)
    let absent: Set<String> = linked.subtracting(records.keys)
      .subtracting(present.compactMap { DockerName.container(linkedBy: $0) })
    absences = Dictionary(uniqueKeysWithValues: absent.map { ($0, absences[$0, default: 0] + 1) })
    for (short, count) in absences where count % Self.absenceCountMax == 0 {
      guard let container = try? await engine.container(short), container.State.Pid == 0,
        container.State.Restarting != true,
        container.NetworkSettings.Networks?[ProxyEndpoint.network] != nil
      else { continue }
      // What fails is there at a later look.
      try? await inTurn(of: short) { () throws(ServiceError) in
        guard await attachment(of: short) == nil,
          !arrivals.values.contains(where: { $0.endpoint.container == container.Id })
        else { return }
        try await service.takeBack(nil, of: links.path(short))
      }
    }
  }
}
