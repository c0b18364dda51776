// SPDX-License-Identifier: Apache-2.0

package import APICore
package import Inet
package import Nftables

/// A service address and port implemented in nftables, for the host and external clients.
package struct ServiceFrontend: Equatable, Sendable {
  /// How a new connection's backend is chosen.
  package enum Algorithm: Sendable {
    case roundRobin
    case random
    /// Hashes the client's address and port.
    case connectionHash
    /// Hashes the client's address.
    case clientHash
  }

  package typealias Transport = PortBinding.Transport

  /// The destination that clients connect to, unique among frontends.
  package struct Key: Hashable, Sendable {
    /// The virtual address; nil matches any address of the host.
    package let address: IPv4Address?
    package let ports: PortRange
    package let transport: Transport

    package var port: UInt16 { ports.first }
    /// A range keeps its numbers. Its targets have its first port.
    var isRange: Bool { ports.count > 1 }

    package init(_ address: IPv4Address?, port: UInt16, count: UInt16 = 1, _ transport: Transport) {
      self.address = address
      ports = PortRange(port, count: count)
      self.transport = transport
    }
  }

  /// Whose connections nftables translates. The switch balances the others.
  package struct Clients: OptionSet, Sendable {
    package let rawValue: UInt8

    package init(rawValue: UInt8) { self.rawValue = rawValue }

    /// The host's own processes, over IPv4.
    package static let host = Self(rawValue: 1)
    /// What the host routes, other than from Docker's bridges.
    package static let routed = Self(rawValue: 2)
    package static let dockerBridges = Self(rawValue: 4)
    package static let all: Self = [.host, .routed, .dockerBridges]
  }

  /// An address of the host, and the interface that has it.
  struct Binding: Equatable, Sendable {
    let interface: String
    let address: UnderlayAddress
  }

  /// Session affinity: pins each client address to one backend.
  package struct Affinity: Equatable, Sendable {
    /// Frontends in the same group share their affinity entries.
    let group: Key
    /// The timeout since the client's last new connection.
    let seconds: Int

    package init(group: Key, seconds: Int) {
      self.group = group
      self.seconds = seconds
    }
  }

  package internal(set) var key: Key
  /// Where a private port of the host is open. It must be `bound` before it goes into the rules.
  package var scope: PortScope?
  /// Whether `scope` was meant for this host in particular, so that its absence is worth a report.
  package var isScopeExpected: Bool = false
  /// Set once a private port is bound: the only interface on which its clients may arrive.
  var binding: Binding?
  /// The ports of a range that are left to processes of the host.
  var excludedPorts: [UInt16] = []
  /// The backends and their weights, which are positive.
  package var targets: [SocketAddress: UInt16] = [:]
  /// If set, external connections go only to these backends, without source NAT, and are dropped if
  /// there are none (`externalTrafficPolicy: Local`).
  package var localTargets: [SocketAddress: UInt16]?
  /// Backends that keep their existing UDP flows even if they are not in `targets`.
  package var drainingBackends: Set<SocketAddress> = []
  /// Backends that are not in `targets` because their hosts are unreachable. A TCP connection that
  /// such a backend has not answered moves to another backend with its next SYN.
  package var unreachableBackends: Set<IPv4Address> = []
  package var choice: Algorithm = .roundRobin
  package var affinity: Affinity?
  /// The allowed client ranges. Empty allows all.
  package var sources: [IPv4Prefix] = []
  /// Whether to drop rather than reject connections when there is no backend.
  package var isSilent: Bool = false
  package var clients: Clients = .all
  /// Whether this is a Kubernetes frontend, which takes its port even if a process listens there.
  package var isOfKubernetes: Bool = false
  /// The IPv6 addresses that the IPv4 fields of an IPv6-only frontend stand for; else nil.
  /// Frontends are dual-stack unless they are private or belong to Kubernetes.
  package var ipv6: [IPv4Address: IPv6Address]?
  /// The IPv6 counterpart of `sources`.
  package var ipv6Sources: [IPv6Prefix] = []

  package init(_ key: Key) { self.key = key }

  package init(_ address: IPv4Address?, port: UInt16, count: UInt16 = 1, isUDP: Bool) {
    key = Key(address, port: port, count: count, isUDP ? .udp : .tcp)
  }

  /// Whether the frontend is omitted while a host process listens on its port.
  var yieldsToListeners: Bool { (key.address == nil || scope != nil) && !isOfKubernetes }

  /// Whether an existing flow to this backend is still valid.
  func leads(to target: SocketAddress) -> Bool {
    targets[target] != nil || localTargets?[target] != nil || drainingBackends.contains(target)
  }
}

extension [ServiceFrontend] {
  /// Leaves some clients to the switch, for the frontends that do not serve all clients.
  package func removing(_ unserved: (ServiceFrontend) -> ServiceFrontend.Clients) -> Self {
    guard contains(where: { $0.clients != .all }) else { return self }
    return compactMap { original in
      var frontend: ServiceFrontend = original
      if frontend.clients != .all { frontend.clients.subtract(unserved(original)) }
      return frontend.clients.isEmpty ? nil : frontend
    }
  }
}

// MARK: - nftables rules

extension PortBinding.Transport {
  var value: NFTValue { self == .tcp ? .tcp : self == .udp ? .udp : .sctp }
}

extension ServiceFrontend.Key {
  /// The name of the frontend's chain.
  var name: String { "\(transport.rawValue)_\(address?.description ?? "host")_\(ports)" }

  /// The key as an nftables set element.
  var values: [NFTValue] {
    (address.map { [.address($0)] } ?? []) + [transport.value, .port(port)]
  }
}

// Each frontend is a chain, reached by one verdict map lookup, plus some set elements. It can
// therefore be updated independently of the others.
extension ServiceFrontend: NFTPart {
  /// The sets that classify frontends. Each exists once for service addresses and once for host
  /// ports.
  enum SetKind: String, CaseIterable {
    /// The verdict map that jumps to frontend chains.
    case entrance
    /// Frontends that reject connections.
    case closed
    /// Kubernetes frontends.
    case proxied
    /// Kubernetes frontends with `localTargets`.
    case local

    var sets: [NFTSet] { [set(hasAddress: true), set(hasAddress: false)] }

    func set(hasAddress: Bool) -> NFTSet {
      NFTSet(
        "\(rawValue)_\(hasAddress ? "addresses" : "ports")", key: hasAddress ? .socket : .port,
        kind: self == .entrance ? .verdictMap : .plain)
    }
  }

  /// The sets that contain this frontend.
  private var roles: Set<SetKind> {
    guard !key.isRange else { return [] }
    var roles: Set<SetKind> = [.entrance]
    // The kernel already rejects connections to a host port without a listener.
    if targets.isEmpty, !isSilent, !yieldsToListeners { roles.insert(.closed) }
    if isOfKubernetes { roles.insert(.proxied) }
    if localTargets != nil { roles.insert(.local) }
    return roles
  }

  /// The names of the session affinity sets, one per backend.
  var clientSets: Set<String> {
    guard affinity != nil else { return [] }
    return Set((Array(targets.keys) + Array((localTargets ?? [:]).keys)).compactMap(affinitySet))
  }

  package var sets: [NFTSet: Set<NFTElement>] {
    var sets: [NFTSet: Set<NFTElement>] = [:]
    for name in clientSets { sets[NFTSet(name, key: [.source], kind: .dynamic)] = [] }
    for role in roles {
      let element = NFTElement(key.values, verdict: role == .entrance ? .jump(key.name) : nil)
      sets[role.set(hasAddress: key.address != nil)] = [element]
    }
    return sets
  }

  package var chain: NFTChain {
    var rules: [NFTRule] = otherClients.map { NFTRule($0, .return) }
    if !excludedPorts.isEmpty {
      rules.append(
        NFTRule(
          .match(.transport, key.transport.value),
          .matchAny(.destinationPort, excludedPorts.map(NFTValue.port)), .return))
    }
    if let interface: String = binding?.interface {
      // The host's own packets have no input interface.
      rules.append(
        NFTRule(
          .match(.inputIndex, not: .number(0)), .match(.inputInterface, not: .name(interface)),
          .return))
    }
    let subnets: [NFTValue] = sources.map(NFTValue.prefix) + ipv6Sources.map(NFTValue.prefix6)
    if !subnets.isEmpty { rules.append(NFTRule(.matchAny(.source, subnets, negated: true), .drop)) }
    if let localTargets, !targets.isEmpty {
      rules += (translations(to: localTargets) + [NFTRule(.drop)]).map(
        NFTRule.fromOutside.then(all:))
    }
    rules += targets.isEmpty && isSilent ? [NFTRule(.drop)] : translations(to: targets)
    return NFTChain(key.name, rules: rules)
  }

  private var otherClients: [NFTStatement] {
    guard clients.contains(.routed) else { return [.match(.sourceType, not: .local)] }
    return (clients.contains(.host) ? [] : [.match(.sourceType, .local)])
      + (clients.contains(.dockerBridges) ? [] : FirewallRules.fromDockerBridges)
  }

  private func affinitySet(of target: SocketAddress) -> String? {
    affinity.map { "clients_\($0.group.name)_\(target.address)_\(target.port)" }
  }

  /// Returns weighted DNAT rules. Each takes its share of the connections that earlier rules left.
  private func translations(to targets: [SocketAddress: UInt16]) -> [NFTRule] {
    var rest: Int = targets.values.reduce(0) { $0 + Int($1) }
    let ordered = targets.sorted { ($0.key.address, $0.key.port) < ($1.key.address, $1.key.port) }
    let start = NFTRule(.match(.transport, key.transport.value))
    var (kept, chosen, plain): ([NFTRule], [NFTRule], [NFTRule]) = ([], [], [])
    for (target, weight) in ordered {
      let draw: NFTField = selector(modulus: UInt32(clamping: rest), seed: target.address.bits)
      let share: NFTStatement? = rest == weight ? nil : .below(draw, UInt32(weight))
      let dnat: NFTStatement = .dnat(
        .value(.address(target.address)), port: key.isRange ? nil : .value(.port(target.port)))
      rest -= Int(weight)
      plain.append(start.then(share, dnat))
      guard let affinity, let set = affinitySet(of: target) else { continue }
      let update: NFTStatement = .updateTuple(set: set, [.source], seconds: affinity.seconds)
      kept.append(start.then(.lookup([.source], in: set), update, dnat))
      chosen.append(start.then(share, update, dnat))
    }
    // A rule does not match if its affinity set is full, so the plain rules are the fallback.
    return kept + chosen + plain
  }

  private func selector(modulus: UInt32, seed: UInt32) -> NFTField {
    switch choice {
    case .roundRobin: .counter(modulus: modulus)
    case .random: .random(modulus: modulus)
    case .connectionHash: .hash([.source, .sourcePort], modulus: modulus, seed: seed)
    case .clientHash: .hash([.source], modulus: modulus, seed: seed)
    }
  }
}

extension [NFTField] {
  fileprivate static let port: Self = [.transport, .destinationPort]
  fileprivate static let socket: Self = [.destination, .transport, .destinationPort]
  fileprivate static let originalPort: Self = [.transport, .originalPort]
  fileprivate static let originalSocket: Self = [.originalDestination, .transport, .originalPort]
}

// The rules shared by all frontends.
extension [ServiceFrontend] {
  private static let translated = NFTRule(.wasDNATed, .matchAny(.transport, [.tcp, .udp, .sctp]))

  /// The rules that dispatch to frontend chains.
  var jumps: [NFTRule] {
    guard !isEmpty else { return [] }
    return [NFTRule(.verdictMap(.socket, "entrance_addresses"))] + rangeJumps
      + [NFTRule.toHost.then(.verdictMap(.port, "entrance_ports"))]
  }

  /// Whether any frontend replaces kube-proxy.
  var replaceProxy: Bool { contains(where: \.isOfKubernetes) }

  /// The rules that reject connections to service addresses without backends.
  var refusals: [NFTRule] {
    isEmpty ? [] : Self.refusing(NFTRule(.lookup(.socket, in: "closed_addresses")))
  }

  /// Like `refusals`, for the input hook, and also covering host ports.
  var inputRefusals: [NFTRule] {
    let toClosedPort: NFTRule = .toHost.then(.lookup(.port, in: "closed_ports"))
    return [NFTRule(.wasDNATed, .accept)] + refusals + Self.refusing(toClosedPort)
  }

  /// Rejects TCP with a reset, because ICMP errors are rate-limited.
  private static func refusing(_ match: NFTRule) -> [NFTRule] {
    let start = NFTRule(.state([.new])).then(all: match)
    return [start.then(.match(.transport, .tcp), .resetTCP), start.then(.reject)]
  }

  /// Matches connections translated by a Kubernetes frontend.
  private var proxied: [NFTRule] {
    guard replaceProxy else { return [] }
    return [
      Self.translated.then(.lookup(.originalSocket, in: "proxied_addresses")),
      Self.translated.then(.lookup(.originalPort, in: "proxied_ports")),
    ]
  }

  /// Matches connections translated by any frontend.
  var entered: [NFTRule] {
    let targets: [ServiceFrontend.Key] = filter { !$0.isOfKubernetes && !$0.key.isRange }.flatMap {
      one in
      one.targets.keys.map { ServiceFrontend.Key($0.address, port: $0.port, one.key.transport) }
    }
    guard !targets.isEmpty else { return proxied + enteredRanges }
    return proxied + enteredRanges + [
      NFTRule(.wasDNATed, .matchTuples(.socket, Set(targets.map(\.values))))
    ]
  }

  /// Matches translated connections, given that their destination is one of `addresses`.
  ///
  /// The original destination is checked too, because kube-proxy may use the same backend.
  func entered(towards addresses: Set<IPv4Address>) -> [NFTRule] {
    proxied
      + filter { !$0.isOfKubernetes }.compactMap { one in
        let targets = Set(one.targets.keys.map(\.address)).intersection(addresses).sorted()
        guard !targets.isEmpty else { return nil }
        return NFTRule(
          .wasDNATed, .match(.transport, one.key.transport.value),
          .match(.originalPort, .ports(one.key.ports.numbers)),
          one.key.address.map { .match(.originalDestination, .address($0)) }, .to(targets))
      }
  }

  /// The rules that exempt external connections to local backends from source NAT.
  var exemptions: [NFTRule] {
    guard replaceProxy else { return [] }
    let start: NFTRule = .fromOutside.then(all: Self.translated)
    return [
      start.then(.lookup(.originalSocket, in: "local_addresses"), FirewallRules.keep),
      start.then(
        .lookup(.originalSocket, in: "proxied_addresses", negated: true),
        .lookup(.originalPort, in: "local_ports"), FirewallRules.keep),
    ]
  }
}
