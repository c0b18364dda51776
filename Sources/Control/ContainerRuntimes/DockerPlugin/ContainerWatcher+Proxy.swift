// SPDX-License-Identifier: Apache-2.0

import Components
import IPAMAPI
import ContainerRuntimeAPI
import ControlPlane
import DNSAPI
import FoundationEssentials
import HostAPI
import Inet
import Policy

// Handles containers created through the Docker API proxy. Docker calls the network driver each
// time one starts.
extension ContainerWatcher {
  /// The maximum number of pending endpoints.
  private static let pendingEndpointCountMax: Int = 4096

  /// An endpoint on the proxy's network between `CreateEndpoint` and `Join`.
  struct PendingEndpoint {
    let endpoint: DockerProxyEndpointOptions
    /// The DNS servers from `--dns`.
    let servers: [UnderlayAddress]
    var addresses: [IPv4Prefix] = []

    /// Derived from the container ID, so it is stable across restarts.
    var mac: MACAddress {
      MACAddress(bits: 0x0600_0000_0000 | (UInt64(endpoint.container.prefix(10), radix: 16) ?? 0))
    }
  }

  /// Handles `CreateEndpoint` by allocating addresses. Returns nil if the endpoint was not created
  /// by the proxy.
  func prepare(
    endpoint request: DockerPluginRequest.Endpoint
  ) async throws -> DockerPluginResponse.Endpoint? {
    let options: [String: JSONValue] = request.Options ?? [:]
    guard let endpoint = DockerProxyEndpointOptions(options: options.compactMapValues(\.string))
    else {
      return nil
    }
    guard arrivals.count < Self.pendingEndpointCountMax else {
      throw ServiceError(.unavailable, "\(arrivals.count) containers are starting; try again")
    }
    let short: String = Self.short(endpoint.container)
    var arrival = PendingEndpoint(endpoint: endpoint, servers: request.dnsServers)
    // A restart undoes a manual detach: `WEAVE_CIDR` applies again.
    if records[short]?.addresses.isEmpty == true { try await record(nil, of: short) }
    await control.expect(
      ContainerStartRequest(
        owner: links.path(short), container: short,
        name: DockerName.permanent(known[short]?.name ?? endpoint.name)))
    for wish in wishes(of: short, endpoint.addresses) ?? [] {
      let address: IPv4Prefix = try await obtain(wish, for: links.path(short))
      if !arrival.addresses.contains(address) { arrival.addresses.append(address) }
    }
    arrivals[request.EndpointID] = arrival
    // Report an address only if Docker must configure it; Docker's DNS would serve it to all its
    // containers.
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
      guard await control.allocationReport()?.phase == .ready else { return prefix }
      // As with `weft attach`, a static address is used even if the owning peer is unreachable.
      do {
        try await withAllocationTimeout(.seconds(2)) { [control] in
          try await control.claim(prefix, holder: holder)
        }
      } catch  where ServiceError(error).kind == .unavailable {}
      return prefix
    }
  }

  /// Handles `Join` by creating the interface and DNS records. Returns nil if the endpoint was not
  /// created by the proxy.
  func join(_ request: DockerPluginRequest.Endpoint) async throws -> DockerPluginResponse.Join? {
    guard let arrival = arrivals.removeValue(forKey: request.EndpointID),
      let sandbox = request.SandboxKey
    else { return nil }
    let short: String = Self.short(arrival.endpoint.container)
    return try await withLock(of: short) {
      var answer = DockerPluginResponse.Join(
        InterfaceName: nil, StaticRoutes: [], DisableGatewayService: true)
      let exists: Bool = NamespaceSymlinks.exists(sandbox)
      // If this is skipped, the OCI hook or the post-start reconciliation attaches the container.
      let isAlone: Bool = await addresses(in: sandbox).isEmpty
      guard exists || arrival.endpoint.isMoved && isAlone else { return answer }
      if !(await isAttached(short, in: sandbox)) {
        // This is a clone of a running container; the post-start reconciliation replaces its
        // endpoint.
        if await attachment(of: short) != nil, NamespaceSymlinks.exists(links.path(short)) {
          return answer
        }
        let made = try await plug(arrival, as: request.EndpointID, into: sandbox, now: exists)
        if !exists {
          answer = DockerPluginResponse.Join(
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

  /// Handles `DeleteEndpoint`, which may arrive without a `Join`.
  func drop(endpoint request: DockerPluginRequest.Endpoint) { arrivals[request.EndpointID] = nil }

  private func plug(
    _ arrival: PendingEndpoint, as endpoint: String, into sandbox: String, now: Bool
  ) async throws -> (name: String, prefix: String) {
    let short: String = Self.short(arrival.endpoint.container)
    try await relink(short, to: sandbox)
    let isFound: Bool = arrival.endpoint.addresses.contains { $0.certain == nil }
    var wanted = AttachRequest(
      netns: links.path(short), addresses: arrival.addresses.map { .address($0) },
      mac: arrival.mac.withPrefix(await control.macPrefix),
      interface: now ? NamespaceSymlinks.interface : nil,
      isolated: records[short]?.isolated ?? (isFound ? true : nil),
      multicastRoute: records[short]?.multicastRoute)
    let upstreams: [IPv4Address] = arrival.servers.compactMap(\.ipv4)
      .filter { $0.isUnicast && $0 != OverlayDNS.resolverAddress }
    wanted.resolver = ResolverOptions(
      servers: Array(upstreams.prefix(ResolverOptions.serverCountMax)))
    let declaration: ContainerDeclaration? = await labels.declaration(
      ofStarting: arrival.endpoint.container)
    let made = try await control.join(endpoint, wanted, isSwarms: false, mtu: nil)
    try await control.declare(declaration, in: wanted.netns)
    // `ResolverOptions` has no place for these servers.
    if arrival.servers.contains(where: { $0.isIPv6 || $0.isLoopback }) {
      await control.record(
        DockerNetworking(networks: [], servers: arrival.servers), of: short,
        inNamespaces: [sandbox, links.path(short)])
    }
    return made
  }

  /// Returns the static routes that Docker should add in the container.
  private func routes(of short: String) -> [DockerPluginResponse.Join.Route] {
    let multicast: [String] = records[short]?.multicastRoute == false ? [] : ["224.0.0.0/4"]
    return (multicast + ["\(OverlayDNS.resolverAddress)/32"]).map { .init(Destination: $0) }
  }

  private func name(_ arrival: PendingEndpoint, in sandbox: String) async {
    let endpoint: DockerProxyEndpointOptions = arrival.endpoint
    // The container may have been renamed since it was created.
    let last: [String] = known[Self.short(endpoint.container)]?.names.map(\.hostname) ?? []
    await register(
      last.isEmpty ? [endpoint.name, endpoint.hosts.hostname] : Array(Set(last)),
      of: endpoint.container,
      at: arrival.addresses, sandbox: sandbox)
  }

  /// Registers the DNS names that are known before the container can be inspected.
  func register(
    _ hostnames: [String], of container: String, at prefixes: [IPv4Prefix], sandbox: String?
  ) async {
    guard let domain = await control.nameService()?.domain else { return }
    let short: String = Self.short(container)
    let own: [String] = DockerContainer.qualified(hostnames.filter { $0 != short }, in: domain)
    let addresses: [IPv4Address] = prefixes.map(\.address)
    var names: Set<Name> = known[short]?.names ?? []
    for hostname in Set(records[short]?.names ?? own) {
      // The post-start reconciliation retries and logs any failure.
      try? await control.addAlias(
        DNSRecordRequest(hostname: hostname, container: container, addresses: addresses))
      names.formUnion(addresses.map { Name(hostname: hostname, address: $0) })
    }
    known[short] = ContainerState(
      identifier: container, sandbox: sandbox, names: names, needsDefaultResolver: false)
  }

  /// Replaces an endpoint copied from another container, as happens when a tool recreates a
  /// container from a new image. Returns whether the endpoint was a copy.
  func renewEndpoint(of container: DockerContainer) async throws -> Bool {
    guard let copied = container.proxyEndpoint, copied.container != container.Id else {
      return false
    }
    let addresses: [AddressArgument]? = try Self.wishes(in: container)
    if container.State.Pid > 0 || addresses == nil {
      try await engine.disconnect(container.Id, from: DockerProxyEndpointOptions.network)
    }
    guard let addresses else { return true }
    // A container that has never run has no hosts file path yet.
    let path: String = copied.hosts.path.replacing(copied.container, with: container.Id)
    let own = DockerProxyEndpointOptions(
      container: container.Id, addresses: addresses, name: container.name,
      hosts: DockerHostsFile(
        path: path, hostname: container.Config.Hostname, domain: container.Config.Domainname),
      isMoved: copied.isMoved)
    try await engine.connect(
      container.Id, to: DockerProxyEndpointOptions.network, options: own.options)
    return true
  }

  /// Rewrites /etc/hosts once the interface leaves the host. Docker 26 and 27 regenerate the file
  /// just before moving the interface, without an event.
  private func track(move interface: String, of arrival: PendingEndpoint) async {
    let end: ContinuousClock.Instant = .now + .seconds(30)
    while FileManager.default.fileExists(atPath: "/proc/sys/net/ipv4/conf/\(interface)"), .now < end
    {
      try? await Task.sleep(for: .milliseconds(2))
    }
    rewrite(arrival.endpoint.hosts, of: arrival.endpoint.container, arrival.addresses)
  }

  /// Leaves the addresses of a stopped container to the `AddressHistory`, unless they come from
  /// `weft attach`. Call with the container's lock.
  func releaseAddresses(ofStopped container: DockerContainer) async throws {
    let short: String = container.shortIdentifier
    let held: [IPv4Prefix] = await control.addresses(of: links.path(short))
    guard !held.isEmpty, records[short] == nil, await attachment(of: short) == nil,
      !arrivals.values.contains(where: { $0.endpoint.container == container.Id })
    else { return }
    let service: String? = try await labels.declaration(of: container)?.service
    for prefix in held {
      await control.assign(container.address(prefix, recognition: .runtime, service: service))
    }
    try await control.takeBack(nil, of: links.path(short))
  }
}
