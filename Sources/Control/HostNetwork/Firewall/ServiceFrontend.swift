// SPDX-License-Identifier: Apache-2.0

package import Inet
internal import Nftables

/// Where the host itself, and machines outside, enter a service of the cluster.
package struct ServiceFrontend: Equatable, Sendable {
  /// How a new connection finds its target.
  package enum Algorithm: Sendable {
    /// In turn.
    case roundRobin
    /// By chance.
    case random
    /// By the client's address and port.
    case connectionHash
    /// By the client's address.
    case clientHash
  }

  /// A protocol with ports.
  package enum Transport: String, Sendable {
    /// RFC 9293.
    case tcp
    /// RFC 768.
    case udp
    /// RFC 9260.
    case sctp

    var value: NFTValue { self == .tcp ? .tcp : self == .udp ? .udp : .sctp }
  }

  /// What clients ask for; no two entrances have the same.
  package struct Key: Hashable, Sendable {
    /// Nil: every address of the host.
    package let address: IPv4Address?
    /// Where they connect.
    package let port: UInt16
    /// What that is a port of.
    package let transport: Transport

    /// Describes it.
    package init(_ address: IPv4Address?, port: UInt16, _ transport: Transport) {
      self.address = address
      self.port = port
      self.transport = transport
    }
  }

  /// Has a client's address keep its target.
  package struct Affinity: Equatable, Sendable {
    /// The same for all entrances between which clients keep their targets.
    let group: Key
    /// For how long after its last new connection.
    let seconds: Int

    /// Describes it.
    package init(group: Key, seconds: Int) {
      self.group = group
      self.seconds = seconds
    }
  }

  /// What clients ask for.
  package let key: Key
  /// Who gets the connections, with weights above 0.
  package var targets: [SocketAddress: UInt16] = [:]
  /// If set, these get the connections of machines outside instead and see their addresses, as
  /// they answer through this host; without one such connections are dropped.
  package var localTargets: [SocketAddress: UInt16]?
  /// Who keeps the flows of UDP that it has, also if it is no target.
  package var keepers: Set<SocketAddress> = []
  /// How a target is found.
  package var choice: Algorithm = .roundRobin
  /// Nil: each connection finds its own.
  package var affinity: Affinity?
  /// The clients whose connections are not dropped; empty: all.
  package var sources: [IPv4Prefix] = []
  /// Whether connections are dropped if there is no target, and not refused.
  package var isSilent: Bool = false
  /// Whether it is one of kube-proxy's, which has its port also if a program listens there.
  package var isOfKubernetes: Bool = false
  /// For one of Kubernetes in IPv6, as `Frontend.ipv6`; others are there in both families.
  package var ipv6: [IPv4Address: IPv6Address]?
  /// Its `sources`.
  package var ipv6Sources: [IPv6Prefix] = []

  /// One that leads nowhere yet.
  package init(_ key: Key) { self.key = key }

  /// The same for TCP or UDP.
  package init(_ address: IPv4Address?, port: UInt16, isUDP: Bool) {
    key = Key(address, port: port, isUDP ? .udp : .tcp)
  }

  /// Whether it is a port of the host that is left to a program which listens there.
  var yieldsToPrograms: Bool { key.address == nil && !isOfKubernetes }

  /// Whether some client's flow may lead there.
  func leads(to target: SocketAddress) -> Bool {
    targets[target] != nil || localTargets?[target] != nil || keepers.contains(target)
  }
}

// MARK: - nftables rules

extension ServiceFrontend.Key {
  /// That of its chain.
  var name: String { "\(transport.rawValue)_\(address?.description ?? "host")_\(port)" }

  /// As an element of a set.
  var values: [NFTValue] {
    (address.map { [.address($0)] } ?? []) + [transport.value, .port(port)]
  }
}

// An entrance is a chain, which a connection finds by one look into a map, and elements of sets. So
// one can be changed without a word about the others.
extension ServiceFrontend {
  /// The sets that entrances are in; each is there for addresses, and for ports of the host.
  enum SetKind: String, CaseIterable {
    /// The map that leads into their chains.
    case entrance
    /// Those that refuse connections.
    case closed
    /// Those of Kubernetes.
    case proxied
    /// Those of them with `localTargets`.
    case local

    var sets: [NFTSet] { [set(hasAddress: true), set(hasAddress: false)] }

    func set(hasAddress: Bool) -> NFTSet {
      NFTSet(
        "\(rawValue)_\(hasAddress ? "addresses" : "ports")", key: hasAddress ? .socket : .port,
        kind: self == .entrance ? .verdictMap : .plain)
    }
  }

  /// What the names of the sets of `affinity` begin with.
  static let clientsPrefix: String = "clients_"

  /// The sets that it is in.
  var roles: Set<SetKind> {
    var roles: Set<SetKind> = [.entrance]
    // The kernel refuses a port of the host by itself, where no program has it.
    if targets.isEmpty, !isSilent, !yieldsToPrograms { roles.insert(.closed) }
    if isOfKubernetes { roles.insert(.proxied) }
    if localTargets != nil { roles.insert(.local) }
    return roles
  }

  /// The sets in which the kernel keeps the clients of each target.
  var clientSets: Set<String> {
    guard affinity != nil else { return [] }
    return Set((Array(targets.keys) + Array((localTargets ?? [:]).keys)).compactMap(clients))
  }

  var chain: NFTChain {
    var rules: [NFTRule] = []
    let subnets: [NFTValue] = sources.map(NFTValue.prefix) + ipv6Sources.map(NFTValue.prefix6)
    if !subnets.isEmpty { rules.append(NFTRule(.matchAny(.source, subnets, negated: true), .drop)) }
    if let localTargets, !targets.isEmpty {
      rules += (translations(to: localTargets) + [NFTRule(.drop)]).map(
        NFTRule.fromOutside.then(all:))
    }
    rules += targets.isEmpty && isSilent ? [NFTRule(.drop)] : translations(to: targets)
    return NFTChain(key.name, rules: rules)
  }

  private func clients(of target: SocketAddress) -> String? {
    affinity.map { "\(Self.clientsPrefix)\($0.group.name)_\(target.address)_\(target.port)" }
  }

  /// Each rule takes its share of what those before it have left.
  private func translations(to targets: [SocketAddress: UInt16]) -> [NFTRule] {
    var rest: Int = targets.values.reduce(0) { $0 + Int($1) }
    let ordered = targets.sorted { ($0.key.address, $0.key.port) < ($1.key.address, $1.key.port) }
    let start = NFTRule(.match(.transport, key.transport.value))
    var (kept, chosen, plain): ([NFTRule], [NFTRule], [NFTRule]) = ([], [], [])
    for (target, weight) in ordered {
      let draw: NFTField = selector(modulus: UInt32(clamping: rest), seed: target.address.bits)
      let share: NFTStatement? = rest == weight ? nil : .below(draw, UInt32(weight))
      let dnat: NFTStatement = .dnat(
        .value(.address(target.address)), port: .value(.port(target.port)))
      rest -= Int(weight)
      plain.append(start.then(share, dnat))
      guard let affinity, let set = clients(of: target) else { continue }
      let update: NFTStatement = .update(set: set, .source, seconds: affinity.seconds)
      kept.append(start.then(.lookup([.source], in: set), update, dnat))
      chosen.append(start.then(share, update, dnat))
    }
    // A rule whose set is full does not match, so the plain ones come in any case.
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

// The rules that all entrances have in common.
extension [ServiceFrontend] {
  private static let translated = NFTRule(.wasDNATed, .matchAny(.transport, [.tcp, .udp, .sctp]))

  /// The rules that lead into their chains.
  var jumps: [NFTRule] {
    guard !isEmpty else { return [] }
    return [
      NFTRule(.verdictMap(.socket, "entrance_addresses")),
      NFTRule.toHost.then(.verdictMap(.port, "entrance_ports")),
    ]
  }

  /// Whether some are kube-proxy's.
  var replaceProxy: Bool { contains(where: \.isOfKubernetes) }

  /// The rules that refuse a connection to an address without a target.
  var refusals: [NFTRule] {
    isEmpty ? [] : Self.refusing(NFTRule(.lookup(.socket, in: "closed_addresses")))
  }

  /// The same for what would reach a program of the host.
  var inputRefusals: [NFTRule] {
    let toClosedPort: NFTRule = .toHost.then(.lookup(.port, in: "closed_ports"))
    return [NFTRule(.wasDNATed, .accept)] + refusals + Self.refusing(toClosedPort)
  }

  /// By a reset, as errors of ICMP are limited in rate.
  private static func refusing(_ match: NFTRule) -> [NFTRule] {
    let start = NFTRule(.state([.new])).then(all: match)
    return [start.then(.match(.transport, .tcp), .resetTCP), start.then(.reject)]
  }

  /// What matches the connections that have entered one of Kubernetes.
  private var proxied: [NFTRule] {
    guard replaceProxy else { return [] }
    return [
      Self.translated.then(.lookup(.originalSocket, in: "proxied_addresses")),
      Self.translated.then(.lookup(.originalPort, in: "proxied_ports")),
    ]
  }

  /// What matches the connections that have entered.
  var entered: [NFTRule] {
    let targets: [ServiceFrontend.Key] = filter { !$0.isOfKubernetes }.flatMap { one in
      one.targets.keys.map { ServiceFrontend.Key($0.address, port: $0.port, one.key.transport) }
    }
    guard !targets.isEmpty else { return proxied }
    return proxied + [NFTRule(.wasDNATed, .matchTuples(.socket, Set(targets.map(\.values))))]
  }

  /// What matches those of them that go to one of `addresses`, among connections that do.
  ///
  /// It goes by what the client asked for, too, as kube-proxy may lead to the same target.
  func entered(towards addresses: Set<IPv4Address>) -> [NFTRule] {
    proxied
      + filter { !$0.isOfKubernetes }.compactMap { one in
        let targets = Set(one.targets.keys.map(\.address)).intersection(addresses).sorted()
        guard !targets.isEmpty else { return nil }
        return NFTRule(
          .wasDNATed, .match(.transport, one.key.transport.value),
          .match(.originalPort, .port(one.key.port)),
          one.key.address.map { .match(.originalDestination, .address($0)) }, .to(targets))
      }
  }

  /// The rules that leave connections from outside to local targets their sources.
  var exemptions: [NFTRule] {
    guard replaceProxy else { return [] }
    let start: NFTRule = .fromOutside.then(all: Self.translated)
    return [
      start.then(.lookup(.originalSocket, in: "local_addresses"), .return),
      start.then(
        .lookup(.originalSocket, in: "proxied_addresses", negated: true),
        .lookup(.originalPort, in: "local_ports"), .return),
    ]
  }
}
