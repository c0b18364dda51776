// SPDX-License-Identifier: Apache-2.0

import Components
import ContainerComponents
import ContainerRuntimeAPI
import ControlPlane
import DNSAPI
import DockerProxy
import HostAPI
import IPAMAPI
import Inet
import Logging
import Store

/// The Docker network driver, which tracks networks and creates an interface per endpoint.
actor NetworkDriver {
  /// An endpoint's addresses, saved by `CreateEndpoint` for `Join`.
  struct Interface {
    let address: IPv4Prefix
    let mac: MACAddress
    /// The DNS aliases that the proxy hid from Docker, so that weftd answers them instead.
    let withheldAliases: [String]
    /// The value of `--dns`.
    let servers: [UnderlayAddress]
    /// The name that the user has chosen for the interface.
    let name: String?
    var container: StartingContainer
    var networkCount: Int = 1
    /// Whether Docker has yet to ask for the endpoint's details after `Join`.
    var hasJustJoined: Bool = false

    /// False for a running container, to which anything may have been attached.
    var isOnlyEndpoint: Bool { networkCount == 1 && container.facts?.process == 0 }
  }

  private let control: ControlPlane
  private let reconciler: ReconcilerClient
  private let logger: Logger
  private var networks: [String: SavedDockerNetwork]
  /// The subnets of named networks that Docker has but the store has lost, by network ID.
  private var recovered: [String: IPv4Prefix] = [:]
  private var interfacesByEndpoint: [String: Interface] = [:]
  /// The latest deferred join. Deferred joins are chained so that their interface names differ.
  private var lateJoin: Task<Void, Never>?

  /// The limit on endpoints and, separately, on networks.
  private static let countMax: Int = 4096
  /// The first suffix for interfaces that Weft creates inside a container. Docker numbers its own
  /// from 0.
  private static let ownNumberMin: Int = 100

  init(_ reconciler: ReconcilerClient, networks: [String: SavedDockerNetwork], logger: Logger) {
    (self.reconciler, control) = (reconciler, reconciler.control)
    self.logger = logger
    self.networks = networks
  }

  /// The subnets of all overlay networks.
  var subnets: [IPv4Prefix] { networks.values.filter { $0.vlan == nil }.map(\.subnet) }

  /// Maps each overlay network's ID to whether it is internal.
  var internals: [String: Bool] { networks.filter { $0.value.vlan == nil }.mapValues(\.isInternal) }

  /// Nil for a VLAN or unknown network.
  func subnet(of identifier: String) -> IPv4Prefix? {
    networks[identifier].flatMap { $0.vlan == nil ? $0.subnet : nil }
  }

  /// Whether this host allocates the addresses of a network's containers.
  func isAllocatedHere(_ identifier: String) -> Bool {
    networks[identifier].map { $0.vlan == nil && !$0.isSwarms } ?? false
  }

  /// The IDs of the networks with this subnet whose addresses this host allocates.
  func localIdentifiers(in subnet: IPv4Prefix) -> [String] {
    networks.filter { $0.value.subnet.subnet == subnet && isAllocatedHere($0.key) }.map(\.key)
  }

  /// A warning for each network with restrictive options that Weft does not enforce.
  var problems: [Problem] {
    networks.sorted { $0.key < $1.key }.compactMap { identifier, network in
      network.unenforced.map {
        Problem(
          .networkOptionIgnored,
          "Docker's network \(identifier.prefix(DockerName.shortLength)) has"
            + " \($0.joined(separator: " and ")), which Weft does not enforce; create it without,"
            + " and use a policy, --internal or an address with each -p")
      }
    }
  }

  // MARK: Networks

  /// Handles `AllocateNetwork` for a new Swarm network. Docker passes the returned options to the
  /// nodes.
  func allocate(_ request: DockerPluginRequest.SwarmNetwork) throws -> DockerPluginResponse.Options
  {
    if try VLAN(options: request.Options ?? [:]) == nil {
      _ = try NetworkOptions(request.Options ?? [:])
    }
    return DockerPluginResponse.Options(Options: request.Options ?? [:])
  }

  func create(
    _ request: DockerPluginRequest.Network, in scope: DockerPluginDispatcher.Scope
  ) async throws {
    guard
      request.IPv6Data?.first?.AddressSpace ?? DockerPluginResponse.AddressSpaces.local
        == DockerPluginResponse.AddressSpaces.local
    else {
      throw ServiceError(
        .invalidRequest,
        "IPv6 addresses must be allocated by Weft: omit --ipv6"
          + (scope == .local ? ", or \(NetworkNaming.advice)" : ""))
    }
    // The proxy's network needs no record: each endpoint carries its own settings.
    guard request.Options?.given?[DockerProxyEndpointOptions.networkOption] == nil else { return }
    guard let pools = request.IPv4Data, pools.count == 1,
      let subnet = IPv4Prefix(
        pools[0].Pool == AddressPool.anySubnet ? pools[0].Gateway ?? "" : pools[0].Pool)
    else { throw ServiceError(.invalidRequest, "a Weft network has exactly one IPv4 subnet") }
    let hasOurAddresses = pools[0].AddressSpace == DockerPluginResponse.AddressSpaces.local
    let vlan = try VLAN(options: request.Options?.given ?? [:])
    guard vlan == nil || !hasOurAddresses else {
      throw ServiceError(
        .invalidRequest,
        """
        Weft does not allocate VLAN addresses: give each host an --ip-range, and omit --ipam-driver
        """)
    }
    guard hasOurAddresses || scope == .global || vlan != nil else {
      throw ServiceError(
        .invalidRequest,
        "Docker's IPAM would allocate the same addresses on every host: run "
          + "`eval $(weft env)` first, or \(NetworkNaming.advice)")
    }
    guard networks.count < Self.countMax else {
      throw ServiceError(
        .unavailable, "the limit of \(Self.countMax) networks is reached; remove one first")
    }
    if let vlan {
      try await control.check(vlan)
    } else {
      try await control.checkNoOverlap(of: subnet, with: subnets)
    }
    let options = try NetworkOptions(request.Options?.given ?? [:], isOnVLAN: vlan != nil)
    for option in options.ignored {
      logger.warning(
        "option ignored", metadata: ["network": "\(subnet)", "option": "\(option)"])
    }
    var network = SavedDockerNetwork(
      subnet: subnet, isInternal: request.Options?.isInternal ?? false,
      hasMulticast: options.hasMulticast,
      isSwarms: hasOurAddresses && scope == .global, isIsolated: options.isIsolated)
    network.mtu = options.mtu
    network.unenforced = options.unenforced.isEmpty ? nil : options.unenforced
    network.vlan = vlan?.description
    if vlan != nil, !network.isInternal {
      network.gateway = pools[0].Gateway.flatMap { IPv4Prefix($0)?.address }
    }
    try await keep(network, as: request.NetworkID)
  }

  private func keep(
    _ network: SavedDockerNetwork?, as name: String
  ) async throws {
    try await ignoringUnsaved {
      try await control.save(record: StoreChange(.dockerNetwork, name, network))
    }
    networks[name] = network
    await reportSubnets()
  }

  /// Tells the control plane which subnets Docker uses, so that their names stay claimed.
  func reportSubnets() async {
    var reported: Set<IPv4Prefix>?
    // Concurrent reports may arrive out of order.
    while case let current = Set(subnets).union(recovered.values), current != reported {
      await control.setDockerSubnets(Array(current))
      reported = current
    }
  }

  /// Claims the names of Docker's networks again, as after `weft reset` or the loss of the store.
  func recoverNames(from listed: [JSONValue], driver: String) async {
    recovered = [:]
    for network in listed where network["IPAM"]["Driver"] == .text(driver) {
      let pools: [String] = network["IPAM"]["Config"].elements.compactMap {
        $0[$0["Subnet"] == .text(AddressPool.anySubnet) ? "Gateway" : "Subnet"].string
      }
      guard let name = network["IPAM"]["Options"][NetworkRequest.option].string,
        let identifier = network["Id"].string,
        let subnet = networks[identifier]?.subnet ?? pools.compactMap({ IPv4Prefix($0) }).first
      else { continue }
      if networks[identifier] == nil { recovered[identifier] = subnet }
      do {
        _ = try await control.claimNetwork(.init(name: name, subnet: subnet), exists: true)
      } catch {
        logger.warning("network", metadata: ["network": "\(identifier)", "problem": "\(error)"])
      }
    }
    await reportSubnets()
  }

  var identifiers: [String] { Array(networks.keys) }

  /// Deletes a network's record and releases its reserved addresses.
  ///
  /// Store failures are ignored. Throws only during shutdown, leaving the record for the next start
  /// to retry.
  func forget(_ identifier: String) async throws {
    if recovered.removeValue(forKey: identifier) != nil { await reportSubnets() }
    guard let gone = networks.removeValue(forKey: identifier) else { return }
    // Docker releases these addresses only if weftd is running when the network is removed.
    if gone.vlan == nil, !subnets.contains(gone.subnet) {
      try await control.takeBack(nil, of: .dockerNetwork(gone.subnet))
    }
    try await keep(nil, as: identifier)
  }

  // MARK: Endpoints

  func create(
    endpoint request: DockerPluginRequest.Endpoint
  ) async throws -> DockerPluginResponse.Endpoint {
    guard let text = request.Interface?.Address, let address = IPv4Prefix(text) else {
      throw ServiceError(
        .invalidRequest,
        """
        the endpoint has no IPv4 address; for the network \(DockerProxyEndpointOptions.network) \
        run `eval $(weft env)` and omit --network
        """)
    }
    guard interfacesByEndpoint.count < Self.countMax else {
      throw ServiceError(
        .unavailable, "the limit of \(Self.countMax) endpoints is reached; stop a container first")
    }
    let hasMark: Bool = request.Options?[AddressMark.option] != nil
    let fullID: String? = try await reconciler.change {
      try $0.addresses.confirm(address.address, hasMark: hasMark)
    }
    let given = request.Interface?.MacAddress.flatMap { MACAddress($0) }
    // Docker's scheme: 02:42 followed by the IPv4 address.
    let mac = given ?? MACAddress(bits: 0x0242_0000_0000 | UInt64(address.address.bits))
    interfacesByEndpoint[request.EndpointID] = Interface(
      address: address, mac: mac,
      withheldAliases: ServiceAliases.withheld(
        in: request.Options?.compactMapValues(\.string) ?? [:]),
      servers: request.dnsServers, name: request.interfaceName,
      container: StartingContainer(fullID: fullID, labels: .unknown))
    return DockerPluginResponse.Endpoint(
      Interface: given == nil ? .init(MacAddress: "\(mac)") : nil)
  }

  /// Call before `join`.
  func identify(
    _ request: DockerPluginRequest.Endpoint, as container: StartingContainer, networkCount: Int
  ) {
    interfacesByEndpoint[request.EndpointID]?.container = container
    interfacesByEndpoint[request.EndpointID]?.networkCount = networkCount
    interfacesByEndpoint[request.EndpointID]?.hasJustJoined = true
  }

  func interface(of request: DockerPluginRequest.Endpoint) -> Interface? {
    interfacesByEndpoint[request.EndpointID]
  }

  /// Returns an endpoint's address and container ID at the first call after `join`.
  func takeJoined(
    _ request: DockerPluginRequest.Endpoint
  ) -> (address: IPv4Address, container: String?)? {
    guard let interface = interfacesByEndpoint[request.EndpointID], interface.hasJustJoined else {
      return nil
    }
    interfacesByEndpoint[request.EndpointID]?.hasJustJoined = false
    return (interface.address.address, interface.container.fullID)
  }

  func join(
    _ request: DockerPluginRequest.Endpoint, in scope: DockerPluginDispatcher.Scope
  ) async throws -> DockerPluginResponse.Join {
    guard let interface = interfacesByEndpoint[request.EndpointID] else {
      throw ServiceError(
        .notFound,
        "weftd was restarted and does not know this endpoint: restart the container")
    }
    // A network without a record, for example after the store was replaced, gets default options.
    let network = request.NetworkID.flatMap { networks[$0] }
    if let network, network.vlan != nil { return try await join(request, interface, on: network) }
    // Unless it uses Docker's IPAM: then it is a VLAN, whose subnet may overlap our range.
    if network == nil, scope != .global, await !hasOurAddress(interface) {
      throw ServiceError(.notFound, "weftd does not know this network: remove and create it again")
    }
    var routes = try await routes(of: network)
    let others: [AttachmentReport] = await attachments(
      in: request.SandboxKey ?? "", of: interface.isOnlyEndpoint ? interface.container.fullID : nil
    ).filter { $0.vlan == nil && $0.mac != interface.mac }
    // A route duplicated from another network would make the container fail to start.
    for other in others {
      let its = networks.values.first {
        $0.vlan == nil && other.addresses.contains(where: $0.subnet.covers)
      }
      let taken = try await self.routes(of: its)
      routes.removeAll(where: taken.contains)
    }
    var wanted = AttachRequest(
      netns: request.SandboxKey, addresses: [.address(interface.address)], mac: interface.mac,
      isolated: network?.isIsolated ?? true)
    wanted.resolver = ResolverOptions(isInternal: network?.isInternal ?? false)
    if network?.isSwarms != true {
      wanted.interface = try Self.name(for: interface, beside: others)
    }
    let name: String? = usableName(of: interface, isSwarms: network?.isSwarms == true)
    // Docker appends a number to a prefix. Weft must create an interface with any other name.
    let prefix: String? = wanted.interface == nil ? Self.prefix(giving: name) : nil
    if let name, prefix == nil { wanted.interface = name }
    if wanted.interface != nil { wanted.multicastRoute = network?.hasMulticast }
    if wanted.interface != nil, let awaited = others.first(where: Self.isAwaitingDockerMove) {
      Task { await self.join(request, in: scope, after: awaited.hostInterface) }
      return .init(InterfaceName: nil, StaticRoutes: [])
    }
    var endpoint: DockerEndpoint = try request.endpoint(isSwarms: network?.isSwarms == true)
    endpoint.hasCustomName = name != nil
    var container: StartingContainer = interface.container
    container.withheldAliases = interface.withheldAliases
    try await reconciler.change { [endpoint, wanted, container] in
      try $0.join(endpoint, wanted, mtu: network?.mtu, as: container)
    }
    guard wanted.interface == nil else { return .init(InterfaceName: nil, StaticRoutes: []) }
    return DockerPluginResponse.Join(
      InterfaceName: .init(
        SrcName: endpoint.containerEnd, DstPrefix: prefix ?? endpoint.interfacePrefix),
      StaticRoutes: routes.map { .init(Destination: $0) })
  }

  /// A container's ID limits the search to its own paths.
  private func attachments(in sandbox: String, of fullID: String?) async -> [AttachmentReport] {
    var found: [AttachmentReport] = []
    if let fullID {
      for path in [sandbox, reconciler.links.path(DockerName.short(fullID))] {
        found += await control.attachmentReports(in: path, orWith: [])
      }
    } else {
      found = await control.attachmentReports()
    }
    return found.filter { NamespaceSymlinks.areSame($0.netns, sandbox) }
  }

  private func usableName(of interface: Interface, isSwarms: Bool) -> String? {
    guard let name: String = interface.name else { return nil }
    let networkCount: Int = interface.networkCount
    guard isSwarms || !DockerInterfaceName.isUsable(name, networkCount: networkCount) else {
      return name
    }
    logger.warning("interface name ignored", metadata: ["name": "\(name)"])
    return nil
  }

  /// Returns the prefix from which Docker derives `name` for the first such interface, if any.
  private static func prefix(giving name: String?) -> String? {
    guard let name, name.last == "0", name.dropLast().last?.isNumber == false else { return nil }
    return String(name.dropLast())
  }

  /// Whether Docker (before 28) has yet to move the proxy network's interface into the container.
  private static func isAwaitingDockerMove(_ attachment: AttachmentReport) -> Bool {
    DockerName.container(linkedBy: attachment.netns) != nil
      && !attachment.interface.hasPrefix(APIDefaults.interfaceName)
  }

  /// Defers a join until Docker has configured the peer of veth `hostEnd`, which would fail with an
  /// overlapping interface present.
  private func join(
    _ request: DockerPluginRequest.Endpoint, in scope: DockerPluginDispatcher.Scope,
    after hostEnd: String
  ) async {
    // If the start fails, Docker deletes both endpoints. If weftd stops, the join is refused.
    try? await control.waitForAttachment(behind: hostEnd) { !Self.isAwaitingDockerMove($0) }
    lateJoin = Task { [earlier = lateJoin] in
      await earlier?.value
      guard interfacesByEndpoint[request.EndpointID] != nil else { return }
      do { _ = try await join(request, in: scope) } catch {
        logger.warning(
          "endpoint", metadata: ["endpoint": "\(request.EndpointID)", "problem": "\(error)"])
      }
    }
  }

  /// Returns a name if Weft must create the interface inside the container, or nil if Docker can
  /// move it there.
  ///
  /// Docker rejects an address whose subnet overlaps an existing route, such as one from
  /// `WEAVE_CIDR`.
  private static func name(
    for interface: Interface, beside others: [AttachmentReport]
  ) throws(ServiceError) -> String? {
    let linked: [AttachmentReport] = others.filter {
      DockerName.container(linkedBy: $0.netns) != nil
    }
    guard linked.contains(where: { isAwaitingDockerMove($0) || NamespaceSymlinks.exists($0.netns) })
    else {
      return nil
    }
    let subnet = interface.address.subnet
    guard !linked.flatMap(\.addresses).contains(where: { $0.covers(subnet) && subnet.covers($0) })
    else {
      throw ServiceError(
        .conflict,
        "the container is already in \(subnet) through WEAVE_CIDR or `weft attach`: use either "
          + "that or this network")
    }
    return (ownNumberMin...).lazy.map { "\(APIDefaults.interfaceName)\($0)" }.first { name in
      !others.contains { $0.interface == name }
    }
  }

  private func hasOurAddress(_ interface: Interface) async -> Bool {
    await control.owner(of: interface.address.address) == .dockerEndpoint(interface.mac)
  }

  /// Joins a VLAN network, using the VLAN's gateway instead of Docker's gateway bridge.
  private func join(
    _ request: DockerPluginRequest.Endpoint, _ interface: Interface,
    on network: SavedDockerNetwork
  ) async throws -> DockerPluginResponse.Join {
    var wanted = AttachRequest(
      netns: request.SandboxKey, addresses: [.address(interface.address)], mac: interface.mac)
    wanted.parent = network.vlan
    let endpoint: DockerEndpoint = try request.endpoint()
    try await control.join(endpoint, onVLAN: wanted)
    return DockerPluginResponse.Join(
      InterfaceName: .init(SrcName: endpoint.containerEnd, DstPrefix: endpoint.interfacePrefix),
      StaticRoutes: [],
      Gateway: network.gateway?.description ?? "", DisableGatewayService: true)
  }

  /// Returns the extra on-link routes for a network's containers.
  ///
  /// Internal networks also need routes to the host's overlay addresses, which daemon.json may list
  /// as DNS servers.
  private func routes(
    of network: SavedDockerNetwork?
  ) async throws -> [String] {
    // Without these routes, multicasts and broadcasts would leave by Docker's gateway bridge.
    let multicast = network?.hasMulticast ?? true ? ["224.0.0.0/4", "255.255.255.255/32"] : []
    guard let own = await control.nameService()?.addresses else { return multicast }
    let usual = multicast + ["\(OverlayDNS.resolverAddress)/32"]
    guard let network, network.isInternal, !own.isEmpty else { return usual }
    if !own.contains(where: { $0.covers(network.subnet) }),
      await control.allocationRanges.contains(where: { $0.covers(network.subnet) })
    {
      // The host needs a return route.
      try await ignoringUnsaved {
        _ = try await control.expose(.forOwnUse([.subnet(network.subnet)]))
      }
    }
    return usual
      + own.filter { !network.subnet.contains($0.address) }.map { "\($0.address)/32" }
  }

  func delete(endpoint request: DockerPluginRequest.Endpoint) async throws {
    interfacesByEndpoint[request.EndpointID] = nil
    let endpoint: DockerEndpoint = try request.endpoint()
    await reconciler.tell { $0.cancelArrival(at: endpoint) }
    try await control.leave(endpoint)
  }
}

extension VLAN {
  /// Parses the `vlan` and `parent` driver options. Returns nil if both are absent.
  fileprivate init?(options: [String: String]) throws {
    guard options["vlan"] != nil || options["parent"] != nil else { return nil }
    var request = AttachRequest()
    for (key, value) in options where !key.hasPrefix("com.docker.") {
      if key == "parent" {
        request.parent = value
      } else if key == "vlan", let number = Int32(value) {
        request.vlan = number
      } else {
        throw ServiceError(
          .invalidRequest,
          "a VLAN has no option \(key)=\(value); give only two, like vlan=100 and parent=eth1")
      }
    }
    guard let vlan = try request.validatedVLAN() else { return nil }
    self = vlan
  }
}
