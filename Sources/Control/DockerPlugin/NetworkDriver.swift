// SPDX-License-Identifier: Apache-2.0

import ControlAPI
import Inet
import Reports

/// Docker's network driver: keeps its networks, and has an interface made for each endpoint.
actor NetworkDriver {
  /// What an endpoint is to have once it joins a container.
  private struct Interface {
    let address: IPv4Prefix
    let mac: MACAddress
  }

  private let service: any DockerService
  private var networks: [String: DockerRecords.Network]
  private var interfaces: [String: Interface] = [:]

  /// Endpoints at most, and networks.
  private static let countMax: Int = 4096
  /// Ours, and the one of Weave Net.
  private static let multicastOptions: [String] = ["multicast", "works.weave.multicast"]

  init(_ service: any DockerService, networks: [String: DockerRecords.Network]) {
    self.service = service
    self.networks = networks
  }

  /// The subnets of all networks on the overlay.
  var subnets: [IPv4Prefix] { networks.values.filter { $0.vlan == nil }.map(\.subnet) }

  /// Whether each network on the overlay is internal, by identifier.
  var internals: [String: Bool] { networks.filter { $0.value.vlan == nil }.mapValues(\.isInternal) }

  // MARK: Networks

  /// A swarm has a new network; its nodes get the options that are given back.
  func allocate(_ request: DockerRequest.SwarmNetwork) throws -> DockerAnswer.Options {
    if try VLAN(options: request.Options ?? [:]) == nil {
      _ = try Self.choices(request.Options ?? [:])
    }
    return DockerAnswer.Options(Options: request.Options ?? [:])
  }

  func create(_ request: DockerRequest.Network, in scope: DockerDriver.Scope) async throws {
    guard request.IPv6Data?.isEmpty ?? true else {
      throw ServiceError(.invalidRequest, "networks of Weft have no addresses of IPv6")
    }
    guard let pools = request.IPv4Data, pools.count == 1, let subnet = IPv4Prefix(pools[0].Pool)
    else { throw ServiceError(.invalidRequest, "a network of Weft has one subnet of IPv4") }
    let hasOurAddresses = pools[0].AddressSpace == DockerAnswer.AddressSpaces.local
    let vlan = try VLAN(options: request.Options?.given ?? [:])
    guard vlan == nil || !hasOurAddresses else {
      throw ServiceError(
        .invalidRequest,
        "Weft gives out no addresses of a VLAN: give each host an --ip-range, and no --ipam-driver")
    }
    guard hasOurAddresses || scope == .global || vlan != nil else {
      throw ServiceError(
        .invalidRequest,
        "Docker itself would give the same addresses on each host: have Weft give them,"
          + " --ipam-driver with the name that -d has")
    }
    guard networks.count < Self.countMax else {
      throw ServiceError(.unavailable, "there are \(Self.countMax) networks; remove one first")
    }
    if let vlan { try await service.check(vlan) } else { try subnet.checkApart(from: subnets) }
    let choices =
      vlan == nil
      ? try Self.choices(request.Options?.given ?? [:]) : (hasMulticast: false, isIsolated: false)
    var network = DockerRecords.Network(
      subnet: subnet, isInternal: request.Options?.isInternal ?? false,
      hasMulticast: choices.hasMulticast,
      isSwarms: hasOurAddresses && scope == .global, isIsolated: choices.isIsolated)
    network.vlan = vlan?.description
    if vlan != nil, !network.isInternal {
      network.gateway = pools[0].Gateway.flatMap { IPv4Prefix($0)?.address }
    }
    try await keep(network, as: request.NetworkID)
  }

  private func keep(_ network: DockerRecords.Network?, as name: String) async throws(ServiceError) {
    try await service.step { () throws(ServiceError) in
      try await service.keep(network: network, as: name)
    }
    networks[name] = network
  }

  /// Throws for an option that would be without effect, other than Docker's own.
  private static func choices(
    _ options: [String: String]
  ) throws(ServiceError) -> (hasMulticast: Bool, isIsolated: Bool) {
    var (hasMulticast, isIsolated) = (true, true)
    for (key, value) in options where !key.hasPrefix("com.docker.") {
      guard multicastOptions.contains(key) || key == "isolated",
        let flag = value.isEmpty ? true : Bool(value)
      else {
        throw ServiceError(
          .invalidRequest,
          "there is no option \(key)=\(value); give multicast=false or isolated=false, or vlan"
            + " and parent")
      }
      if key == "isolated" { isIsolated = flag } else { hasMulticast = flag }
    }
    return (hasMulticast, isIsolated)
  }

  func delete(network request: DockerRequest.Network) async throws {
    try await forget(request.NetworkID)
  }

  /// The identifiers of all networks.
  var identifiers: [String] { Array(networks.keys) }

  /// A network is gone.
  ///
  /// A store that fails holds up nothing. This throws only while weftd stops; the record then
  /// stays, so that the next start tries again.
  func forget(_ identifier: String) async throws(ServiceError) {
    guard let gone = networks.removeValue(forKey: identifier) else { return }
    // Docker gives them back only to a weftd that runs at that moment.
    if gone.vlan == nil, !subnets.contains(gone.subnet) {
      try await service.takeBack(nil, of: AddressDriver.keeper(of: gone.subnet))
    }
    try await keep(nil, as: identifier)
  }

  // MARK: Endpoints

  func create(endpoint request: DockerRequest.Endpoint) throws -> DockerAnswer.Endpoint {
    guard let text = request.interface?.address, let address = IPv4Prefix(text) else {
      throw ServiceError(.invalidRequest, "the endpoint has no address of IPv4")
    }
    guard interfaces.count < Self.countMax else {
      throw ServiceError(
        .unavailable, "there are \(Self.countMax) endpoints; end a container first")
    }
    let given = request.interface?.mac.flatMap { MACAddress($0) }
    // As Docker makes them.
    let mac = given ?? MACAddress(bits: 0x0242_0000_0000 | UInt64(address.address.bits))
    interfaces[request.endpointID] = Interface(address: address, mac: mac)
    return DockerAnswer.Endpoint(Interface: given == nil ? .init(MacAddress: "\(mac)") : nil)
  }

  func join(
    _ request: DockerRequest.Endpoint, in scope: DockerDriver.Scope
  ) async throws -> DockerAnswer.Join {
    guard let interface = interfaces[request.endpointID] else {
      throw ServiceError(
        .notFound,
        "weftd does not know this endpoint, as it was restarted: start the container again")
    }
    // Without its record, as with a new store, a network is a plain one.
    let network = request.networkID.flatMap { networks[$0] }
    if let network, network.vlan != nil { return try await join(request, interface, on: network) }
    // But not one with Docker's own addresses: that is a VLAN, whose subnet may be in our range.
    if network == nil, scope != .global, await !hasOurAddress(interface) {
      throw ServiceError(.notFound, "weftd does not know this network: remove and create it again")
    }
    var routes = try await routes(of: network)
    // A route that the container has already, by another network, would end its start.
    for other in await service.attachments()
    where other.netns == request.sandboxKey && other.mac != interface.mac && other.vlan == nil {
      let its = networks.values.first {
        $0.vlan == nil && other.addresses.contains(where: $0.subnet.covers)
      }
      let taken = try await self.routes(of: its)
      routes.removeAll(where: taken.contains)
    }
    var wanted = AttachRequest(
      netns: request.sandboxKey, addresses: [.address(interface.address)], mac: interface.mac,
      isolated: network?.isIsolated ?? true)
    wanted.resolver = ResolverOptions(isInternal: network?.isInternal ?? false)
    let made = try await service.join(
      request.endpointID, wanted, isSwarms: network?.isSwarms ?? false)
    return DockerAnswer.Join(
      InterfaceName: .init(SrcName: made.name, DstPrefix: made.prefix),
      StaticRoutes: routes.map { .init(Destination: $0) })
  }

  private func hasOurAddress(_ interface: Interface) async -> Bool {
    let own = await service.holders().first { $0.holder == HolderReport.docker(interface.mac) }
    return own?.addresses.contains { $0.address == interface.address.address } ?? false
  }

  /// A container on a VLAN has that network's router, and no bridge of Docker's beside it.
  private func join(
    _ request: DockerRequest.Endpoint, _ interface: Interface, on network: DockerRecords.Network
  ) async throws -> DockerAnswer.Join {
    var wanted = AttachRequest(
      netns: request.sandboxKey, addresses: [.address(interface.address)], mac: interface.mac)
    wanted.parent = network.vlan
    let made = try await service.join(request.endpointID, wanted, isSwarms: false)
    return DockerAnswer.Join(
      InterfaceName: .init(SrcName: made.name, DstPrefix: made.prefix), StaticRoutes: [],
      Gateway: network.gateway?.description ?? "", DisableGatewayService: true)
  }

  /// Where a network's containers send by its interface, beside its subnet.
  ///
  /// Those of an internal one have no other way to the host's own addresses, which Docker's settings
  /// may name as their server.
  private func routes(of network: DockerRecords.Network?) async throws(ServiceError) -> [String] {
    let multicast = network?.hasMulticast ?? true ? ["224.0.0.0/4"] : []
    guard let own = await service.nameService()?.addresses else { return multicast }
    let usual = multicast + ["\(NamesReport.resolverAddress)/32"]
    guard let network, network.isInternal, !own.isEmpty else { return usual }
    if !own.contains(where: { $0.covers(network.subnet) }),
      await service.allocation()?.range.covers(network.subnet) == true
    {
      // The host needs a way back.
      try await service.step { () throws(ServiceError) in
        _ = try await service.expose(ExposeRequest(addresses: [.subnet(network.subnet)]))
      }
    }
    return usual
      + own.filter { !network.subnet.contains($0.address) }.map { "\($0.address)/32" }
  }

  func delete(endpoint request: DockerRequest.Endpoint) async throws {
    interfaces[request.endpointID] = nil
    try await service.leave(request.endpointID)
  }
}

extension VLAN {
  /// The one that a network's options name; nil if they name none.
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
