// SPDX-License-Identifier: Apache-2.0

package import Inet

/// Where the host itself, and machines outside, enter a service of the cluster.
package struct Entrance: Equatable, Sendable {
  /// How a new connection finds its target; the words are those of nft(8).
  package enum Choice: String, Sendable {
    /// In turn.
    case roundRobin = "numgen inc"
    /// By chance.
    case random = "numgen random"
    /// By the client's address and port.
    case connectionHash = "jhash ip saddr . th sport"
    /// By the client's address.
    case clientHash = "jhash ip saddr"
  }

  /// A protocol with ports, in the word of nft(8).
  package enum Transport: String, Sendable {
    /// RFC 9293.
    case tcp
    /// RFC 768.
    case udp
    /// RFC 9260.
    case sctp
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
  package var choice: Choice = .roundRobin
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

// MARK: - In the words of nft(8)

extension Entrance.Key {
  /// That of its chain.
  var name: String { "\(transport.rawValue)_\(address?.description ?? "host")_\(port)" }

  /// As an element of a set.
  var element: String { "\(address.map { "\($0) . " } ?? "")\(transport.rawValue) . \(port)" }
}

// An entrance is a chain, which a connection finds by one look into a map, and elements of sets. So
// one can be changed without a word about the others.
extension Entrance {
  /// The sets that entrances are in; each is there for addresses, and for ports of the host.
  enum Role: String, CaseIterable {
    /// The map that leads into their chains.
    case entrance
    /// Those that refuse connections.
    case closed
    /// Those of Kubernetes.
    case proxied
    /// Those of them with `localTargets`.
    case local

    func name(hasAddress: Bool) -> String { "\(rawValue)_\(hasAddress ? "addresses" : "ports")" }

    /// What follows `add` for both sets.
    var declarations: [String] {
      [true, false].map { hasAddress in
        let type: String = (hasAddress ? "ipv4_addr . " : "") + "inet_proto . inet_service"
        let (kind, value) = self == .entrance ? ("map", " : verdict") : ("set", "")
        return "\(kind) \(FirewallRules.table) \(name(hasAddress: hasAddress))"
          + " { type \(type)\(value); }"
      }
    }
  }

  /// What the names of the sets of `affinity` begin with.
  static let clientsPrefix: String = "clients_"

  /// The sets that it is in.
  var roles: Set<Role> {
    var roles: Set<Role> = [.entrance]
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

  var chain: FirewallChain {
    var rules: [String] = []
    let subnets: [String] =
      sources.map { "\($0.network)/\($0.length)" }
      + ipv6Sources.map { "\($0.network)/\($0.length)" }
    if !subnets.isEmpty {
      rules.append("ip saddr != \(FirewallRules.set(subnets)) drop")
    }
    if let localTargets, !targets.isEmpty {
      rules += (translations(to: localTargets) + ["drop"]).map {
        "\(FirewallRules.fromOutside) \($0)"
      }
    }
    rules += targets.isEmpty && isSilent ? ["drop"] : translations(to: targets)
    return FirewallChain(key.name, rules: rules)
  }

  private func clients(of target: SocketAddress) -> String? {
    affinity.map { "\(Self.clientsPrefix)\($0.group.name)_\(target.address)_\(target.port)" }
  }

  /// Each rule takes its share of what those before it have left.
  private func translations(to targets: [SocketAddress: UInt16]) -> [String] {
    var rest: Int = targets.values.reduce(0) { $0 + Int($1) }
    let ordered = targets.sorted { ($0.key.address, $0.key.port) < ($1.key.address, $1.key.port) }
    var (kept, chosen, plain): ([String], [String], [String]) = ([], [], [])
    for (target, weight) in ordered {
      let seed = choice == .roundRobin || choice == .random ? "" : " seed \(target.address.bits)"
      let share = rest == weight ? "" : "\(choice.rawValue) mod \(rest)\(seed) < \(weight) "
      rest -= Int(weight)
      plain.append("\(share)dnat to \(target)")
      guard let affinity, let set = clients(of: target) else { continue }
      let note: String = "update @\(set) { ip saddr timeout \(affinity.seconds)s }"
      kept.append("ip saddr @\(set) \(note) dnat to \(target)")
      chosen.append("\(share)\(note) dnat to \(target)")
    }
    // A rule whose set is full does not match, so the plain ones come in any case.
    return (kept + chosen + plain).map { "meta l4proto \(key.transport.rawValue) \($0)" }
  }
}

// The rules that all entrances have in common.
extension [Entrance] {
  private static let port: String = "meta l4proto . th dport"
  private static let socket: String = "ip daddr . \(port)"
  private static let hostPort: String = "ip daddr != 127.0.0.0/8 fib daddr type local \(port)"
  private static let translated: String = "ct status dnat meta l4proto { tcp, udp, sctp }"
  private static let askedPort: String = "meta l4proto . ct original proto-dst"
  private static let askedSocket: String = "ct original ip daddr . \(askedPort)"

  /// The rules that lead into their chains.
  var jumps: [String] {
    isEmpty
      ? [] : ["\(Self.socket) vmap @entrance_addresses", "\(Self.hostPort) vmap @entrance_ports"]
  }

  /// Whether some are kube-proxy's.
  var replaceProxy: Bool { contains(where: \.isOfKubernetes) }

  /// The rules that refuse a connection to an address without a target.
  var refusals: [String] { Self.refusing(isEmpty ? [] : ["\(Self.socket) @closed_addresses"]) }

  /// The same for what would reach a program of the host.
  var inputRefusals: [String] {
    ["ct status dnat accept"] + refusals + Self.refusing(["\(Self.hostPort) @closed_ports"])
  }

  /// By a reset, as errors of ICMP are limited in rate.
  private static func refusing(_ matches: [String]) -> [String] {
    matches.flatMap {
      ["ct state new \($0) meta l4proto tcp reject with tcp reset", "ct state new \($0) reject"]
    }
  }

  /// What matches the connections that have entered one of Kubernetes.
  private var proxied: [String] {
    guard replaceProxy else { return [] }
    return [
      "\(Self.translated) \(Self.askedSocket) @proxied_addresses",
      "\(Self.translated) \(Self.askedPort) @proxied_ports",
    ]
  }

  /// What matches the connections that have entered.
  var entered: [String] {
    let targets: [String] = filter { !$0.isOfKubernetes }.flatMap { one in
      one.targets.keys.map { "\($0.address) . \(one.key.transport.rawValue) . \($0.port)" }
    }
    return proxied + Self.match("ct status dnat \(Self.socket)", Set(targets).sorted())
  }

  /// What matches those of them that go to one of `addresses`, among connections that do.
  ///
  /// It goes by what the client asked for, too, as kube-proxy may lead to the same target.
  func entered(towards addresses: Set<IPv4Address>) -> [String] {
    proxied
      + filter { !$0.isOfKubernetes }.flatMap { one in
        let targets = Set(one.targets.keys.map(\.address)).intersection(addresses).sorted()
        let asked: String =
          "ct status dnat meta l4proto \(one.key.transport.rawValue) ct original proto-dst"
          + " \(one.key.port)" + (one.key.address.map { " ct original ip daddr \($0)" } ?? "")
        return Self.match("\(asked) ip daddr", targets.map(\.description))
      }
  }

  /// The rules that leave connections from outside to local targets their sources.
  var exemptions: [String] {
    guard replaceProxy else { return [] }
    return [
      "\(Self.askedSocket) @local_addresses",
      "\(Self.askedSocket) != @proxied_addresses \(Self.askedPort) @local_ports",
    ].map { "\(FirewallRules.fromOutside) \(Self.translated) \($0) return" }
  }

  private static func match(_ start: String, _ elements: [String]) -> [String] {
    elements.isEmpty ? [] : ["\(start) \(FirewallRules.set(elements))"]
  }
}
