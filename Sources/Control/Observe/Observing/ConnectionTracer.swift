// SPDX-License-Identifier: Apache-2.0

import Claims
import Components
import ControlPlane
import DNSAPI
import Flows
import Inet
import Mesh
import MeshAPI
import Policy
import ServiceAPI

/// Follows a hypothetical connection through names, services and this host's NAT to its servers.
struct ConnectionTracer {
  /// The maximum number of client-server pairs to report on.
  private static let pairCountMax: Int = 8

  let control: ControlPlane
  let recorder: FlowRecorder
  let labels: FlowDisplayNames
  let local: LocalNetwork
  let connections: [ConnectionReport]
  let localPeer: PeerName?
  /// The IP protocol number.
  let transport: UInt8
  var diagnosis = ConnectivityDiagnosis()
  /// The latest recorded flow of each client-server pair.
  var flows: [FlowReport] = []
  /// The servers that were found listening.
  var listening: Set<IPv4Address> = []
  /// The maximum number of targets of a forwarded port to report on.
  var targetCountMax: Int = 8
  /// Whether the client's address at a forwarded port is unknown, which ends the trace.
  var lacksClientAddress: Bool = false
  /// Whether a connection passes the data plane, which alone records allowed connections.
  var usesOverlay: Bool?
  /// The policy verdicts in `diagnosis`.
  private(set) var verdicts: [PolicyTestResult] = []

  init(
    control: ControlPlane, recorder: FlowRecorder, transport: UInt8
  ) async throws(ControlPlaneError) {
    (self.control, self.recorder, self.transport) = (control, recorder, transport)
    labels = await control.completeFlowLabels()
    guard let mesh = await control.meshReport() else { throw .noMesh }
    local = await control.localNetwork()
    connections = ConnectionReport.all(in: mesh).filter { !$0.isSelfConnection }
    localPeer = mesh.peers.first?.name
  }

  /// `forwarder` is this host's address, if the connection has already passed a forwarded port.
  mutating func trace(
    from: String, to: String, port: UInt16, forwarder: ConnectionPath.End? = nil
  ) async throws(ControlPlaneError) {
    let label = String(to.lowercased().prefix { $0 != "." })
    for sentence in local.unappliedDeclarations[label] ?? [] {
      diagnosis.add(.note, "files", sentence)
    }
    var service: BalancedServiceReport?
    let isExtraHost: Bool = labels.addresses(called: from).contains {
      labels.isExtraHost(to, of: $0)
    }
    if !isExtraHost, let name: String = labels.balancedService(called: to, by: from) {
      let report: BalancedServiceReport = try await control.balancedService(name)
      diagnosis.record(report, port: port, transport: transport) { [labels] in
        labels.distinctName(of: labels.party(at: $0)) ?? "\($0)"
      }
      record(local.conflicts(ofService: name), port: port)
      service = report
    }
    // Before the tests, which throw if no other network has the name either.
    for client in await resolve(client: from).compactMap({ IPv4Address($0) })
    where !labels.isExtraHost(to, of: client) {
      await checkPin(of: to, for: client)
    }
    var pairs: [PolicyTestResult] = []
    var servers: [String] = [to]
    if service == nil, !isExtraHost {
      servers = labels.importAddresses(called: to, by: from).map(\.description)
      if servers.isEmpty { servers = await resolve(to) }
    }
    for server in servers {
      for client in forwarder == nil ? await resolve(client: from) : [from] {
        pairs += try await test(from: client, to: server, port: port)
      }
    }
    for var pair in service == nil ? await answered(select(pairs), for: to) : select(pairs) {
      if let domain: String = pair.toDomain, !checkDomain(domain, of: pair) { continue }
      let isIPv6: Bool = pair.toIPv6 != nil
      let typed: UnderlayAddress? = service == nil ? secondaryAddress(called: to, in: pair) : nil
      let server = end(pair.to.address, at: typed ?? pair.toIPv6.map { UnderlayAddress($0) })
      let frontend: ConnectionPath.End? = service?.service.prefix.map {
        end($0.address, at: labels.address($0.address, isIPv6: isIPv6))
      }
      var client = end(pair.from, at: pair.fromIPv6.map { UnderlayAddress($0) })
      let isOwn: Bool = client.isThisHost && forwarder == nil
      // This host's source address is only chosen below.
      if !client.isThisHost, await !checkGrant(of: pair) { continue }
      if forwarder == nil, !checkRouting(of: client, to: frontend ?? server) { continue }
      var forwarder: ConnectionPath.End? = forwarder
      let replica: IPv4Address = server.party.address
      let keepsSource: Bool =
        frontend.map { local.forwards($0.party.address) && local.keepsSource(for: replica) }
        ?? local.hasReturnPath(from: replica)
      if keepsSource, forwarder == nil, !client.isKnown, server.subnet(containing: client) == nil {
        forwarder = hostEnd(facing: frontend ?? server)
      }
      if let source = translatedSource(of: client, to: frontend ?? server, forwarder: forwarder) {
        let address: UnderlayAddress = labels.address(source, isIPv6: isIPv6)
        client = end(source, at: address)
        pair =
          try await test(from: "\(address)", to: "\(pair.to.address)", port: pair.to.port).first
          ?? pair
      }
      if client.isThisHost, await !checkGrant(of: pair) { continue }
      if let frontend, !server.isKnown, client.isThisHost || forwarder != nil,
        !isOwn || !local.balances(frontend.party.address)
      {
        // The kernel drops packets from its own address when the switch returns them for routing.
        diagnosis.add(
          .problem, "service",
          "this host cannot forward from the service's address to the external replica "
            + "\(server.title); \(isOwn ? "set firewall.enabled = true" : "use a published port")")
      }
      try await inspect(pair, from: client, to: server, through: frontend, forwarder: forwarder)
    }
  }

  /// Returns false if the grant of a limited host refuses the connection.
  private mutating func checkGrant(of pair: PolicyTestResult) async -> Bool {
    guard let grant: GrantVerdict = labels.grantVerdict(on: pair, transport: transport) else {
      if let host: LimitedHostReport = labels.owner(of: pair.from)?.limitedHost {
        diagnosis.add(.note, "host", host.scope)
      }
      return true
    }
    diagnosis.record(grant)
    guard !grant.admits else { return true }
    verdicts.append(pair)
    flows += await latestFlow(of: pair)
    return false
  }

  /// A conflict is a problem if it gives the traced port of a service to another service.
  private mutating func record(_ conflicts: [ClaimConflict], port: UInt16) {
    let byReason: [String: [ClaimConflict]] = Dictionary(grouping: conflicts, by: \.reason)
    for (reason, same) in byReason.sorted(by: { $0.key < $1.key }).prefix(Self.pairCountMax) {
      let isDiverted: Bool = same.contains {
        guard case .virtualPort(let socket, let lost, _) = $0.loser.resource else { return false }
        return socket.port == port && lost.rawValue == FlowReport.transport(transport)
      }
      diagnosis.add(isDiverted ? .problem : .note, "service", reason)
    }
  }

  /// Leaves out the servers whose name an earlier network of the client hides.
  private func answered(_ pairs: [PolicyTestResult], for name: String) async -> [PolicyTestResult] {
    var kept: [PolicyTestResult] = []
    for pair in pairs {
      let subnet: IPv4Prefix? = await control.subnet(answering: name, for: pair.from)
      if subnet?.contains(pair.to.address) != false { kept.append(pair) }
    }
    return kept.isEmpty ? pairs : kept
  }

  /// Reports a name that does not resolve because its container has stopped, and the client's other
  /// networks may not answer instead (docs/how-to/containers.md, "Names on a network").
  private mutating func checkPin(of name: String, for client: IPv4Address) async {
    guard let network = await control.network(withholding: name, from: client) else { return }
    let title: String = end(client, at: nil).title
    diagnosis.add(
      .problem, "name",
      "\(name) does not resolve for \(title), because the name stays with the network \(network), "
        + "where no container of that name runs now; start one there, use \(name).NETWORK for "
        + "another network, or restart \(title) after removing the stopped container")
  }

  private mutating func inspect(
    _ pair: PolicyTestResult, from client: ConnectionPath.End, to server: ConnectionPath.End,
    through frontend: ConnectionPath.End?, forwarder: ConnectionPath.End?
  ) async throws(ControlPlaneError) {
    let isToHost: Bool = forwarder == nil && server.isThisHost
    let apparent: ConnectionPath.End? = isToHost ? apparentClient(client, at: server) : client
    let sender: ConnectionPath.End = client.isLocal ? client : apparent ?? client
    // Behind a forwarded port, packets travel between this host and the server.
    let path = ConnectionPath(
      client: forwarder.map { hostEnd(facing: frontend ?? server) ?? $0 } ?? sender, server: server,
      labels: labels, local: local)
    if labels.importName(at: pair.to.address) != nil {
      let isInNetwork: Bool = diagnosis.record(
        imports: await control.importReports(), at: pair.to, transport: transport,
        from: client.title, in: client.subnets)
      guard isInNetwork else { return }
    }
    path.checkRoutes(through: frontend, &diagnosis)
    let result: PolicyTestResult = effective(
      pair, from: client, to: server, isForwarded: forwarder != nil)
    let verdict: PolicyVerdict = result.verdict
    if isToHost {
      let port: UInt16 = pair.to.port
      record(local.conflicts(atPort: port, transport: FlowReport.transport(transport)), port: port)
    }
    let onward: Forwarding? =
      isToHost ? forwarding(ofPort: pair.to.port, at: server, from: apparent ?? client) : nil
    if onward == nil || verdict.egress.rule != nil { record(result, from: client, to: server) }
    if path.isIsolatedOutsideOverlay, verdict.admits, let last = verdicts.indices.last {
      verdicts[last].verdict.ingress = .init(admits: false, rule: "isolation of subnets")
    }
    if verdict.admits { checkReportOnlyPolicies(pair) }
    path.checkHosts(connections, verdict: verdict, &diagnosis)
    if !server.isKnown, path.isServerOnLink { await checkRegistrant(of: pair.to.address) }
    if let onward {
      return try await follow(
        onward, ofPort: pair.to.port, at: server, from: client, seenAs: apparent)
    }
    if isToHost { checkHostAccess(from: client, to: server) }
    let latest: [FlowReport] = await latestFlow(of: pair)
    flows += latest
    usesOverlay = usesOverlay == true || !path.bypassesOverlay
    let wasAnswered: Bool = latest.contains { $0.state != .unanswered && $0.state != .rejected }
    path.checkOverlaps(wasAnswered: wasAnswered, &diagnosis)
    if path.checkServer(
      port: pair.to.port, transport: transport, wasAnswered: wasAnswered, &diagnosis)
    {
      listening.insert(pair.to.address)
    }
  }

  private mutating func checkHostAccess(
    from client: ConnectionPath.End, to host: ConnectionPath.End
  ) {
    guard transport != 1, !client.isLocal, local.isExposed(at: host.party.address),
      let subnet: IPv4Prefix = local.closedSubnet(of: client.party.address)
    else { return }
    diagnosis.add(
      .problem, "subnet",
      "\(host.title) has its address only for services, so its own ports are closed to other "
        + "hosts; run `weft expose net:\(subnet)` there")
  }

  /// The client's egress rules applied to the forwarded port, and a server admits its own host.
  func effective(
    _ pair: PolicyTestResult, from client: ConnectionPath.End, to server: ConnectionPath.End,
    isForwarded: Bool
  ) -> PolicyTestResult {
    var result: PolicyTestResult = pair
    if isForwarded { result.verdict.egress = .init(admits: true, rule: nil) }
    if client.isThisHost, server.isLocal, !result.verdict.ingress.admits {
      result.verdict.ingress = .init(admits: true, rule: "own host")
    }
    return result
  }

  mutating func record(
    _ result: PolicyTestResult, from client: ConnectionPath.End, to server: ConnectionPath.End
  ) {
    verdicts.append(result)
    diagnosis.record(result, from: client.title, to: server.title)
  }

  // MARK: Names

  /// Translates a name that policies do not know: a network namespace, a host, an import, another
  /// DNS record, or the address of a secondary interface.
  private func resolve(_ text: String) async -> [String] {
    if let address = UnderlayAddress(text) {
      guard let owner: IPv4Address = secondaryOwner(of: address) else { return [text] }
      return ["\(labels.address(owner, isIPv6: address.isIPv6))"]
    }
    var found: [String] = labels.addresses(called: text).map(\.description)
    if found.isEmpty { found = (try? await control.lookUp(text)) ?? [] }
    if found.isEmpty { found = labels.addresses(ofHost: text).map(\.description) }
    if found.isEmpty, text == labels.hostName { return ["127.0.0.1"] }
    return 1...Self.pairCountMax ~= found.count ? found : [text]
  }

  /// A limited host that has no overlay address of its own stands for its blocks.
  private func resolve(client text: String) async -> [String] {
    let found: [String] = await resolve(text)
    let blocks: [String] = labels.limitedHosts.filter { $0.nickname == text }.flatMap(\.networks)
      .map { "\($0.block.network)" }
    return found == [text] && !blocks.isEmpty ? blocks : found
  }

  /// Reports on an external name. Returns whether there is an address to go on with.
  private mutating func checkDomain(_ domain: String, of pair: PolicyTestResult) -> Bool {
    let client: ConnectionPath.End = end(pair.from, at: nil)
    guard pair.to.address.bits == 0, pair.toIPv6 == nil else {
      let address: String = pair.toIPv6?.description ?? "\(pair.to.address)"
      let isKnown: Bool =
        UnderlayAddress(address).flatMap { labels.domain(of: $0, for: pair.from) } != nil
      let source: String = isKnown ? "\(client.title) has resolved" : "this host resolves"
      diagnosis.add(
        .ok, "name",
        labels.isExtraHost(domain, of: pair.from)
          ? "\(client.title) has \(domain) as \(address) in its extra hosts"
          : "\(source) \(domain) to \(address)"
      )
      return true
    }
    diagnosis.record(pair, from: client.title, to: domain)
    guard pair.verdict.admits else { return false }
    diagnosis.add(
      .note, "name",
      client.isLocal
        ? "\(client.title) has not resolved \(domain) to an external IPv4 address yet; addresses "
          + "of the overlay and the host need a selector or an ipBlock"
        : "only the host of \(client.title) knows the addresses of \(domain); run `weft why` there")
    return false
  }

  /// A stopped host does not announce its containers, but its DNS records remain for a while.
  private mutating func checkRegistrant(of address: IPv4Address) async {
    let entries: [DNSEntryReport] = await control.namesReport(withRemoved: false)?.entries ?? []
    guard let origin: PeerReference = entries.first(where: { $0.address == address })?.origin,
      origin.name != localPeer
    else { return }
    diagnosis.record(registrant: origin, of: address, connections: connections)
  }

  private func secondaryOwner(of address: UnderlayAddress) -> IPv4Address? {
    let id: IPv4Address = address.ipv4 ?? labels.embedded(in: address.mapped)
    guard labels.owner(of: id) == nil, local.interfaces(ofContainerAt: id).isEmpty,
      case .other = local.route(from: nil, to: address)
    else { return nil }
    return local.container(withSecondary: address)
  }

  /// Returns the address of the server's secondary interface, if the client connects to that.
  private func secondaryAddress(called text: String, in pair: PolicyTestResult) -> UnderlayAddress?
  {
    guard let address = UnderlayAddress(text) else {
      return pair.toDomain == nil ? local.bridgeAddress(of: pair.to.address, for: pair.from) : nil
    }
    return secondaryOwner(of: address) == nil ? nil : address
  }

  // MARK: Pairs

  func end(_ id: IPv4Address, at address: UnderlayAddress?) -> ConnectionPath.End {
    ConnectionPath.End(id, at: address ?? UnderlayAddress(id), labels, local)
  }

  private func portText(_ port: UInt16) -> String {
    transport == 1 ? "icmp" : "\(port)/\(FlowReport.transport(transport))"
  }

  func test(
    from: String, to: String, port: UInt16
  ) async throws(ControlPlaneError) -> [PolicyTestResult] {
    try await control.test(PolicyTestRequest(from: from, to: to, port: portText(port)))
      .map { labels.applyingGrants(to: $0, transport: transport) }
  }

  /// Chooses the pairs to report on, denied ones first. Ends with several addresses use those that
  /// share a subnet.
  private func select(_ pairs: [PolicyTestResult]) -> [PolicyTestResult] {
    func isOnLink(_ own: IPv4Address, _ other: IPv4Address) -> Bool? {
      labels.subnets(at: own).first { $0.address == own }?.contains(other)
    }
    let near: [PolicyTestResult] = pairs.filter {
      isOnLink($0.from, $0.to.address) != false && isOnLink($0.to.address, $0.from) != false
    }
    let used: [PolicyTestResult] = near.isEmpty ? pairs : near
    let ordered: [PolicyTestResult] =
      used.filter { !$0.verdict.admits } + used.filter(\.verdict.admits)
    return Array(ordered.prefix(Self.pairCountMax))
  }

  private mutating func checkReportOnlyPolicies(_ pair: PolicyTestResult) {
    guard labels.hasReportOnlyPolicies else { return }
    var evaluator = FlowPolicyEvaluator(labels, hasReportOnly: true)
    diagnosis.record(
      tried: evaluator.verdict(
        from: pair.from, to: pair.to, transport: transport, ipv6: (pair.fromIPv6, pair.toIPv6)))
  }

  private func latestFlow(of pair: PolicyTestResult) async -> [FlowReport] {
    let conditions: [(name: String, value: String)] = [
      ("from", "\(pair.from)"), ("to", "\(pair.to.address)"), ("port", portText(pair.to.port)),
    ]
    guard let query = try? FlowQuery(FormParameters(conditions)) else { return [] }
    // The query also matches flows through a service that had the server's address earlier.
    let all: [FlowReport] = await recorder.page(query).flows
      .filter { $0.server.address == pair.to.address }
    return all.filter { $0.server.ipv6 == pair.toIPv6 && $0.client.ipv6 == pair.fromIPv6 }.suffix(1)
  }
}
