// SPDX-License-Identifier: Apache-2.0

package import Inet
internal import Nftables

/// The desired state of the table `inet weft_host`, which exists even if the host is not exposed.
///
/// Only the transit rules use conntrack, so the table does not enable it on such hosts.
package struct HostRules: Equatable, Sendable {
  /// The ports that accept unauthenticated peers or tunnel packets, and are therefore closed to
  /// local containers.
  package var guardedTCPPorts: Set<UInt16> = []
  package var guardedUDPPorts: Set<UInt16> = []
  /// Sources that are accepted at `guardedUDPPorts` only on the interface that leads to them.
  package var trustedSubnets: [UnderlayPrefix] = []
  /// The underlay interface's name, if any. It is never treated as a container bridge.
  package var underlay: String?
  /// The address at which the host's own processes reach the DNS server, or nil without DNS.
  package var resolver: SocketAddress?

  /// Receives the host's queries to `resolver`. A socket on port 53 would prevent other servers
  /// from binding the wildcard address.
  package static let resolverBackend = SocketAddress(IPv4Address(bits: 0x7F00_5735), port: 553)

  static let table = NFTTable(.inet, "weft_host")

  package init() {}

  var guardsPorts: Bool { !guardedTCPPorts.isEmpty || !guardedUDPPorts.isEmpty }

  /// Returns the table's chains. `restricted` are the families whose forwarding Weft has enabled.
  func chains(_ bridges: HostBridges, restricting restricted: [NFTFamily]) -> [NFTChain] {
    (guardChains(bridges) + resolverChains + [sourceChain, Self.transitChain(bridges, restricted)])
      .filter { !$0.rules.isEmpty }
  }

  private func guardChains(_ bridges: HostBridges) -> [NFTChain] {
    let inner: [NFTValue] = ([FirewallRules.interface] + bridges.ofContainers).map(NFTValue.name)
    let ports: [(NFTValue, Set<UInt16>)] = [(.tcp, guardedTCPPorts), (.udp, guardedUDPPorts)]
    let matches: [NFTRule] = ports.filter { !$1.isEmpty }.map { transport, numbers in
      NFTRule(
        .match(.transport, transport),
        .matchAny(.destinationPort, numbers.sorted().map(NFTValue.port)),
        .matchAny(.inputInterface, inner))
    }
    return [
      NFTChain("mesh_input", .filter(.input, priority: -10), rules: matches.map { $0.then(.drop) }),
      // After source NAT, other hosts could not tell a container from this host. A NAT chain sees
      // only the first packet of a connection, so replies to these ports pass.
      NFTChain(
        "mesh_egress", .nat(.postrouting, priority: -150),
        rules: matches.map { $0.then(.matchAny(.outputInterface, inner, negated: true), .drop) }),
    ]
  }

  /// Strict reverse path filtering (RFC 3704) for the sources that may send unencrypted frames: the
  /// trusted subnets, and this host's own frame streams.
  private var sourceChain: NFTChain {
    // The sockets also receive broadcast and multicast. Only forwarded packets are "unicast".
    let toMesh = NFTRule(
      .match(.transport, .udp),
      .matchAny(.destinationPort, guardedUDPPorts.sorted().map(NFTValue.port)),
      .match(.destinationType, not: .unicast))
    let forged: [NFTRule] = trustedSubnets.map { subnet in
      let prefix: NFTValue =
        subnet.ipv4.map(NFTValue.prefix)
        ?? .prefix6(IPv6Prefix(subnet.address.mapped, clamping: subnet.length))
      return NFTRule(.ipVersion(subnet.ipv4 == nil ? .ip6 : .ip), .match(.source, prefix))
        .then(all: toMesh).then(.match(.reversePath, .number(0)), .drop)
    }
    let own: NFTRule = toMesh.then(
      .match(.inputInterface, not: .name("lo")), .match(.sourceType, .local), .drop)
    return NFTChain(
      "mesh_sources", .filter(.prerouting, priority: -310),
      rules: forged.isEmpty ? [] : forged + [own])
  }

  /// Redirects the host's queries before conntrack, and restores the replies after conntrack.
  private var resolverChains: [NFTChain] {
    guard let resolver else { return [] }
    let backend: SocketAddress = Self.resolverBackend
    let queries: [NFTRule] = [true, false].map { isUDP in
      NFTRule(
        .ipVersion(.ip), .match(.destination, .address(resolver.address)),
        .match(.source, .localhost), .match(.transport, isUDP ? .udp : .tcp),
        .match(.destinationPort, .port(resolver.port)), .setDestination(.address(backend.address)),
        .setPort(.destinationPort, backend.port, isUDP: isUDP))
    }
    let replies: [NFTRule] = [true, false].map { isUDP in
      NFTRule(
        .ipVersion(.ip), .match(.source, .address(backend.address)),
        .match(.transport, isUDP ? .udp : .tcp), .match(.sourcePort, .port(backend.port)),
        .setSource(.address(resolver.address)), .setPort(.sourcePort, resolver.port, isUDP: isUDP))
    }
    return [
      NFTChain("dns_queries", .filter(.output, priority: -300), rules: queries),
      NFTChain("dns_replies", .filter(.input, priority: 200), rules: replies),
    ]
  }

  /// Forwards only the traffic of containers, virtual machines and port forwards. Their runtimes
  /// would have enabled forwarding themselves, had Weft not done so first.
  private static func transitChain(_ bridges: HostBridges, _ families: [NFTFamily]) -> NFTChain {
    // The prefixes also match bridges that are created while weftd is down.
    let prefixes: [String] = HostBridges.guestPrefixes + ["br-", "veth"]
    let named = bridges.ofGuests.filter { !prefixes.contains(where: $0.hasPrefix) }
    let inner: [String] = [FirewallRules.interface] + prefixes.map { $0 + "*" } + named
    var rules: [NFTRule] = inner.flatMap { name in
      let except = bridges.others.filter { name.last == "*" && $0.hasPrefix(name.dropLast()) }
      return [NFTField.inputInterface, .outputInterface].map {
        NFTRule(
          .match($0, .name(name)),
          except.isEmpty ? nil : .matchAny($0, except.map(NFTValue.name), negated: true), .accept)
      }
    }
    // With br_netfilter, bridged frames traverse this hook too.
    rules += bridges.others.map {
      NFTRule(.match(.inputInterface, .name($0)), .match(.outputInterface, .name($0)), .accept)
    }
    rules += [NFTRule(.wasDNATed, .accept)] + families.map { NFTRule(.ipVersion($0), .drop) }
    // Runs after iptables (0) and firewalld (10), so that their reject rules still answer, such as
    // kube-proxy's for a Service without endpoints. An earlier accept does not skip this chain.
    return NFTChain(
      "transit", .filter(.forward, priority: 20), rules: families.isEmpty ? [] : rules)
  }
}

/// The names of the host's bridges, by purpose.
struct HostBridges {
  /// The bridges of container runtimes: those with a default name, or with only `veth…` ports.
  private(set) var ofContainers: [String] = []
  /// `ofContainers`, and the bridges of virtual machines and system containers, which may be peers.
  private(set) var ofGuests: [String] = []
  /// The bridges that are not in `ofGuests`.
  private(set) var others: [String] = []

  static let guestPrefixes: [String] = containerPrefixes + machinePrefixes
  private static let containerPrefixes: [String] = ["docker", "podman", "cni", "nerdctl", "weave"]
  private static let machinePrefixes: [String] = ["virbr", "lxcbr", "lxdbr", "incusbr"]

  init(_ links: [Link], underlay: String?) {
    let ofDocker: [String] = FirewallRules.dockerBridges(among: links)
    for bridge in links where bridge.kind == "bridge" {
      let (name, ports) = (bridge.name, links.filter { $0.masterIndex == bridge.index })
      let isNamedByRuntime: Bool =
        ofDocker.contains(name) || Self.containerPrefixes.contains(where: name.hasPrefix)
      let hasOnlyGuests: Bool =
        !ports.isEmpty && ports.allSatisfy { $0.name.hasPrefix("veth") || $0.kind == "tun" }
      // libvirt, Multipass and QEMU scripts also route for bridges with other names.
      let isOfMachines: Bool =
        Self.machinePrefixes.contains(where: name.hasPrefix)
        || hasOnlyGuests && !isNamedByRuntime && ports.contains { $0.kind == "tun" }
      let isOfGuests: Bool = isNamedByRuntime || isOfMachines || hasOnlyGuests
      if isOfGuests { ofGuests.append(name) } else { others.append(name) }
      if isOfGuests, !isOfMachines, !bridge.isNamed(underlay) { ofContainers.append(name) }
    }
  }
}
