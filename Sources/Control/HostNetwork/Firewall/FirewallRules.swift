// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
package import Inet

/// What the host's packet filter is to do for the overlay.
package struct FirewallRules: Equatable, Sendable {
  /// An address of the host on the overlay.
  package struct Exposure: Equatable, Sendable {
    /// The address, with its subnet.
    package let prefix: IPv4Prefix
    /// Whether what enters or leaves the subnet through this host seems to come from the host.
    package let masquerades: Bool

    /// Describes an address.
    package init(_ prefix: IPv4Prefix, masquerades: Bool) {
      self.prefix = prefix
      self.masquerades = masquerades
    }
  }

  /// A port of the host that leads elsewhere (destination NAT).
  package struct Redirection: Equatable, Sendable {
    /// Where clients connect.
    package let port: UInt16
    /// Whether it is one of UDP, and not of TCP.
    package let isUDP: Bool
    /// Whether it is there at the host's addresses on the overlay only, and not at all.
    package let isForOverlay: Bool
    /// Who gets the connections, in turn.
    package let targets: [IPv4Address]
    /// Where they listen.
    package let targetPort: UInt16

    /// Describes a port.
    package init(
      port: UInt16, isUDP: Bool, isForOverlay: Bool, targets: [IPv4Address], targetPort: UInt16
    ) {
      self.port = port
      self.isUDP = isUDP
      self.isForOverlay = isForOverlay
      self.targets = targets
      self.targetPort = targetPort
    }
  }

  /// Where the host answers queries for names.
  package struct NameServer: Equatable, Sendable {
    /// Of UDP and of TCP.
    let port: UInt16
    /// Those beside the host's addresses on the overlay, in order.
    let addresses: [IPv4Address]

    /// Describes it.
    package init(port: UInt16, addresses: Set<IPv4Address>) {
      self.port = port
      self.addresses = addresses.sorted()
    }
  }

  /// Containers that can answer through this host without source NAT, so that their policies judge
  /// the clients that it passes on.
  package struct Servers: Equatable, Sendable {
    /// Those of all hosts.
    package var all: Set<IPv4Address> = []
    /// Those of them that are on this one.
    package var local: Set<IPv4Address> = []

    /// None.
    package init() {}
  }

  /// The host's addresses on the overlay; without one there is no table.
  package var exposures: [Exposure] = []
  /// Ports that lead elsewhere.
  package var redirections: [Redirection] = []
  /// Ports that lead to containers of this host; of two that overlap the first holds.
  package var publications: [Publication] = []
  /// Where it leads into the services of all hosts; no two have one key.
  package var entrances: [Entrance] = []
  /// This node's pods, in order: they answer through it, so they can see who comes from outside.
  package var localPods: [IPv4Address] = []
  /// Nil if clients are hidden from all containers but pods.
  package var servers: Servers?
  /// Subnets among which the host is no router; none is within another.
  package var unrouted: [IPv4Prefix] = []
  /// Nil if containers have no names.
  package var nameServer: NameServer?
  /// The resolver's address, while containers on Docker's bridges ask there; that takes no table.
  package var bridgesResolver: IPv4Address?
  /// Nil if the overlay has no addresses of IPv6.
  package var prefix: ClusterPrefix?
  /// The bridges of Docker that there are.
  var dockerBridges: [String] = []

  /// No rules.
  package init() {}

  /// Whether the packet filter is to have no table of ours.
  package var isEmpty: Bool { exposures.isEmpty }

  /// The redirections as entrances; one for the overlay is one at each of the host's addresses
  /// there.
  var redirected: [Entrance] {
    redirections.flatMap { one in
      (one.isForOverlay ? exposures.map(\.prefix.address) : [nil]).map(one.entrance)
    }
  }

  /// Docker's usual bridges, and those of its networks: `br-` and twelve hexadecimal digits.
  static func dockerBridges(among links: [Link]) -> [String] {
    links.map(\.name).sorted().filter {
      usualBridges.contains($0)
        || $0.hasPrefix("br-") && $0.dropFirst(3).count(where: \.isHexDigit) == 12
    }
  }

  private static let usualBridges: [String] = ["docker0", "docker_gwbridge"]
}

// MARK: - In the words of nft(8)

extension FirewallRules {
  /// The host's interface on the overlay.
  static let interface: String = "weft0"
  /// Our table, with its family.
  static let table: String = "ip weft"

  /// What comes neither from the overlay nor from the host itself.
  static let fromOutside: String = "iifname != \"\(interface)\" fib saddr type != local"

  private static let entering: String = "oifname \"\(interface)\""
  private static let leaving: String = "iifname \"\(interface)\""

  /// A set of addresses.
  struct AddressSet {
    let name: String
    let addresses: Set<IPv4Address>
    /// Whether each is paired with itself, by which a rule can compare source and destination.
    var isOfPairs: Bool = false

    var type: String { isOfPairs ? "ipv4_addr . ipv4_addr" : "ipv4_addr" }

    func element(_ address: IPv4Address) -> String {
      isOfPairs ? "\(address) . \(address)" : "\(address)"
    }
  }

  /// The sets beside those of entrances; always the same ones.
  var addressSets: [AddressSet] {
    [
      AddressSet(name: "pods", addresses: Set(localPods)),
      AddressSet(name: "servers", addresses: servers?.all ?? [], isOfPairs: true),
      AddressSet(name: "local_servers", addresses: servers?.local ?? []),
    ]
  }

  /// The chains beside those of entrances.
  var chains: [FirewallChain] {
    let arriving: [String] = publications.compactMap(\.arriving) + destinations(from: Self.leaving)
    let own: [String] = publications.map(\.own) + destinations(from: "")
    let loopback: [String] = publications.compactMap(\.fromLoopback)
    let all: [FirewallChain] = [
      FirewallChain("arriving", hook: "nat hook prerouting priority -101", rules: arriving),
      FirewallChain("own", hook: "nat hook output priority -101", rules: own),
      FirewallChain("sources", hook: "nat hook postrouting priority 99", rules: sources),
      FirewallChain("forwarded", hook: "filter hook forward priority 0", rules: forwarded),
      FirewallChain("refused", hook: "filter hook output priority 0", rules: entrances.refusals),
      FirewallChain(
        "refused_input", hook: "filter hook input priority 0",
        rules: entrances.replaceProxy ? entrances.inputRefusals : []),
      // Who followed one would pass the translation by. The kernel's setting is one for all
      // interfaces together.
      FirewallChain(
        "redirects", hook: "filter hook output priority 0",
        rules: ["\(Self.entering) icmp type redirect drop"]),
      // Before conntrack and behind NAT; `Publication` says why.
      FirewallChain("from_loopback", hook: "filter hook output priority -300", rules: loopback),
      FirewallChain(
        "to_loopback", hook: "filter hook input priority 200",
        rules: loopback.isEmpty ? [] : [Publication.toLoopback]),
      FirewallChain("to_pods", rules: toPods),
      FirewallChain("to_servers", rules: toServers),
    ]
    return all.filter { !$0.rules.isEmpty || $0.hook?.hasPrefix("nat") == true }
  }

  /// Its rules and the elements of its sets.
  var entryCount: Int {
    chains.reduce(0) { $0 + $1.rules.count } + addressSets.reduce(0) { $0 + $1.addresses.count }
      + entrances.reduce(0) { $0 + $1.chain.rules.count + $1.roles.count }
  }

  /// Leaves a connection from outside to a pod of this node its source, or the pod would take it
  /// for its node's, which every policy admits.
  ///
  /// Without `servers`, what kube-proxy or portmap has translated they masquerade themselves if
  /// they need to, and what this table has translated goes on to its usual rules.
  private var toPods: [String] {
    guard !localPods.isEmpty else { return [] }
    guard servers == nil else { return ["ct status dnat \(Self.keep)", "accept"] }
    let ours = entrances + redirections.map { $0.entrance(at: nil) }
    return ours.entered(towards: Set(localPods)).map { "\($0) return" } + ["accept"]
  }

  /// A translation that changes nothing, after which no later chain makes another one.
  private static let keep: String = "snat to ip saddr"
  private static let toServer: String =
    "ct status dnat \(entering) ip daddr . ip daddr @servers ip saddr . ip daddr != @servers"

  /// Marks packets of a connection for which its server's port is to keep a return path.
  ///
  /// Those who answer through this host by their default route need none. An isolated container of
  /// another host would not hear a client of another subnet.
  private var toServers: [String] {
    guard servers != nil else { return [] }
    let mark: String = "ip dscp set \(FilterTables.returnCodepoint)"
    let routed: [String] = ["ip daddr @pods"] + publications.filter(\.keepsSource).map(\.entered)
    let heard: [String] =
      ["ip daddr @local_servers"] + exposures.map { "ip saddr \($0.subnet) ip daddr \($0.subnet)" }
    return routed.map { "\(Self.fromOutside) \($0) return" } + heard.map { "\($0) \(mark) return" }
      + [unrouted.isEmpty ? mark : "ip saddr != \(Self.set(unrouted)) \(mark)"]
  }

  /// What comes before all masquerade.
  private var keptSources: [String] {
    let marked: String =
      "\(Self.toServer) ip dscp \(FilterTables.returnCodepoint) fib saddr type != local"
    let pods: String = "\(Self.entering) ip daddr @pods \(Self.fromOutside) jump to_pods"
    return (servers == nil ? [] : ["\(marked) \(Self.keep)"]) + entrances.exemptions
      + (localPods.isEmpty ? [] : [pods])
      + publications.filter(\.keepsSource).map { "\(Self.fromOutside) \($0.entered) return" }
  }

  /// Containers on Docker's bridges, as those of other networks are, reach services and no more.
  ///
  /// The overlay reaches their published ports only. That way bridges are named one by one, as
  /// the host's uplink may be `br-ex`; libnftables 1.0.6 cannot list a set of patterns.
  private var forwarded: [String] {
    let usual = Self.usualBridges
    let further = dockerBridges.filter { !usual.contains($0) }
    let inwards = (usual + ["br-*"]).map { "iifname \"\($0)\" \(Self.entering) drop" }
    let outwards = (usual + further).map { "\(Self.leaving) oifname \"\($0)\" drop" }
    let among = "ip saddr \(Self.set(unrouted)) ip daddr \(Self.set(unrouted))"
    let apart = unrouted.isEmpty ? [] : ["\(Self.leaving) \(Self.entering) \(among) drop"]
    // A flow of UDP may have been away, by another host. A DSCP of its own is worth more.
    let marked: [String] = ["ct state new", "meta l4proto udp ip dscp 0 ct direction original"]
    let marking = servers == nil ? [] : marked.map { "\($0) \(Self.toServer) jump to_servers" }
    return marking + ["ct state established,related accept", "ct status dnat accept"] + inwards
      + outwards + apart + entrances.refusals
  }

  private func destinations(from overlay: String) -> [String] {
    let own = Self.set(exposures.map(\.prefix.address))
    return redirections.filter { !$0.targets.isEmpty }.map { one in
      let place =
        one.isForOverlay
        ? "\(overlay) ip daddr \(own)" : "ip daddr != 127.0.0.0/8 fib daddr type local"
      let turns = one.targets.enumerated().map { "\($0) : \($1)" }.joined(separator: ", ")
      return "\(place) \(one.transport) dport \(one.port) dnat to numgen inc mod"
        + " \(one.targets.count) map { \(turns) } : \(one.targetPort)"
    } + entrances.jumps
  }

  /// Answers have to come back through this host, which alone can undo a translation.
  private var sources: [String] {
    let redirected =
      redirections.filter { !$0.targets.isEmpty }.map { one in
        "ct status dnat ip daddr \(Self.set(one.targets)) \(one.transport) dport \(one.targetPort)"
      } + entrances.entered + publications.filter { !$0.keepsSource }.map(\.entered)
    // The narrowest first: a container knows the host only by an address of its own subnet, and
    // `masquerade` takes the first that fits.
    let ordered = exposures.sorted { $0.prefix.length > $1.prefix.length }
    var rules = ["ip daddr 224.0.0.0/4 return"] + keptSources
    for one in ordered {
      let inwards = "\(Self.entering) ip daddr \(one.subnet)"
      let strangers = one.masquerades ? ["ip saddr != \(one.subnet)"] : []
      rules += ([Self.leaving] + redirected + strangers).map {
        "\(inwards) \($0) snat to \(one.prefix.address)"
      }
      rules.append("\(inwards) return")
    }
    rules += (["\(Self.leaving) \(Self.entering)"] + redirected).map { "\($0) masquerade" }
    return rules
      + ordered.map {
        "\(Self.leaving) ip saddr \($0.subnet) \($0.masquerades ? "masquerade" : "return")"
      }
  }

  /// An anonymous set, or the elements of a named one.
  static func set(_ addresses: [some CustomStringConvertible]) -> String {
    "{ \(addresses.map(\.description).joined(separator: ", ")) }"
  }
}

extension FirewallRules.Exposure {
  fileprivate var subnet: String { "\(prefix.network)/\(prefix.length)" }
}

extension FirewallRules.Redirection {
  fileprivate var transport: String { isUDP ? "udp" : "tcp" }

  fileprivate func entrance(at address: IPv4Address?) -> Entrance {
    var entrance = Entrance(address, port: port, isUDP: isUDP)
    for target in targets { entrance.targets[SocketAddress(target, port: targetPort)] = 1 }
    return entrance
  }
}
