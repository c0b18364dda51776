// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Nftables

/// Applies ingress policies to the clients of ports that a container runtime publishes, and to
/// other connections that the host routes.
///
/// A relay or source NAT hides the client from the container, so the host must decide earlier.
struct PublishedPortTable {
  static let table = NFTTable(.inet, "weft_secondary")

  private typealias Rule = ContainerFirewall.Rule

  private(set) var builder = PolicyTableBuilder()

  init(_ firewall: HostEndFirewall) {
    let servers: [HostEndFirewall.Container] = firewall.containers.filter {
      !$0.firewall.ingress.isEmpty
    }
    addBoundPorts(of: servers)
    addRoutedConnections(to: firewall.containers.filter { !$0.hostEnds.isEmpty })
    if firewall.logsPassedPackets { addLogs(for: firewall.containers) }
  }

  /// Logs the clients that a policy would be applied to, while they still have their addresses.
  private mutating func addLogs(for servers: [HostEndFirewall.Container]) {
    let request = NFTRule(.match(.direction, .original))
    let ports: Set<[NFTValue]> = Set(servers.flatMap(\.bindings).map(\.key))
    if !ports.isEmpty {
      let rule: NFTRule = request.then(
        .matchTuples([.transport, .destinationPort], ports), .match(.destinationType, .local),
        builder.passage())
      builder.add(NFTChain("prerouting_log", .filter(.prerouting, priority: -159), rules: [rule]))
    }
    let addresses: [UnderlayAddress] = servers.flatMap(\.hostEnds).flatMap(\.addresses)
    let rules: [NFTRule] = builder.matches(.destination, in: .init(addresses)).map {
      $0.then(all: request).then(builder.passage())
    }
    guard !rules.isEmpty else { return }
    builder.add(NFTChain("routed_log", .filter(.postrouting, priority: 50), rules: rules))
  }

  /// Matches the host's port, which covers `docker-proxy`.
  private mutating func addBoundPorts(of servers: [HostEndFirewall.Container]) {
    let exemptions: [NFTRule] = [
      NFTRule(.match(.inputIndex, .index(PolicyTableBuilder.loopback)), .return),
      NFTRule(.match(.direction, .reply), .return),
    ]
    // One check for each container and host address. Several checks can share a port.
    var checks: [[NFTRule]] = []
    var checksByPort: [[NFTValue]: [Int]] = [:]
    for server in servers {
      let restricted: [RuntimePortBinding] = server.bindings.filter { binding in
        !server.ingress.allSatisfy { Self.allowsAnyClient($0, at: binding) }
      }
      for (address, bindings) in Dictionary(grouping: restricted, by: \.hostAddress) {
        for binding in bindings { checksByPort[binding.key, default: []].append(checks.count) }
        let isWildcard: Bool = address.ipv4.map { $0.bits == 0 } ?? (address.mapped.number == 0)
        let name: String = "binding_\(checks.count)"
        let family = NFTRule(.ipVersion(address.ipVersion))
        let destination: NFTRule =
          isWildcard ? family : family.then(.match(.destination, .anyAddress(address)))
        let drop: NFTRule = family.then(
          isWildcard ? .match(.destinationType, .local) : nil, builder.refusal())
        let denial: NFTStatement = builder.denial(name, exemptions + [drop])
        let lists: [[Rule]] = server.ingress.map { $0.map { Self.translate($0, by: bindings) } }
        checks.append(jumps(to: name, lists, denial: denial).map(destination.then(all:)))
      }
    }
    guard !checks.isEmpty else { return }
    var names: [[Int]: String] = [:]
    for (number, group) in Set(checksByPort.values).enumerated() {
      names[group] = "port_\(number)"
      builder.add(NFTChain("port_\(number)", rules: group.flatMap { checks[$0] }))
    }
    let dispatch: NFTStatement = builder.dispatch(
      "ports", on: [.transport, .destinationPort], to: checksByPort.compactMapValues { names[$0] })
    // Between conntrack (-200) and destination NAT (-100).
    builder.add(
      NFTChain("prerouting", .filter(.prerouting, priority: -160), rules: [NFTRule(dispatch)]))
  }

  /// Matches between destination NAT and source NAT, which covers runtimes that report no bindings,
  /// and clients that are masqueraded from one bridge to another.
  private mutating func addRoutedConnections(to servers: [HostEndFirewall.Container]) {
    var chains: [NFTFamily: [[NFTValue]: String]] = [:]
    for (number, server) in servers.enumerated() where !server.secondaryAddresses.isEmpty {
      let name: String = "container_\(number)"
      let policy: [NFTRule] =
        server.ingress.isEmpty ? [] : jumps(to: name, server.ingress, denial: builder.refusal())
      let isolation: [NFTRule] = builder.matches(.source, in: server.firewall.blockedSources).map {
        $0.then(.drop)
      }
      guard !policy.isEmpty || !isolation.isEmpty else { continue }
      // Isolation does not close a published port.
      builder.add(NFTChain(name, rules: policy + [NFTRule(.wasDNATed, .return)] + isolation))
      for address in server.secondaryAddresses {
        chains[address.ipVersion, default: [:]][[.anyAddress(address)]] = name
      }
    }
    guard !chains.isEmpty else { return }
    let rules: [NFTRule] = chains.map { version, chains in
      NFTRule(
        .ipVersion(version),
        builder.dispatch(
          "containers_\(version.name)", on: [.destination], ipVersion: version, to: chains))
    }
    // A NAT chain sees only the first packet of a connection, so later packets cost nothing.
    let exemptions: [NFTRule] = [
      NFTRule(.match(.sourceType, .local), .return), NFTRule(.state([.related]), .return),
    ]
    builder.add(NFTChain("routed", .nat(.postrouting, priority: 50), rules: exemptions + rules))
  }

  private mutating func jumps(
    to name: String, _ lists: [[Rule]], denial: NFTStatement
  ) -> [NFTRule] {
    lists.enumerated().map {
      NFTRule(
        builder.jump(to: "\(name)_policy_\($0)", $1, .source, .destinationPort, denial: denial))
    }
  }

  private static func allowsAnyClient(_ list: [Rule], at binding: RuntimePortBinding) -> Bool {
    list.prefix(while: \.allows).contains { rule in
      rule.peers == nil && rule.ports.map(binding.leads(to:)) ?? true
    }
  }

  /// Replaces the container's ports by the host ports that lead to them.
  private static func translate(_ rule: Rule, by bindings: [RuntimePortBinding]) -> Rule {
    guard let ports = rule.ports else { return rule }
    var ranges: [UInt8: [ClosedRange<UInt128>]] = [:]
    for binding in bindings where binding.leads(to: ports) {
      let port = UInt128(binding.hostPort)
      ranges[binding.transport, default: []].append(port...port)
    }
    return Rule(allows: rule.allows, peers: rule.peers, ports: ranges.mapValues { IntervalSet($0) })
  }
}

extension RuntimePortBinding {
  /// The protocol and the host port.
  var key: [NFTValue] { [.number(UInt32(transport)), .port(hostPort)] }

  fileprivate func leads(to ports: [UInt8: IntervalSet]) -> Bool {
    ports[transport]?.contains(UInt128(containerPort)) == true
  }
}
