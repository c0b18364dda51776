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

  /// A container's profile, with the inputs that are specific to the container.
  private struct CachedProfile {
    let interfaces: [Interface]
    /// Whether the container also has addresses on a Docker bridge.
    let isBridged: Bool
    let profile: DNSClientProfile
  }

  /// The maximum number of Docker bridge addresses tracked per container.
  private static let bridgeAddressCountMax: Int = 16

  private let host: any HostNetworking
  private let options: DNSOptions
  private let defaultSubnet: IPv4Prefix?
  /// Keyed by host-side veth name.
  private var interfaces: [String: Interface] = [:]
  /// The persisted options requested by runtimes, keyed by MAC address.
  private var chosen: [String: ResolverOptions]
  /// Docker containers' addresses, keyed by netns ID. Queries to host addresses that are not routed
  /// over the overlay arrive from their bridge addresses.
  private var bridgeAddresses: [Int32: [IPv4Address]] = [:]
  /// `Interception.pins` by host-side veth name, also of the interfaces that are not restored yet.
  private var pins: [String: [String: IPv4Prefix]] = [:]
  /// Whether the profiles must be rebuilt.
  private var hasChanged: Bool = true
  /// Keyed by netns ID.
  private var profiles: [Int32: CachedProfile] = [:]
  private var claimedSubnets: [IPv4Prefix] = [] { didSet { hasChanged = true } }
  private var collidingSubnets: [IPv4Prefix] = [] { didSet { hasChanged = true } }
  /// How often a profile has been built, as a measure of cost.
  private(set) var stepCount: Int = 0

  /// The host's own addresses on the overlay.
  var exposed: [IPv4Prefix] = [] { didSet { (hasChanged, profiles) = (true, [:]) } }
  /// The DNS servers in Docker's global configuration.
  var dockerServers: [UnderlayAddress] = [] { didSet { (hasChanged, profiles) = (true, [:]) } }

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
      interfaces[report.hostInterface] = interface
      if interface.isDockerEndpoint, let number = interface.namespace { reconcile(into: number) }
      hasChanged = true
    case .detached(let report, _):
      interfaces[report.hostInterface] = nil
      removeInterfaces(matching: report)
      let inUse = Set(interfaces.values.compactMap(\.namespace))
      bridgeAddresses = bridgeAddresses.filter { inUse.contains($0.key) }
      profiles = profiles.filter { inUse.contains($0.key) }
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
      let present = Set(interfaces.values.compactMap { $0.mac?.description })
      for key in chosen.keys where !present.contains(key) { store(nil, as: key, &outbox) }
    default: break
    }
  }

  private mutating func removeInterfaces(matching report: AttachmentReport) {
    let stale = interfaces.filter { $1.mac == report.mac && $1.addresses == report.addresses }
    for name in stale.keys { interfaces[name] = nil }
  }

  mutating func setNamespace(_ number: Int32, behind hostInterface: String) {
    interfaces[hostInterface, default: Interface()].namespace = number
  }

  private mutating func reconcile(into namespace: Int32) {
    let all: [IPv4Address] = (try? host.addresses(inNamespace: namespace)) ?? []
    let found = Array(all.filter(\.isReachableFromContainers).prefix(Self.bridgeAddressCountMax))
    if bridgeAddresses.updateValue(found, forKey: namespace) != found { hasChanged = true }
  }

  /// Sets and persists the resolver options that the runtime requested for an interface.
  mutating func choose(_ options: ResolverOptions, for mac: MACAddress, _ outbox: inout EventOutbox)
  {
    store(options == ResolverOptions() ? nil : options, as: "\(mac)", &outbox)
  }

  /// Records Docker's settings for the container behind a host interface.
  mutating func record(_ networking: DockerNetworking, behind name: String) {
    if interfaces[name]?.docker != networking { hasChanged = true }
    interfaces[name]?.docker = networking
  }

  /// Returns whether the pins have changed.
  @discardableResult
  mutating func setPins(_ all: [String: [String: IPv4Prefix]]) -> Bool {
    let new: [String: [String: IPv4Prefix]] = all.filter { !$1.isEmpty }
    guard new != pins else { return false }
    for name in Set(new.keys).union(pins.keys) { interfaces[name]?.pins = new[name] ?? [:] }
    (pins, hasChanged) = (new, true)
    return true
  }

  func hasInterface(_ name: String) -> Bool { interfaces[name] != nil }

  private mutating func store(
    _ options: ResolverOptions?, as key: String, _ outbox: inout EventOutbox
  ) {
    guard chosen[key] != options else { return }
    chosen[key] = options
    (hasChanged, profiles) = (true, [:])
    outbox.save([StoreChange(.resolver, key, options)])
  }

  /// The subnets of containers outside the allocation range, unless the host routes them elsewhere.
  var outsideSubnets: [IPv4Prefix] { claimedSubnets.filter { !collidingSubnets.contains($0) } }

  /// The overlay addresses of all local containers.
  var addresses: Set<IPv4Address> {
    Set(interfaces.values.lazy.flatMap(\.addresses).map(\.address))
  }

  /// Returns the client profiles, or nil if they are unchanged since the last call.
  mutating func takeClients() -> DNSClientProfiles? {
    guard hasChanged else { return nil }
    hasChanged = false
    var clients = DNSClientProfiles()
    let own = Set(options.config.addresses).union([OverlayDNS.resolverAddress])
    clients.overlay =
      options.zone.ranges + outsideSubnets + exposed + own.map { IPv4Prefix($0, clamping: 32) }
      + [IPv4Prefix(IPv4Address(bits: 0x7F00_0000), clamping: 8)]
    clients.others = DNSClientProfile()
    clients.others.servers = foreign(dockerServers)
    clients.containers.reserveCapacity(interfaces.count)
    let overlay: Set<IPv4Address> = bridgeAddresses.isEmpty ? [] : addresses
    let groups = Dictionary(grouping: interfaces.values, by: \.namespace)
    for (namespace, group) in groups {
      let bridged: [IPv4Address] = (namespace.flatMap { bridgeAddresses[$0] } ?? []).filter {
        address in
        !overlay.contains(address) && !clients.overlay.contains { $0.contains(address) }
      }
      for container in namespace == nil ? group.map({ [$0] }) : [group] {
        let client: DNSClientProfile = profile(of: container, isBridged: !bridged.isEmpty)
        for interface in container {
          for prefix in interface.addresses { clients.containers[prefix.address] = client }
        }
        for address in bridged { clients.containers[address] = client }
      }
    }
    return clients
  }

  private mutating func profile(of container: [Interface], isBridged: Bool) -> DNSClientProfile {
    let namespace: Int32? = container.first?.namespace
    if let namespace, let cached = profiles[namespace], cached.isBridged == isBridged,
      cached.interfaces == container
    {
      return cached.profile
    }
    stepCount += 1
    let new: DNSClientProfile = client(of: container, isBridged: isBridged)
    if let namespace {
      profiles[namespace] = CachedProfile(interfaces: container, isBridged: isBridged, profile: new)
    }
    return new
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
