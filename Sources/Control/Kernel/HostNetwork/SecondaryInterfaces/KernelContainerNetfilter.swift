// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Nftables
internal import Posix
internal import Synchronization

/// An nftables connection to the network namespace of the thread that created it.
///
/// No contents are remembered, since there are many containers. `ContainerTableEnforcer` installs
/// the table again after any foreign transaction.
final class KernelContainerNetfilter: ContainerNetfilter, Sendable {
  private static let table = NFTTable(.inet, "weft_container")

  private let socket: Mutex<NetlinkSocket>
  private let routeSocket: Mutex<NetlinkSocket>

  init() throws(HostNetworkError) {
    socket = Mutex(try NetlinkSocket(family: .netfilter))
    routeSocket = Mutex(try NetlinkSocket())
  }

  func generation() throws(HostNetworkError) -> UInt64 {
    try socket.withLock { (socket) throws(HostNetworkError) in try socket.nftablesGeneration() }
  }

  func add(_ addresses: Set<UnderlayAddress>, to set: ResolvedAddressSet) throws(HostNetworkError) {
    var keeper = NftablesKeeper()
    try socket.withLock { (socket) throws(HostNetworkError) in
      try keeper.add(set.elements(of: addresses), to: Self.table, &socket)
    }
  }

  func servers() throws(HostNetworkError) -> [UnderlayAddress: Bool] {
    try socket.withLock { (socket) throws(HostNetworkError) in try socket.conntrackServers() }
  }

  func packetLog(of installed: ContainerFirewall) throws(HostNetworkError) -> PacketLog {
    var sets: [PacketLogSet] = installed.hasPolicy ? PacketLogSet.refused : []
    if installed.logsPassedPackets { sets += PacketLogSet.passed }
    return try socket.withLock { (socket) throws(HostNetworkError) in
      var log = PacketLog()
      for set in sets { try set.read(in: Self.table, into: &log, &socket) }
      return log
    }
  }

  func install(_ firewall: ContainerFirewall) throws(HostNetworkError) {
    do { try replaceTable(with: firewall) } catch {
      guard let source: IPv4Address = firewall.dns?.source else { throw error }
      try installWithoutRewriting(firewall, source: source)
    }
  }

  /// Since Linux 7.2, rules cannot rewrite packets in a namespace that a user namespace owns. The
  /// route is only the fallback, because it cannot be added before the container has its address.
  private func installWithoutRewriting(
    _ firewall: ContainerFirewall, source: IPv4Address
  ) throws(HostNetworkError) {
    var firewall: ContainerFirewall = firewall
    firewall.dns?.rewritesPackets = false
    do { try replaceTable(with: firewall) } catch {
      // A kernel that refuses NAT must still filter.
      firewall.dns?.source = nil
      try? replaceTable(with: firewall)
      throw error
    }
    guard firewall.dns?.scope == .allServers || firewall.dns?.names.isEmpty == false else { return }
    try routeSocket.withLock { (routeSocket) throws(HostNetworkError) in
      try routeSocket.setLocalRoute(
        to: IPv4Prefix(DNSRedirect.dockerServer, clamping: 32), on: InterfaceIndex(rawValue: 1),
        from: source, exists: true)
    }
  }

  private func replaceTable(with firewall: ContainerFirewall) throws(HostNetworkError) {
    let contents: NFTContents = firewall.isEmpty ? .init() : ContainerTable(firewall).contents
    var keeper = NftablesKeeper()
    try socket.withLock { (socket) throws(HostNetworkError) in
      _ = try keeper.write(contents, to: Self.table, &socket)
    }
  }
}

/// Translates a `ContainerFirewall` into the contents of its table.
///
/// Conntrack only tells which end opened a connection. Every packet is matched against the rules,
/// so a policy change also stops established connections, as it does on the overlay.
private struct ContainerTable {
  private var builder = PolicyTableBuilder()

  var contents: NFTContents { builder.contents }

  init(_ firewall: ContainerFirewall) {
    addBaseChain(of: firewall, isInbound: true)
    addBaseChain(of: firewall, isInbound: false)
    for chain in firewall.dns?.chains(exempting: firewall.exemptInterfaces) ?? [] {
      builder.add(chain)
    }
    for chain in firewall.replies?.chains ?? [] { builder.add(chain) }
  }

  private mutating func addBaseChain(of firewall: ContainerFirewall, isInbound: Bool) {
    let name: String = isInbound ? "inbound" : "outbound"
    let peer: NFTField = isInbound ? .source : .destination
    var rules: [NFTRule] = ([PolicyTableBuilder.loopback] + firewall.exemptInterfaces).map {
      NFTRule(.match(isInbound ? .inputIndex : .outputIndex, .index($0)), .accept)
    }
    // A starting container may send a query before the index of Weft's interface is known.
    if firewall.exemptInterfaces.isEmpty, let resolver: IPv4Address = firewall.dns?.resolver.address
    {
      rules.append(NFTRule(.ipVersion(.ip), .match(peer, .address(resolver)), .accept))
    }
    let unfiltered: [NFTRule] = rules
    if isInbound {
      rules += builder.matches(peer, in: firewall.blockedSources).map { $0.then(.drop) }
    }
    // Isolation alone does not enable conntrack.
    if firewall.hasPolicy {
      let exemptions: [NFTRule] = [PolicyTableBuilder.discovery, NFTRule(.state([.related]))]
      let drops: [NFTRule] = [
        NFTRule(.match(.direction, .reply), .drop), NFTRule(builder.refusal()),
      ]
      let denial: NFTStatement = builder.denial(name, exemptions.map { $0.then(.accept) } + drops)
      let replies: String = "\(name)_replies"
      let replyRules: [NFTRule] = builder.rules(
        applying: isInbound ? firewall.egress : firewall.ingress, named: replies, peer, .sourcePort,
        denial: denial)
      builder.add(NFTChain(replies, rules: replyRules))
      rules.append(NFTRule(.match(.direction, .reply), .verdict(.goto(replies))))
      rules += builder.rules(
        applying: isInbound ? firewall.ingress : firewall.egress, named: "\(name)_policy", peer,
        .destinationPort, denial: denial)
    }
    // Between conntrack (-200) and destination NAT (-100); after source NAT (100).
    let kind: NFTChain.Kind =
      isInbound ? .filter(.prerouting, priority: -160) : .filter(.postrouting, priority: 200)
    builder.add(NFTChain(name, kind, rules: rules))
    guard firewall.logsPassedPackets else { return }
    // A chain of its own, just after the first, sees only what passes and cannot change a verdict.
    let next: NFTChain.Kind =
      isInbound ? .filter(.prerouting, priority: -159) : .filter(.postrouting, priority: 201)
    let log: [NFTRule] = [PolicyTableBuilder.discovery.then(.accept), NFTRule(builder.passage())]
    builder.add(NFTChain("\(name)_log", next, rules: unfiltered + log))
  }
}

extension KernelHost {
  package func netfilter(
    in reference: NamespaceReference
  ) throws(HostNetworkError) -> any ContainerNetfilter {
    let namespace = try NetworkNamespace(path: reference.path)
    guard namespace.identity.inode == reference.inode else {
      throw .namespaceReplaced(
        path: reference.path, recorded: reference.inode, found: namespace.identity.inode)
    }
    return try namespace.run { () throws(HostNetworkError) in try KernelContainerNetfilter() }
  }
}
