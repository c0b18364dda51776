// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
package import Inet
internal import Nftables

/// What the host's packet filter is to do for the overlay.
package struct FirewallRules: Equatable, Sendable {
  /// An address of the host on the overlay.
  package struct ExposedAddress: Equatable, Sendable {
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
  package struct PortForward: Equatable, Sendable {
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
  package struct NoSNATBackends: Equatable, Sendable {
    /// Those of all hosts.
    package var all: Set<IPv4Address> = []
    /// Those of them that are on this one.
    package var local: Set<IPv4Address> = []

    /// None.
    package init() {}
  }

  /// The host's addresses on the overlay; without one there is no table.
  package var exposures: [ExposedAddress] = []
  /// Ports that lead elsewhere.
  package var redirections: [PortForward] = []
  /// Ports that lead to containers of this host; of two that overlap the first holds.
  package var publications: [PublishedPort] = []
  /// Where it leads into the services of all hosts; no two have one key.
  package var hostFrontends: [ServiceFrontend] = []
  /// This node's pods, in order: they answer through it, so they can see who comes from outside.
  package var localPods: [IPv4Address] = []
  /// Nil if clients are hidden from all containers but pods.
  package var servers: NoSNATBackends?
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
  var redirected: [ServiceFrontend] {
    redirections.flatMap { one in
      (one.isForOverlay ? exposures.map(\.prefix.address) : [nil]).map(one.entrance)
    }
  }

  /// Docker's usual bridges, and those of its networks: `br-` and twelve hexadecimal digits.
  static func dockerBridges(among links: [Link]) -> [String] {
    links.map(\.name).sorted().filter {
      defaultBridges.contains($0)
        || $0.hasPrefix("br-") && $0.dropFirst(3).count(where: \.isHexDigit) == 12
    }
  }

  private static let defaultBridges: [String] = ["docker0", "docker_gwbridge"]
}

// MARK: - nftables rules

extension NFTValue {
  static let localhost: Self = .address(IPv4Address(bits: 0x7f00_0001))
  static let loopback: Self = .prefix(IPv4Prefix(IPv4Address(bits: 0x7f00_0000), clamping: 8))
  static let multicast: Self = .prefix(IPv4Prefix(IPv4Address(bits: 0xe000_0000), clamping: 4))
}

extension NFTStatement {
  static let fromOverlay: Self = .match(.inputInterface, .name(FirewallRules.interface))
  static let toOverlay: Self = .match(.outputInterface, .name(FirewallRules.interface))

  static func to(_ addresses: [IPv4Address]) -> Self {
    .matchAny(.destination, addresses.map(NFTValue.address))
  }
}

extension NFTRule {
  /// Matches packets that come neither from the overlay nor from the host itself.
  static let fromOutside = NFTRule(
    .match(.inputInterface, not: .name(FirewallRules.interface)), .match(.sourceType, not: .local))
  /// Matches packets to any address of the host but the loopback's.
  static let toHost = NFTRule(
    .match(.destination, not: .loopback), .match(.destinationType, .local))
}

extension FirewallRules {
  /// The host's interface on the overlay.
  static let interface: String = "weft0"

  static func table(isIPv6: Bool) -> NFTTable { NFTTable(isIPv6 ? .ip6 : .ip, "weft") }

  /// A set of addresses.
  struct AddressSet {
    let name: String
    let addresses: Set<IPv4Address>
    /// Whether each is paired with itself, by which a rule can compare source and destination.
    var isOfPairs: Bool = false

    var declaration: NFTSet { NFTSet(name, key: isOfPairs ? [.source, .destination] : [.source]) }

    func element(_ address: IPv4Address) -> NFTElement {
      NFTElement(Array(repeating: .address(address), count: isOfPairs ? 2 : 1))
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
  var chains: [NFTChain] {
    let arriving: [NFTRule] = publications.compactMap(\.arriving) + destinations(from: .fromOverlay)
    let own: [NFTRule] = publications.map(\.own) + destinations(from: nil)
    let loopback: [NFTRule] = publications.compactMap(\.fromLoopback)
    let all: [NFTChain] = [
      NFTChain("arriving", .nat(.prerouting, priority: -101), rules: arriving),
      NFTChain("own", .nat(.output, priority: -101), rules: own),
      NFTChain("sources", .nat(.postrouting, priority: 99), rules: sources),
      NFTChain("forwarded", .filter(.forward, priority: 0), rules: forwarded),
      NFTChain("refused", .filter(.output, priority: 0), rules: hostFrontends.refusals),
      NFTChain(
        "refused_input", .filter(.input, priority: 0),
        rules: hostFrontends.replaceProxy ? hostFrontends.inputRefusals : []),
      // Who followed one would pass the translation by. The kernel's setting is one for all
      // interfaces together.
      NFTChain(
        "redirects", .filter(.output, priority: 0),
        rules: [
          NFTRule(.toOverlay, .match(.transport, .icmp), .match(.icmpType, .icmpRedirect), .drop)
        ]),
      // Before conntrack and behind NAT; `PublishedPort` says why.
      NFTChain("from_loopback", .filter(.output, priority: -300), rules: loopback),
      NFTChain(
        "to_loopback", .filter(.input, priority: 200),
        rules: loopback.isEmpty ? [] : [PublishedPort.toLoopback]),
      NFTChain("to_pods", rules: toPods),
      NFTChain("to_servers", rules: toServers),
    ]
    return all.filter { if case .nat = $0.kind { true } else { !$0.rules.isEmpty } }
  }

  /// Its rules and the elements of its sets.
  var entryCount: Int {
    chains.reduce(0) { $0 + $1.rules.count } + addressSets.reduce(0) { $0 + $1.addresses.count }
      + hostFrontends.reduce(0) { $0 + $1.chain.rules.count + $1.roles.count }
  }

  /// Leaves a connection from outside to a pod of this node its source, or the pod would take it
  /// for its node's, which every policy admits.
  ///
  /// Without `servers`, what kube-proxy or portmap has translated they masquerade themselves if
  /// they need to, and what this table has translated goes on to its usual rules.
  private var toPods: [NFTRule] {
    guard !localPods.isEmpty else { return [] }
    guard servers == nil else { return [NFTRule(.wasDNATed, Self.keep), NFTRule(.accept)] }
    let ours = hostFrontends + redirections.map { $0.entrance(at: nil) }
    return ours.entered(towards: Set(localPods)).map { $0.then(.return) } + [NFTRule(.accept)]
  }

  /// A translation that changes nothing, after which no later chain makes another one.
  private static let keep: NFTStatement = .snat(.field(.source))
  private static let toPod: NFTStatement = .lookup([.destination], in: "pods")
  private static let toServer = NFTRule(
    .wasDNATed, .toOverlay, .lookup([.destination, .destination], in: "servers"),
    .lookup([.source, .destination], in: "servers", negated: true))

  private func isUnrouted(_ field: NFTField, negated: Bool = false) -> NFTStatement {
    .matchAny(field, unrouted.map(NFTValue.prefix), negated: negated)
  }

  /// Marks packets of a connection for which its server's port is to keep a return path.
  ///
  /// Those who answer through this host by their default route need none. An isolated container of
  /// another host would not hear a client of another subnet.
  private var toServers: [NFTRule] {
    guard servers != nil else { return [] }
    let mark: NFTStatement = .setDSCP(FilterTables.returnCodepoint)
    var rules: [NFTRule] = [.fromOutside.then(Self.toPod, .return)] + publicationExemptions
    rules.append(NFTRule(.lookup([.destination], in: "local_servers"), mark, .return))
    rules += exposures.map {
      NFTRule(.match(.source, $0.subnet), .match(.destination, $0.subnet), mark, .return)
    }
    return rules + [NFTRule(unrouted.isEmpty ? nil : isUnrouted(.source, negated: true), mark)]
  }

  private var publicationExemptions: [NFTRule] {
    publications.filter(\.keepsSource).map { .fromOutside.then(all: $0.entered).then(.return) }
  }

  /// What comes before all masquerade.
  private var keptSources: [NFTRule] {
    let marked: NFTRule = Self.toServer.then(
      .match(.dscp, .number(UInt32(FilterTables.returnCodepoint))), .match(.sourceType, not: .local)
    )
    var rules: [NFTRule] =
      (servers == nil ? [] : [marked.then(Self.keep)]) + hostFrontends.exemptions
    if !localPods.isEmpty {
      rules.append(NFTRule(.toOverlay, Self.toPod).then(all: .fromOutside).then(.jump("to_pods")))
    }
    return rules + publicationExemptions
  }

  /// Containers on Docker's bridges, as those of other networks are, reach services and no more.
  ///
  /// The overlay reaches their published ports only. That way bridges are named one by one, as
  /// the host's uplink may be `br-ex`; nft 1.0.6 cannot list a set of patterns.
  private var forwarded: [NFTRule] {
    // A flow of UDP may have been away, by another host. A DSCP of its own is worth more.
    let marked: [NFTRule] = [
      NFTRule(.state([.new])),
      NFTRule(.match(.transport, .udp), .match(.dscp, .number(0)), .match(.direction, .original)),
    ]
    var rules: [NFTRule] =
      servers == nil ? [] : marked.map { $0.then(all: Self.toServer).then(.jump("to_servers")) }
    rules += [NFTRule(.state([.established, .related]), .accept), NFTRule(.wasDNATed, .accept)]
    for bridge in Self.defaultBridges + ["br-*"] {
      rules.append(NFTRule(.match(.inputInterface, .name(bridge)), .toOverlay, .drop))
    }
    for bridge in Self.defaultBridges + dockerBridges.filter({ !Self.defaultBridges.contains($0) })
    {
      rules.append(NFTRule(.fromOverlay, .match(.outputInterface, .name(bridge)), .drop))
    }
    if !unrouted.isEmpty {
      rules.append(
        NFTRule(.fromOverlay, .toOverlay, isUnrouted(.source), isUnrouted(.destination), .drop))
    }
    return rules + hostFrontends.refusals
  }

  private func destinations(from overlay: NFTStatement?) -> [NFTRule] {
    let toOwn = NFTRule(overlay, .to(exposures.map(\.prefix.address)))
    return redirections.filter { !$0.targets.isEmpty }.map { one in
      let turns: [NFTElement] = one.targets.enumerated().map {
        NFTElement([.number(UInt32($0))], value: .address($1))
      }
      let target: NFTOperand = .map(.counter(modulus: UInt32(turns.count)), turns)
      return (one.isForOverlay ? toOwn : NFTRule.toHost).then(
        one.transport, .match(.destinationPort, .port(one.port)),
        .dnat(target, port: .value(.port(one.targetPort))))
    } + hostFrontends.jumps
  }

  /// Answers have to come back through this host, which alone can undo a translation.
  private var sources: [NFTRule] {
    var redirected: [NFTRule] = redirections.filter { !$0.targets.isEmpty }.map {
      NFTRule(
        .wasDNATed, .to($0.targets), $0.transport, .match(.destinationPort, .port($0.targetPort)))
    }
    redirected += hostFrontends.entered + publications.filter { !$0.keepsSource }.map(\.entered)
    // The narrowest first: a container knows the host only by an address of its own subnet, and
    // `masquerade` takes the first that fits.
    let ordered = exposures.sorted { $0.prefix.length > $1.prefix.length }
    var rules: [NFTRule] = [NFTRule(.match(.destination, .multicast), .return)] + keptSources
    for one in ordered {
      let inwards = NFTRule(.toOverlay, .match(.destination, one.subnet))
      let strangers: [NFTRule] = one.masquerades ? [NFTRule(.match(.source, not: one.subnet))] : []
      for match in [NFTRule(.fromOverlay)] + redirected + strangers {
        rules.append(inwards.then(all: match).then(.snat(.value(.address(one.prefix.address)))))
      }
      rules.append(inwards.then(.return))
    }
    rules += ([NFTRule(.fromOverlay, .toOverlay)] + redirected).map { $0.then(.masquerade) }
    return rules
      + ordered.map {
        NFTRule(.fromOverlay, .match(.source, $0.subnet), $0.masquerades ? .masquerade : .return)
      }
  }
}

extension FirewallRules.ExposedAddress {
  fileprivate var subnet: NFTValue { .prefix(prefix) }
}

extension FirewallRules.PortForward {
  fileprivate var transport: NFTStatement { .match(.transport, isUDP ? .udp : .tcp) }

  fileprivate func entrance(at address: IPv4Address?) -> ServiceFrontend {
    var entrance = ServiceFrontend(address, port: port, isUDP: isUDP)
    for target in targets { entrance.targets[SocketAddress(target, port: targetPort)] = 1 }
    return entrance
  }
}
