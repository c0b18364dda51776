// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Config
internal import DNS
internal import DNSAPI
internal import HostAPI
internal import HostNetwork
internal import Inet
internal import Store

/// Builds the DNS server's per-container profiles: source addresses, networks and upstream servers.
struct DNSClientProfileBuilder {
  /// An interface of a container on the overlay.
  private struct Interface: Equatable {
    var mac: MACAddress?
    var addresses: [IPv4Prefix] = []
    /// The netns ID, or nil until the interface has been moved into its container.
    var namespace: Int32?
    var isDockerEndpoint: Bool = false
    var docker: DockerNetworking?
    var pins: [String: IPv4Prefix] = [:]
  }

  /// An interface counts as a container of its own until its netns is known.
  private enum Container: Hashable {
    case namespace(Int32)
    case interface(String)

    init(_ name: String, in namespace: Int32?) {
      self = namespace.map(Container.namespace) ?? .interface(name)
    }
  }

  /// The maximum number of Docker bridge addresses tracked per container.
  private static let bridgeAddressCountMax: Int = 16

  private let host: any HostNetworking
  private let options: DNSOptions
  private let defaultSubnet: IPv4Prefix?
  /// Keyed by host-side veth name.
  private var interfaces: [String: Interface] = [:]
  private var interfacesOfContainer: [Container: Set<String>] = [:]
  private var interfacesOfMAC: [String: Set<String>] = [:]
  private var interfacesOfAddress: [IPv4Address: Set<String>] = [:]
  /// The overlay addresses of all local containers.
  private(set) var addresses: Set<IPv4Address> = []
  /// The persisted options requested by runtimes, keyed by MAC address.
  private var chosen: [String: ResolverOptions]
  /// Docker containers' addresses, keyed by netns ID. Queries to host addresses that are not routed
  /// over the overlay arrive from their bridge addresses.
  private var bridgeAddresses: [Int32: [IPv4Address]] = [:]
  private var namespacesOfBridgeAddress: [IPv4Address: Set<Int32>] = [:]
  /// The namespaces that have lost their last interface since the last detachment.
  private var vacated: Set<Int32> = []
  /// `Interception.pins` by host-side veth name, also of the interfaces that are not restored yet.
  private var pins: [String: [String: IPv4Prefix]] = [:]
  /// Whether the profiles must be rebuilt.
  private var hasChanged: Bool = true
  private var profiles: [Container: DNSClientProfile] = [:]
  private var clients = DNSClientProfiles()
  private var staleContainers: Set<Container> = []
  private var staleAddresses: Set<IPv4Address> = []
  private var claimedSubnets: [IPv4Prefix] = [] { didSet { hasChanged = true } }
  private var collidingSubnets: [IPv4Prefix] = [] { didSet { hasChanged = true } }
  /// How often a profile has been built, as a measure of cost.
  private(set) var stepCount: Int = 0

  /// The host's own addresses on the overlay.
  var exposed: [IPv4Prefix] = [] { didSet { if exposed != oldValue { invalidate() } } }
  /// The DNS servers in Docker's global configuration.
  var dockerServers: [UnderlayAddress] = [] {
    didSet { if dockerServers != oldValue { invalidate() } }
  }

  init(
    _ options: DNSOptions, defaultSubnet: IPv4Prefix?,
    saved: [String: ResolverOptions], host: any HostNetworking
  ) {
    self.host = host
    self.options = options
    self.defaultSubnet = defaultSubnet
    chosen = saved
  }

  mutating func handle(_ event: Event, _ outbox: inout EventOutbox) {
    switch event {
    case .attached(let report):
      var interface = interfaces[report.hostInterface] ?? Interface()
      (interface.mac, interface.addresses) = (report.mac, report.addresses)
      interface.isDockerEndpoint = report.isDockerEndpoint
      interface.pins = pins[report.hostInterface] ?? [:]
      // Drop any entry under the host-side veth's previous name.
      removeInterfaces(matching: report)
      update(report.hostInterface) { $0 = interface }
      if interface.isDockerEndpoint, let number = interface.namespace { reconcile(into: number) }
      hasChanged = true
    case .detached(let report, _):
      update(report.hostInterface) { $0 = nil }
      removeInterfaces(matching: report)
      for number in vacated { setBridgeAddresses(nil, in: number) }
      vacated = []
      choose(ResolverOptions(), for: report.mac, &outbox)
      hasChanged = true
    case .containersChanged(let events):
      var numbers: Set<Int32> = events.contains(.overflow) ? Set(bridgeAddresses.keys) : []
      for case .changed(_, let number) in events where bridgeAddresses[number] != nil {
        numbers.insert(number)
      }
      for number in numbers { reconcile(into: number) }
    case .outsideSubnets(let subnets): claimedSubnets = subnets
    case .routeCollisions(let routes): collidingSubnets = Array(routes.keys)
    case .configured:
      for key in chosen.keys where interfacesOfMAC[key] == nil { store(nil, as: key, &outbox) }
    default: break
    }
  }

  private mutating func removeInterfaces(matching report: AttachmentReport) {
    for name in interfacesOfMAC["\(report.mac)"] ?? []
    where interfaces[name]?.addresses == report.addresses {
      update(name) { $0 = nil }
    }
  }

  /// Every change of `interfaces` goes through here, which keeps the indexes current.
  private mutating func update(_ name: String, _ change: (inout Interface?) -> Void) {
    let old: Interface? = interfaces[name]
    change(&interfaces[name])
    let new: Interface? = interfaces[name]
    guard new != old else { return }
    if let old { index(old, as: name, exists: false) }
    if let new { index(new, as: name, exists: true) }
    for address in ((old?.addresses ?? []) + (new?.addresses ?? [])).map(\.address) {
      staleAddresses.insert(address)
      if interfacesOfAddress[address] == nil {
        addresses.remove(address)
      } else if !addresses.contains(address) {
        addresses.insert(address)
      }
    }
  }

  private mutating func index(_ interface: Interface, as name: String, exists: Bool) {
    let container = Container(name, in: interface.namespace)
    staleContainers.insert(container)
    interfacesOfContainer.set(name, under: container, exists: exists)
    if let mac = interface.mac { interfacesOfMAC.set(name, under: "\(mac)", exists: exists) }
    for prefix in interface.addresses {
      interfacesOfAddress.set(name, under: prefix.address, exists: exists)
    }
    guard let number: Int32 = interface.namespace else { return }
    vacated.remove(number)
    if interfacesOfContainer[container] == nil { vacated.insert(number) }
  }

  private func container(behind name: String) -> Container {
    Container(name, in: interfaces[name]?.namespace)
  }

  private mutating func invalidate() {
    staleContainers.formUnion(interfacesOfContainer.keys)
    hasChanged = true
  }

  mutating func setNamespace(_ number: Int32, behind hostInterface: String) {
    var interface: Interface = interfaces[hostInterface] ?? Interface()
    interface.namespace = number
    update(hostInterface) { $0 = interface }
  }

  private mutating func reconcile(into namespace: Int32) {
    let all: [IPv4Address] = (try? host.addresses(inNamespace: namespace)) ?? []
    let found = Array(all.filter(\.isReachableFromContainers).prefix(Self.bridgeAddressCountMax))
    setBridgeAddresses(found, in: namespace)
  }

  private mutating func setBridgeAddresses(_ new: [IPv4Address]?, in namespace: Int32) {
    guard bridgeAddresses[namespace] != new else { return }
    for address in (bridgeAddresses[namespace] ?? []) + (new ?? []) {
      namespacesOfBridgeAddress.set(
        namespace, under: address, exists: new?.contains(address) == true)
      staleAddresses.insert(address)
    }
    staleContainers.insert(.namespace(namespace))
    (bridgeAddresses[namespace], hasChanged) = (new, true)
  }

  /// Sets and persists the resolver options that the runtime requested for an interface.
  mutating func choose(_ options: ResolverOptions, for mac: MACAddress, _ outbox: inout EventOutbox)
  {
    store(options == ResolverOptions() ? nil : options, as: "\(mac)", &outbox)
  }

  /// Records Docker's settings for the container behind a host interface.
  mutating func record(_ networking: DockerNetworking, behind name: String) {
    if interfaces[name]?.docker != networking { hasChanged = true }
    update(name) { $0?.docker = networking }
  }

  /// Returns whether the pins have changed.
  @discardableResult
  mutating func setPins(_ all: [String: [String: IPv4Prefix]]) -> Bool {
    let new: [String: [String: IPv4Prefix]] = all.filter { !$1.isEmpty }
    guard new != pins else { return false }
    for name in Set(new.keys).union(pins.keys) {
      update(name) { $0?.pins = new[name] ?? [:] }
    }
    (pins, hasChanged) = (new, true)
    return true
  }

  func hasInterface(_ name: String) -> Bool { interfaces[name] != nil }

  private mutating func store(
    _ options: ResolverOptions?, as key: String, _ outbox: inout EventOutbox
  ) {
    guard chosen[key] != options else { return }
    chosen[key] = options
    for name in interfacesOfMAC[key] ?? [] { staleContainers.insert(container(behind: name)) }
    hasChanged = true
    outbox.save([StoreChange(.resolver, key, options)])
  }

  /// The subnets of containers outside the allocation range, unless the host routes them elsewhere.
  var outsideSubnets: [IPv4Prefix] { claimedSubnets.filter { !collidingSubnets.contains($0) } }

  /// Returns the client profiles, or nil if they are unchanged since the last call.
  mutating func takeClients() -> DNSClientProfiles? {
    guard hasChanged else { return nil }
    let own = Set(options.config.addresses).union([OverlayDNS.resolverAddress])
    let overlay: [IPv4Prefix] =
      options.zone.ranges + outsideSubnets + exposed + own.map { IPv4Prefix($0, clamping: 32) }
      + [IPv4Prefix(IPv4Address(bits: 0x7F00_0000), clamping: 8)]
    if overlay != clients.overlay { invalidate() }
    clients.overlay = overlay
    clients.others = DNSClientProfile()
    clients.others.servers = foreign(dockerServers)
    // An address is a bridge address only while no container has it on the overlay.
    for number in staleAddresses.flatMap({ namespacesOfBridgeAddress[$0] ?? [] }) {
      staleContainers.insert(.namespace(number))
    }
    for container in staleContainers { rebuild(container) }
    for address in staleAddresses {
      let new: DNSClientProfile? = profile(at: address)
      // The first write copies the dictionary, which the server shares.
      if clients.containers[address] != new { clients.containers[address] = new }
    }
    (hasChanged, staleContainers, staleAddresses) = (false, [], [])
    return clients
  }

  private mutating func rebuild(_ container: Container) {
    let names: [String] = interfacesOfContainer[container]?.sorted() ?? []
    let members: [Interface] = names.compactMap { interfaces[$0] }
    var others: [IPv4Address] = []
    if case .namespace(let number) = container { others = bridgeAddresses[number] ?? [] }
    staleAddresses.formUnion(others + members.flatMap(\.addresses).map(\.address))
    guard !members.isEmpty else { return profiles[container] = nil }
    stepCount += 1
    profiles[container] = client(of: members, isBridged: !others.allSatisfy(isOnOverlay))
  }

  private func isOnOverlay(_ address: IPv4Address) -> Bool {
    addresses.contains(address) || clients.overlay.contains { $0.contains(address) }
  }

  private func profile(at address: IPv4Address) -> DNSClientProfile? {
    if let name = interfacesOfAddress[address]?.min() { return profiles[container(behind: name)] }
    guard !isOnOverlay(address) else { return nil }
    let numbers: [Int32] = namespacesOfBridgeAddress[address]?.sorted() ?? []
    return numbers.compactMap { profiles[.namespace($0)] }.first
  }

  private func client(of container: [Interface], isBridged: Bool) -> DNSClientProfile {
    let networks: [IPv4Prefix] = container.flatMap(\.addresses)
    var client = DNSClientProfile(networks: networks)
    if let usual = defaultSubnet {
      client.seesAllNetworks = networks.contains { $0.covers(usual) }
    }
    client.enclosingNetwork = networks.first { options.zone.ranges.contains(where: $0.covers) }
    let choices: [ResolverOptions] = container.map { one in
      one.mac.flatMap { chosen["\($0)"] } ?? ResolverOptions()
    }
    let docker: DockerNetworking? = container.compactMap(\.docker).max {
      $0.networks.count < $1.networks.count
    }
    // Only Docker knows whether the container's bridge network is also internal.
    let isInternal: Bool = docker?.isInternal ?? (!isBridged && choices.allSatisfy(\.isInternal))
    // A network that covers the whole range also contains other networks' names, so it comes last.
    let order: [DockerNetworking.Network] = docker?.intendedOrder ?? []
    let enclosing = order.filter {
      $0.subnet != nil && $0.subnet == client.enclosingNetwork?.subnet
    }
    client.searchOrder = (order.filter { !enclosing.contains($0) } + enclosing).compactMap {
      network in
      network.subnet.map {
        SearchedNetwork(network.name, subnet: $0, links: network.links, zone: options.zone)
      }
    }
    for (name, subnet) in container.flatMap(\.pins) {
      client.pin(name, to: subnet, in: options.zone)
    }
    client.hasOwnServer = docker?.servers.contains(where: \.isLoopback) == true
    let lists: [[UnderlayAddress]] =
      [docker?.servers ?? []] + choices.map { $0.servers.map { UnderlayAddress($0) } }
      + [container.contains(where: \.isDockerEndpoint) ? dockerServers : []]
    client.servers = lists.map(foreign).first { !$0.isEmpty } ?? []
    client.needsFinalDenial =
      container.contains(where: \.isDockerEndpoint) && !client.hasOwnServer
      && lists.dropLast().allSatisfy { foreign($0).isEmpty }
    // The host may be unable to reach a server on the overlay. Refusing makes the container query
    // it directly.
    let unreachable: [IPv4Address] = client.servers.compactMap(\.ipv4).filter { server in
      !exposed.contains { $0.contains(server) }
    }
    client.unreachableServerSubnet =
      isInternal ? nil : networks.first { unreachable.contains(where: $0.contains) }?.subnet
    client.isForwarded = !isInternal && client.unreachableServerSubnet == nil
    return client
  }

  /// Filters out Weft's own resolver addresses and loopback addresses.
  private func foreign(_ servers: [UnderlayAddress]) -> [UpstreamServerAddress] {
    servers.filter { address in
      guard let server: IPv4Address = address.ipv4 else { return !address.isLoopback }
      return server.isReachableFromContainers && !OverlayDNS.resolverAddresses.contains(server)
        && !options.config.addresses.contains(server) && !exposed.contains { $0.address == server }
    }.map { UpstreamServerAddress(bits: $0.mapped.number) }
  }
}

extension Dictionary {
  /// Adds a member to the set of a key, or removes it. No empty set stays.
  fileprivate mutating func set<Member>(_ member: Member, under key: Key, exists: Bool)
  where Value == Set<Member> {
    if exists { self[key, default: []].insert(member) } else { self[key]?.remove(member) }
    if self[key]?.isEmpty == true { self[key] = nil }
  }
}
