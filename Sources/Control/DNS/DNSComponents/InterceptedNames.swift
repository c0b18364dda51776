// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import DNS
internal import DNSAPI
internal import Inet
internal import Store

/// Finds the names whose queries must bypass Docker's DNS server in each container.
///
/// Docker knows only local containers. It therefore answers from the wrong network if the right one
/// has the name only on another host, and answers a service's name with a replica. It also forwards
/// unknown names to Weft only if the container has Weft's resolver. All other names stay with
/// Docker, and so resolve while weftd is down (docs/internals/decisions/053-intercepted-names.md).
struct InterceptedNames {
  private struct Container: Equatable {
    let networking: DockerNetworking
    /// The host ends of the container's Weft interfaces.
    let interfaces: [String]
  }

  /// What determines a container's intercepted names. Replicas share one.
  private struct Client: Hashable {
    let intendedOrder: [DockerNetworking.Network]
    let actualOrder: [DockerNetworking.Network]
    let hasResolver: Bool
  }

  /// The limit for one container, which has a firewall rule for each name.
  static let countMax: Int = 512

  /// Keyed by short container ID.
  private var containers: [String: Container] = [:]
  /// The containers with more than `countMax` names.
  private var overflowing: [String] = []
  private var isStale: Bool = false
  /// The name table's serial number at the last `take`.
  private var serial: UInt32 = 0

  /// The result of the last `take`, which is stored.
  private var current: [String: [String]]
  /// The previous daemon's names by host interface. They stay until Docker and the other hosts have
  /// reported their names again.
  private var inherited: [String: [String]]
  private var inheritedSecondsLeft: Int = 10

  init(saved: [String: [String]] = [:]) {
    (current, inherited, isStale) = (saved, saved, !saved.isEmpty)
  }

  /// Whether Docker's default servers begin with Weft's resolver.
  var isResolverDefault: Bool = false { didSet { isStale = true } }

  var problems: [String] {
    guard let first: String = overflowing.min() else { return [] }
    return [
      "the networks of the container \(first) have more than \(Self.countMax) names that Docker "
        + "cannot resolve, so some fail or lead to another network; create the container after "
        + "`eval $(weft env)`, and on fewer networks"
    ]
  }

  mutating func record(_ networking: DockerNetworking, of container: String, behind ends: [String])
  {
    let new = Container(networking: networking, interfaces: ends)
    if containers.updateValue(new, forKey: container) != new { isStale = true }
  }

  /// Forgets a stopped container, unless an interface shows that it is starting again.
  mutating func forget(_ container: String, isAttached: (String) -> Bool) {
    guard containers[container]?.interfaces.contains(where: isAttached) == false else { return }
    (containers[container], isStale) = (nil, true)
  }

  /// Call once a second.
  mutating func tick(isRegistryComplete: Bool, isAttached: (String) -> Bool) {
    guard !inherited.isEmpty, isRegistryComplete else { return }
    guard inheritedSecondsLeft == 0 else { return inheritedSecondsLeft -= 1 }
    let described = Set(containers.values.flatMap(\.interfaces))
    let rest: [String: [String]] = inherited.filter {
      isAttached($0.key) && !described.contains($0.key)
    }
    if rest.count < inherited.count { (inherited, isStale) = (rest, true) }
  }

  /// Returns the names by host interface, or nil if nothing has changed since the last call.
  mutating func take(
    from registry: NameRegistry, _ outbox: inout EventOutbox
  ) -> [String: [String]]? {
    guard isStale || !containers.isEmpty && serial != registry.table.serial else { return nil }
    (isStale, serial, overflowing) = (false, registry.table.serial, [])
    var namesOfClient: [Client: [String]] = [:]
    var namesOfInterface: [String: [String]] = [:]
    for (id, container) in containers where !container.interfaces.isEmpty {
      let servers: [UnderlayAddress] = container.networking.servers
      let client = Client(
        intendedOrder: container.networking.intendedOrder,
        actualOrder: container.networking.actualOrder,
        hasResolver: servers.isEmpty
          ? isResolverDefault : servers[0].ipv4 == DNSStatusReport.resolverAddress)
      let names: [String] = namesOfClient[client] ?? names(for: client, in: registry)
      namesOfClient[client] = names
      if names.count > Self.countMax { overflowing.append(id) }
      for interface in container.interfaces where !names.isEmpty {
        namesOfInterface[interface] = Array(names.prefix(Self.countMax))
      }
    }
    namesOfInterface.merge(inherited) { Array(Set($0 + $1).sorted().prefix(2 * Self.countMax)) }
    let changed: [String] = Set(current.keys).union(namesOfInterface.keys)
      .filter { current[$0] != namesOfInterface[$0] }.sorted()
    if !changed.isEmpty {
      outbox.save(changed.map { StoreChange(.interceptedNames, $0, namesOfInterface[$0]) })
    }
    current = namesOfInterface
    return current
  }

  /// Returns the names that Docker gets wrong first, and then those that it does not know.
  private func names(for client: Client, in registry: NameRegistry) -> [String] {
    let isSimple: Bool = client.hasResolver && client.intendedOrder.count == 1
    let services: [Set<String>] = client.intendedOrder.map {
      $0.subnet.map(registry.serviceNames) ?? []
    }
    if isSimple, services[0].isEmpty { return [] }
    let local: [String: Set<String>] = localNames(in: client.intendedOrder)
    var (wrong, unknown): ([String], [String]) = ([], [])
    var shadowed = Set(client.intendedOrder.flatMap(\.links.keys)).subtracting(services.joined())
    for (network, services) in zip(client.intendedOrder, services) {
      let own: Set<String> = local[network.name] ?? []
      defer { shadowed.formUnion(own) }
      guard let subnet: IPv4Prefix = network.subnet else { continue }
      var names: Set<String> = isSimple ? [] : registry.containerNames(in: subnet)
      // The whole range contains other networks, whose names must not hide those that Docker knows.
      if registry.table.zone.ranges.contains(where: subnet.covers) {
        names.subtract(local.values.joined())
      }
      names.formUnion(services)
      for name in names {
        let needsWeft: Bool = services.contains(name) || !own.contains(name)
        if needsWeft, own.contains(name) { wrong.append("\(name).\(network.name)") }
        if !own.contains(name), !client.hasResolver { unknown.append("\(name).\(network.name)") }
        guard !shadowed.contains(name) else { continue }
        if let first = client.actualOrder.first(where: { local[$0.name]?.contains(name) == true }) {
          if needsWeft || first != network { wrong.append(name) }
        } else if !client.hasResolver || network != client.intendedOrder.last {
          // A container of that name can appear on a later network before Weft learns of it.
          unknown.append(name)
        }
      }
      shadowed.formUnion(names)
      if !client.hasResolver {
        unknown += network.links.filter { names.contains($1) && !own.contains($1) }.keys
      }
    }
    return wrong.sorted() + unknown.sorted { ($0.count, $0) < ($1.count, $1) }
  }

  /// Returns the names that Docker resolves in each of the networks.
  private func localNames(in networks: [DockerNetworking.Network]) -> [String: Set<String>] {
    var names: [String: Set<String>] = [:]
    for network in networks {
      names[network.name] = Set(
        containers.values.flatMap { $0.networking.names[network.name] ?? [] })
    }
    return names
  }
}
