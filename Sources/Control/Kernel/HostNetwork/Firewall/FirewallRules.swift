// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Forwarding
package import Inet
internal import Nftables

/// The desired state of Weft's nftables table on the host.
package struct FirewallRules: Equatable, Sendable {
  /// An address of the host on the overlay.
  package struct ExposedAddress: Equatable, Sendable {
    package let prefix: IPv4Prefix
    /// Whether traffic routed into or out of the subnet by this host is masqueraded.
    package let masquerades: Bool
    /// Whether other machines may route into the subnet. Otherwise they reach only forwarded ports.
    package let isGateway: Bool

    package init(_ prefix: IPv4Prefix, masquerades: Bool, isGateway: Bool = true) {
      self.prefix = prefix
      self.masquerades = masquerades
      self.isGateway = isGateway
    }
  }

  /// A host port forwarded with destination NAT.
  package struct PortForward: Equatable, Sendable {
    package let port: UInt16
    /// The number of consecutive ports. A range keeps its numbers.
    let count: UInt16
    package let isUDP: Bool
    /// Whether the port is forwarded only on the host's overlay addresses.
    package let isForOverlay: Bool
    /// The backend addresses, used round-robin.
    package let targets: [IPv4Address]
    package let targetPort: UInt16
    /// The ports of a range that stay with processes of the host.
    var excludedPorts: [UInt16] = []

    package init(
      port: UInt16, count: UInt16 = 1, isUDP: Bool, isForOverlay: Bool, targets: [IPv4Address],
      targetPort: UInt16
    ) {
      self.port = port
      self.count = count
      self.isUDP = isUDP
      self.isForOverlay = isForOverlay
      self.targets = targets
      self.targetPort = targetPort
    }
  }

  /// The listening addresses of the host's DNS server.
  package struct DNSListener: Equatable, Sendable {
    /// Used for both UDP and TCP.
    let port: UInt16
    /// Sorted addresses in addition to the host's overlay addresses.
    let addresses: [IPv4Address]

    package init(port: UInt16, addresses: Set<IPv4Address>) {
      self.port = port
      self.addresses = addresses.sorted()
    }
  }

  /// Containers that can reply through this host without source NAT, so that their policies see the
  /// real client address.
  package struct NoSNATBackends: Equatable, Sendable {
    /// The backends on all hosts.
    package var all: Set<IPv4Address> = []
    /// The subset on this host.
    package var local: Set<IPv4Address> = []
    /// The only ports of the other backends that need no source NAT; nil for all ports.
    package var remotePorts: [BackendPorts]?

    package init() {}
  }

  package struct BackendPorts: Equatable, Sendable {
    let address: IPv4Address
    /// The IP protocol number.
    let transport: UInt8
    let ports: ClosedRange<UInt16>

    package init(address: IPv4Address, transport: UInt8, ports: ClosedRange<UInt16>) {
      (self.address, self.transport, self.ports) = (address, transport, ports)
    }
  }

  /// The host's addresses on the overlay; without one there is no table.
  package var exposures: [ExposedAddress] = []
  package var access = HostAccess()
  package var redirections: [PortForward] = []
  /// Ports forwarded to local containers. If two overlap, the first wins.
  package var publications: [PublishedPort] = []
  /// The frontends of cluster-wide services, with unique keys.
  package var hostFrontends: [ServiceFrontend] = []
  package var imports: [Import] = []
  /// The TCP connections to a backend are ended when it is added here.
  package var lostBackends: Set<LostBackend> = []
  /// False in IPv6, where an import has no address, but its refusals apply.
  var translatesImports: Bool = true
  /// The sorted addresses of local pods. They reply through this node, so need no source NAT.
  package var localPods: [IPv4Address] = []
  /// The backends that need no source NAT; nil if client addresses are preserved only for pods.
  package var servers: NoSNATBackends?
  /// Disjoint subnets between which the host must not route.
  package var unrouted: [IPv4Prefix] = []
  /// The port and addresses of Weft's DNS server; nil if DNS is disabled.
  package var nameServer: DNSListener?
  /// The resolver address used by containers on Docker bridges, if any. Needs no table of its own.
  package var bridgesResolver: IPv4Address?
  /// The overlay's IPv6 prefix, or nil without IPv6.
  package var prefix: ContainerIPv6Prefix?
  package var host = HostRules()
  var dockerBridges: [String] = []
  /// Whether conntrack ignores connections whose handshake it has missed. The resets that end such
  /// connections after a reboot are then invalid, too.
  var isConntrackStrict: Bool = false

  package init() {}

  /// Whether Weft's table should be absent.
  package var isEmpty: Bool { exposures.isEmpty }

  /// The port forwards as frontends. An overlay-only forward yields one per exposed address.
  var redirected: [ServiceFrontend] {
    redirections.flatMap { one in
      (one.isForOverlay ? exposures.map(\.prefix.address) : [nil]).map(one.entrance)
    }
  }

  /// The host address that serves a destination: the one with the longest prefix.
  package func exposure(to address: IPv4Address) -> ExposedAddress? {
    orderedExposures.first { $0.prefix.contains(address) }
  }

  /// Longest prefix first, and gateways before other addresses of the same length.
  private var orderedExposures: [ExposedAddress] {
    (exposures.filter(\.isGateway) + exposures.filter { !$0.isGateway }).sorted {
      $0.prefix.length > $1.prefix.length
    }
  }

  static func dockerBridges(among links: [Link]) -> [String] {
    links.map(\.name).sorted().filter(isDockerBridge)
  }

  /// Matches Docker's default bridges and its network bridges (`br-` plus twelve hex digits).
  package static func isDockerBridge(_ name: String) -> Bool {
    defaultBridges.contains(name)
      || name.hasPrefix("br-") && name.dropFirst(3).count(where: \.isHexDigit) == 12
  }

  private static let defaultBridges: [String] = ["docker0", "docker_gwbridge"]

  /// One match for each name, because nft 1.0.6 cannot list a set of wildcards.
  static var fromDockerBridges: [NFTStatement] {
    (defaultBridges + ["br-*"]).map { .match(.inputInterface, .name($0)) }
  }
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

  var contents: NFTContents {
    guard !isEmpty else { return NFTContents() }
    var contents = NFTContents(chains: chains)
    contents.sets = addressSets
    for set in ServiceFrontend.SetKind.allCases.flatMap(\.sets) { contents.sets[set] = [] }
    for frontend in hostFrontends { contents.parts[frontend.key.name] = frontend }
    return contents
  }

  /// The fixed list of sets that do not belong to service frontends.
  private var addressSets: [NFTSet: Set<NFTElement>] {
    func elements(_ addresses: some Sequence<IPv4Address>) -> Set<NFTElement> {
      Set(addresses.map { NFTElement([.address($0)]) })
    }
    // Each server is paired with itself, so that a rule can test source = destination.
    let pairs: [NFTElement] = servers?.all.map { NFTElement([.address($0), .address($0)]) } ?? []
    return [
      NFTSet("pods", key: [.source]): elements(localPods),
      NFTSet("servers", key: [.source, .destination]): Set(pairs),
      NFTSet("local_servers", key: [.source]): elements(servers?.local ?? []),
      NFTSet(HostAccess.setName, key: [.source]): elements(access.localContainers),
    ]
  }

  /// The chains that do not belong to service frontends.
  var chains: [NFTChain] {
    var arriving: [NFTRule] = publications.compactMap(\.arriving) + destinations(from: .fromOverlay)
    arriving += access.translations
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
      NFTChain(
        "private_ports", .filter(.prerouting, priority: -150),
        rules: hostFrontends.privatePortGuards),
      NFTChain("own_addresses", .filter(.input, priority: 0), rules: ownAddressGuard),
      NFTChain("own_ports", .filter(.input, priority: 0), rules: access.inputRefusals),
      // A client following an ICMP redirect would bypass NAT, and the sysctl cannot disable
      // redirects for one interface alone.
      NFTChain(
        "redirects", .filter(.output, priority: 0),
        rules: [
          NFTRule(.toOverlay, .match(.transport, .icmp), .match(.icmpType, .icmpRedirect), .drop)
        ]),
      NFTChain(
        "stray_resets", .filter(.postrouting, priority: 0),
        rules: isConntrackStrict ? [] : Self.strayResets),
      // Before conntrack and after NAT respectively; see `PublishedPort`.
      NFTChain("from_loopback", .filter(.output, priority: -300), rules: loopback),
      NFTChain(
        "to_loopback", .filter(.input, priority: 200),
        rules: loopback.isEmpty ? [] : [PublishedPort.toLoopback]),
      NFTChain("to_pods", rules: toPods),
      NFTChain("to_servers", rules: toServers),
    ]
    return all.filter { if case .nat = $0.kind { true } else { !$0.rules.isEmpty } }
      + loopbackFrontendChains + loopbackClientChains
  }

  /// A segment outside conntrack's window skips NAT. Its receiver has no such socket and answers
  /// with a reset without ACK, which would end the real connection.
  private static let strayResets: [NFTRule] = [.match(.sourceType, .local), .toOverlay].map {
    (path: NFTStatement) in
    NFTRule(
      .state([.invalid]), .match(.transport, .tcp), .match(.tcpHandshakeFlags, .number(0)), path,
      .drop)
  }

  private var loopbackFrontends: [ServiceFrontend] {
    hostFrontends.filter {
      $0.key.address ?? .localhost == .localhost && !$0.targets.isEmpty && !$0.key.isRange
    }
  }

  /// Moves a loopback client whose ephemeral port is a published one to another port. The stateless
  /// rules for loopback would otherwise take its server's replies for requests.
  private var loopbackClientChains: [NFTChain] {
    let ports: [NFTValue] =
      publications.filter { $0.fromLoopback != nil }.map(\.range)
      + loopbackFrontends.map { .port($0.key.port) }
    guard !ports.isEmpty else { return [] }
    var seen: Set<NFTValue> = []
    let rule = NFTRule(
      .match(.source, .loopback), .match(.destination, .localhost),
      .matchAny(.transport, [.tcp, .udp, .sctp]),
      .matchAny(.sourcePort, ports.filter { seen.insert($0).inserted }),
      .randomizeSourcePort)
    return [NFTChain("loopback_clients", .nat(.postrouting, priority: 98), rules: [rule])]
  }

  /// Serves node ports and the published ports of services at 127.0.0.1, as `PublishedPort` does.
  private var loopbackFrontendChains: [NFTChain] {
    let served: [ServiceFrontend] = loopbackFrontends
    guard let host = exposures.first?.prefix.address, !served.isEmpty else { return [] }
    let port: [NFTField] = [.transport, .destinationPort]
    let request = NFTRule(
      .match(.source, .localhost), .match(.destination, .localhost),
      .matchTuples(port, Set(served.map { [$0.key.transport.value, .port($0.key.port)] })),
      .setSource(.address(host)))
    let dispatch = NFTRule(
      .match(.source, .address(host)), .match(.destination, .localhost),
      .verdictMap(port, "entrance_ports"))
    // A backend in a host's network does not reply through weft0.
    let reply = NFTRule(
      .match(.source, .localhost), .match(.destination, .address(host)), .match(.direction, .reply),
      .wasDNATed, .setDestination(.localhost))
    return [
      NFTChain("loopback_requests", .filter(.output, priority: -299), rules: [request]),
      NFTChain("loopback_frontends", .nat(.output, priority: -100), rules: [dispatch]),
      NFTChain("loopback_replies", .filter(.input, priority: 201), rules: [reply]),
    ]
  }

  /// Preserves the source of external connections to local pods. Otherwise they would appear to
  /// come from the node, which every policy allows.
  ///
  /// Without `servers`, kube-proxy and portmap masquerade their own DNAT traffic as needed, and
  /// traffic translated by this table continues to the normal rules.
  private var toPods: [NFTRule] {
    guard !localPods.isEmpty else { return [] }
    guard servers == nil else { return [NFTRule(Self.keep)] }
    let ours = hostFrontends + redirections.map { $0.entrance(at: nil) }
    return ours.entered(towards: Set(localPods)).map { $0.then(.return) }
      + [NFTRule(.wasNotDNATed, Self.keep), NFTRule(.accept)]
  }

  /// An identity SNAT, which stops later chains from masquerading the connection, such as the one
  /// that Weave Net leaves behind.
  static let keep: NFTStatement = .snat(.field(.source))
  private static let toPod: NFTStatement = .lookup([.destination], in: "pods")
  private static let toServer = NFTRule(
    .toOverlay, .lookup([.destination, .destination], in: "servers"),
    .lookup([.source, .destination], in: "servers", negated: true))

  private func isUnrouted(_ field: NFTField, negated: Bool = false) -> NFTStatement {
    .matchAny(field, unrouted.map(NFTValue.prefix), negated: negated)
  }

  /// Sets a DSCP mark on connections for which the backend's port must record a return path.
  ///
  /// Backends whose default route is this host need none, nor do clients that are routed without
  /// masquerading. Clients from other subnets are excluded for remote backends, whose isolation
  /// would drop them.
  private var toServers: [NFTRule] {
    guard servers != nil else { return [] }
    let mark: NFTStatement = .setDSCP(FilterTables.returnCodepoint)
    var rules: [NFTRule] = [.fromOutside.then(Self.toPod, .return)] + publicationExemptions
    for (index, one) in orderedExposures.enumerated() where !one.masquerades {
      let nested: [NFTStatement] = orderedExposures[..<index].filter(\.masquerades).map {
        .match(.destination, not: $0.subnet)
      }
      let routed: NFTRule = .fromOutside.then(.wasNotDNATed, .match(.destination, one.subnet))
      rules.append(nested.reduce(routed) { $0.then($1) }.then(.return))
    }
    rules.append(NFTRule(.lookup([.destination], in: "local_servers"), mark, .return))
    rules += exposures.map {
      NFTRule(.match(.source, $0.subnet), .match(.destination, $0.subnet), mark, .return)
    }
    let external = NFTRule(unrouted.isEmpty ? nil : isUnrouted(.source, negated: true))
    guard let ports: [BackendPorts] = servers?.remotePorts else {
      return rules + [external.then(mark)]
    }
    return rules
      + ports.map {
        external.then(
          .match(.destination, .address($0.address)),
          .match(.transport, .number(UInt32($0.transport))),
          .match(.destinationPort, .ports($0.ports)), mark)
      }
  }

  private var publicationExemptions: [NFTRule] {
    publications.filter(\.keepsSource).map { .fromOutside.then(all: $0.entered).then(.return) }
  }

  /// The source NAT exemptions, which precede all masquerade rules.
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

  /// The forward chain. Traffic between Docker bridges and the overlay is limited to services and
  /// published ports.
  ///
  /// Outgoing bridges are matched by exact name, because the host's uplink may be `br-ex`.
  private var forwarded: [NFTRule] {
    // Mark every UDP packet, as the flow may have moved between hosts, unless it already has a
    // DSCP.
    let marked: [NFTRule] = [
      NFTRule(.state([.new])),
      NFTRule(.match(.transport, .udp), .match(.dscp, .number(0)), .match(.direction, .original)),
    ]
    var rules: [NFTRule] =
      servers == nil ? [] : marked.map { $0.then(all: Self.toServer).then(.jump("to_servers")) }
    rules += [NFTRule(.state([.established, .related]), .accept), NFTRule(.wasDNATed, .accept)]
    rules += importRefusals + access.forwardRefusals
    rules += Self.fromDockerBridges.map { NFTRule($0, .toOverlay, .drop) }
    for bridge in Self.defaultBridges + dockerBridges.filter({ !Self.defaultBridges.contains($0) })
    {
      rules.append(NFTRule(.fromOverlay, .match(.outputInterface, .name(bridge)), .drop))
    }
    if !unrouted.isEmpty {
      rules.append(
        NFTRule(.fromOverlay, .toOverlay, isUnrouted(.source), isUnrouted(.destination), .drop))
    }
    return rules + hostFrontends.refusals + inboundRouting
  }

  /// Closes the addresses that are no gateways to other machines: the DNS server listens there.
  private var ownAddressGuard: [NFTRule] {
    let own: [IPv4Address] = exposures.filter { !$0.isGateway }.map(\.prefix.address)
    guard !own.isEmpty else { return [] }
    let inner: [String] = [Self.interface, "lo"] + Self.defaultBridges + dockerBridges
    return [
      NFTRule(
        .to(own), .state([.new]),
        .matchAny(.inputInterface, Set(inner).sorted().map(NFTValue.name), negated: true), .drop)
    ]
  }

  /// Drops what other machines route into the overlay, except into the subnets of gateways.
  private var inboundRouting: [NFTRule] {
    let inbound = NFTRule(.match(.inputInterface, not: .name(Self.interface)), .toOverlay)
    guard exposures.contains(where: \.isGateway) else { return [inbound.then(.drop)] }
    guard exposures.contains(where: { !$0.isGateway }) else { return [] }
    return orderedExposures.map {
      inbound.then(.match(.destination, $0.subnet), $0.isGateway ? .accept : .drop)
    }
  }

  private func destinations(from overlay: NFTStatement?) -> [NFTRule] {
    let toOwn = NFTRule(overlay, .to(exposures.map(\.prefix.address)))
    // Each rule takes its share of the connections that earlier rules left. An anonymous map would
    // refuse connections during an update, as the kernel empties the map before its rule is gone.
    return redirections.flatMap { one -> [NFTRule] in
      one.targets.enumerated().map { index, target in
        let rest = UInt32(one.targets.count - index)
        // All ports of a range lead one client to the same target.
        let draw: NFTField =
          one.count > 1
          ? .hash([.source], modulus: rest, seed: target.bits) : .counter(modulus: rest)
        return (one.isForOverlay ? toOwn : NFTRule.toHost).then(
          one.transport,
          .match(.destinationPort, .ports(PortRange(one.port, count: one.count).numbers)),
          one.excludedPorts.isEmpty
            ? nil
            : .matchAny(.destinationPort, one.excludedPorts.map(NFTValue.port), negated: true),
          rest == 1 ? nil : .below(draw, 1),
          .dnat(.value(.address(target)), port: one.count > 1 ? nil : .value(.port(one.targetPort)))
        )
      }
    } + importTranslations(forContainers: overlay != nil) + hostFrontends.jumps
  }

  /// The source NAT rules. Replies must return through this host, which alone can reverse the DNAT.
  private var sources: [NFTRule] {
    var redirected: [NFTRule] = redirections.filter { !$0.targets.isEmpty }.map {
      NFTRule(
        .wasDNATed, .to($0.targets), $0.transport,
        .match(.destinationPort, .ports(PortRange($0.targetPort, count: $0.count).numbers)))
    }
    redirected += hostFrontends.entered + publications.filter { !$0.keepsSource }.map(\.entered)
    // A container can reach only the host address in its own subnet, and `masquerade` picks the
    // first that matches.
    let ordered: [ExposedAddress] = orderedExposures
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
    rules += importedConnections.map { $0.then(.masquerade) }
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
    var entrance = ServiceFrontend(address, port: port, count: count, isUDP: isUDP)
    for target in targets { entrance.targets[SocketAddress(target, port: targetPort)] = 1 }
    entrance.excludedPorts = excludedPorts
    return entrance
  }
}
