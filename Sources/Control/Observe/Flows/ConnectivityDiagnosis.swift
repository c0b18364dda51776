// SPDX-License-Identifier: Apache-2.0

package import HostAPI
package import Inet
package import MeshAPI
package import Policy
package import ServiceAPI

/// One host's explanation of why a client cannot reach a server: the response to `POST /diagnosis`.
package struct ConnectivityDiagnosis: Codable, Equatable, Sendable {
  /// The result of one connectivity check.
  package struct Finding: Codable, Equatable, Sendable {
    package enum Level: String, Codable, Sendable {
      case ok, note, problem
    }

    package let level: Level
    /// `name`, `service`, `subnet`, `policy`, `host`, `mtu`, `port`, `group` or `traffic`.
    package let topic: String
    /// The result and the suggested fix.
    package let sentence: String
    /// The host that made the check; nil for the host that was asked.
    package var host: String?
    /// Set if another host's findings can supersede this one, or the reverse.
    package var code: FindingCode?

    fileprivate var effectiveCode: FindingCode {
      code ?? ReleasedMessages.code(ofFinding: sentence)
    }
  }

  /// The results of the checks, ordered along the connection's path.
  package private(set) var findings: [Finding] = []

  package init() {}

  package var hasProblem: Bool { findings.contains { $0.level == .problem } }

  /// The findings as a table.
  package var text: String {
    var table = TextTable([.left, .left, .left])
    for one in findings {
      table.append([
        one.level == .problem ? "PROBLEM" : one.level.rawValue, one.topic,
        (one.host.map { "on \($0): " } ?? "") + one.sentence,
      ])
    }
    return table.text()
  }

  package mutating func add(
    _ level: Finding.Level, _ topic: String, _ sentence: String, code: FindingCode? = nil
  ) {
    let finding = Finding(level: level, topic: topic, sentence: sentence, code: code)
    if !findings.contains(finding) { findings.append(finding) }
  }

  /// Adds some findings of another diagnosis.
  package mutating func include(_ other: Self, topics: [String], levels: [Finding.Level]) {
    findings += other.findings.filter {
      topics.contains($0.topic) && levels.contains($0.level) && !findings.contains($0)
    }
  }

  /// Adds the new findings of the host of one end.
  package mutating func merge(_ other: Self, from host: String, onlyTopic: String? = nil) {
    let added: [Finding] = other.findings.filter {
      $0.effectiveCode != .otherHosts && onlyTopic ?? $0.topic == $0.topic
    }
    if onlyTopic == nil, findings.contains(where: { $0.effectiveCode == .otherHosts }) {
      // A host with neither end has seen no traffic.
      findings.removeAll { $0.effectiveCode == .otherHosts || $0.effectiveCode == .noTraffic }
    }
    for var finding in added where !findings.contains(where: { $0.sentence == finding.sentence }) {
      finding.host = host
      findings.append(finding)
    }
    // The client's host infers a closed port from an earlier reset; the server's host has looked.
    let ports: [Finding] = findings.filter { $0.topic == "port" }
    if !ports.isEmpty, ports.allSatisfy({ $0.level == .ok }),
      findings.contains(where: { $0.effectiveCode == .listensNow })
    {
      findings.removeAll { $0.effectiveCode == .notListening }
    }
  }

  /// Records that an endpoint could not be resolved, and lists unreachable peers as possible
  /// causes.
  package mutating func record(unanswerable reason: String, connections: [ConnectionReport]) {
    add(.problem, "name", reason)
    for one in connections.filter({ $0.state != .established && $0.via == nil }).prefix(8) {
      record(host: one.peer?.nickname ?? one.address ?? "a peer", reachedBy: [one])
    }
  }

  /// Checks the port and replica health of a load-balanced service.
  package mutating func record(
    _ report: BalancedServiceReport, port: UInt16, transport: UInt8, title: (IPv4Address) -> String
  ) {
    let (name, ports): (String, [PortMapping]) = (report.service.name, report.service.ports)
    func matches(_ mapping: PortMapping) -> Bool {
      mapping.ports.contains(port) && transport == (mapping.isUDP ? 17 : 6)
    }
    // A service of labels, which is named NAME@SUBNET, passes all other ports on unchanged.
    let isPassedOn: Bool = name.contains("@") && !report.service.publish.contains(where: matches)
    guard ports.contains(where: matches) || isPassedOn else {
      if let published: PortMapping = report.service.publish.first(where: matches) {
        let suffix: String = published.isUDP ? "/udp" : ""
        return add(
          .problem, "service",
          "port \(port) is published at the hosts' addresses, not at the address of \(name); run "
            + "`weft why CLIENT HOST-ADDRESS \(port)\(suffix)` on that host, or "
            + "`weft why CLIENT \(name) \(published.target(of: port))\(suffix)` for a container")
      }
      let all: String = ports.map(\.rawValue).joined(separator: ", ")
      return add(.problem, "service", "\(name) does not have this port; it has \(all)")
    }
    let upCount: Int = report.replicas.count { $0.state == .up }
    if !report.replicas.isEmpty, report.replicas.allSatisfy({ $0.weight == 0 }) {
      return add(.problem, "service", "all replicas of \(name) have weight 0; raise a weight")
    }
    // Without a replica that is up, the others get the connections.
    let isServed: Bool = report.replicas.contains { $0.state != .failing && $0.weight > 0 }
    // The runtime reports the health of a service of labels.
    if upCount > 0, report.service.check == nil, !report.service.name.contains("@"),
      report.replicas.allSatisfy({ $0.outage == nil })
    {
      return add(
        .note, "service",
        "the \(report.replicas.count) replicas of \(name) have no health check, so dead ones also "
          + "get connections; run `weft service update \(name) --check tcp`, or set `check` "
          + "in the file that declares the service")
    }
    add(
      !isServed ? .problem : upCount > 0 ? .ok : .note, "service",
      report.replicas.isEmpty
        ? "\(name) has no replica; `weft service ls` shows its selectors"
        : "\(upCount) of the \(report.replicas.count) replicas of \(name) are up")
    if !isServed, !report.replicas.isEmpty, name.contains("@") {
      add(.note, "service", "containers with weft.service in this network still reach the replicas")
    }
    for replica in report.replicas.filter({ $0.state != .up }).prefix(8) {
      let reason: String =
        switch replica.state {
        case .failing: replica.outage?.explanation ?? Self.failedCheck(of: report.service)
        case .unreachable: "is on a host that is disconnected or runs no weftd"
        default: "has not been checked yet"
        }
      add(
        isServed ? .note : .problem, "service", "the replica \(title(replica.address)) \(reason)"
      )
    }
  }

  private static func failedCheck(of service: BalancedService) -> String {
    guard !service.name.contains("@") else {
      return "is unhealthy or paused; see its health log with `docker inspect` or `podman inspect`"
    }
    let kind: String = service.check?.path == nil ? "a TCP connection" : "an HTTP request"
    let isServed: Bool = service.ports.contains { $0.target == service.checkedPort }
    return "fails its health check, \(kind) to port \(service.checkedPort ?? 0)"
      + (isServed ? "" : ", which is not a port of the service")
      + "; make the replica answer, or correct the check with `weft service update "
      + "\(service.name) --check`"
  }

  /// Records the network policy verdict.
  package mutating func record(_ answer: PolicyTestResult, from client: String, to server: String) {
    let ends = [(client, answer.verdict.egress), (server, answer.verdict.ingress)]
    for (name, end) in ends where !end.admits {
      if let rule = end.rule, LabelRuleName.isInvalidLabels(rule) {
        let advice: String = "recreate the container; `weft status` on its host names the mistake"
        add(.problem, "policy", "refused at \(name): \(rule); \(advice)")
        continue
      }
      add(
        .problem, "policy",
        "refused at \(name): \(end.rule ?? ""); add a rule that admits \(client) to \(server)"
          + (answer.to.port == 0 ? "" : " at port \(answer.to.port)"))
    }
    guard answer.verdict.admits else { return }
    let rules: String = ends.compactMap(\.1.rule).joined(separator: " and ")
    add(.ok, "policy", rules.isEmpty ? "no policy restricts them" : "admitted by \(rules)")
  }

  /// Adds a note if a report-only policy would deny the connection.
  package mutating func record(tried verdict: PolicyVerdict) {
    guard let end = [verdict.egress, verdict.ingress].first(where: { !$0.admits }) else { return }
    add(.note, "policy", "a report-only policy would refuse it: \(end.rule ?? "")")
  }

  /// Checks the mesh connection to the host of a remote endpoint. `needsDaemon` says that the
  /// host's kernel cannot admit the connection by itself.
  package mutating func record(
    host: String, reachedBy connections: [ConnectionReport], needsDaemon: Bool = false
  ) {
    if let direct = connections.first(where: { $0.state == .established }) {
      guard direct.silent != true else {
        return add(
          .problem, "host", "heartbeats from \(host) have just stopped; try again in 10 s")
      }
      if direct.path?.kind == .tcp, let advice: String = direct.path?.advice {
        return add(.note, "host", "frames pass to \(host) over TCP, which is slower; \(advice)")
      }
      return add(.ok, "host", "frames pass to \(host), by \(direct.overlay ?? "a direct path")")
    }
    if let via = connections.compactMap(\.via).first {
      return add(.ok, "host", "frames pass to \(host), through \(via.nickname)")
    }
    if connections.contains(where: { $0.state == .restarting }) {
      guard needsDaemon else { return add(.note, "host", "weftd on \(host) is restarting") }
      return add(
        .problem, "host",
        "no weftd runs on \(host), which new connections under a policy need; run `weft start` "
          + "there")
    }
    let pending: ConnectionReport? = connections.first { $0.state == .pending }
    if let pending, pending.silent != true {
      return add(
        .problem, "host",
        "\(host) answers on TCP only; open the mesh's UDP ports, usually 6783 and 6784, in every "
          + "firewall between the two hosts")
    }
    let problem: String? =
      pending == nil
      ? connections.map(\.problem).first { !$0.isEmpty } : "it stopped responding on TCP"
    add(
      .problem, "host",
      "there is no connection with \(host)\(problem.map { " (\($0))" } ?? ""); check that weftd is "
        + "running there (`weft start`) and that no firewall blocks the mesh's ports, usually "
        + "6783 and 6784")
  }

  /// Checks the host that registered a DNS name for `address` but has not announced its container.
  package mutating func record(
    registrant: PeerReference, of address: IPv4Address, connections: [ConnectionReport]
  ) {
    let host: String = registrant.title
    let own: [ConnectionReport] = connections.filter { $0.peer?.name == registrant.name }
    guard own.contains(where: { $0.state == .restarting }),
      !own.contains(where: { $0.state == .established })
    else { return record(host: host, reachedBy: own) }
    add(
      .problem, "host", "no weftd runs on \(host), the host of \(address); run `weft start` there")
  }

  /// Adds a note that neither endpoint is local.
  package mutating func recordOtherHosts() {
    add(
      .note, "host",
      "neither is on this host; run this on one of their hosts to check subnets and traffic",
      code: .otherHosts)
  }

  /// Records the outcome of the most recent flow to each server. `listening` are the servers that
  /// are known to listen now.
  package mutating func record(
    latest flows: [FlowReport], wasRecording: Bool, listening: Set<IPv4Address>,
    title: (FlowReport.Endpoint) -> String
  ) {
    if flows.isEmpty {
      add(
        .note, "traffic",
        (wasRecording
          ? "no matching connection was seen recently" : "connections are recorded from now on")
          + "; try to connect, then run this again", code: .noTraffic)
    }
    for flow in flows {
      let start: String =
        "the connection to \(title(flow.server)) at \(flow.time.dropFirst(11).prefix(8)) UTC"
      switch (flow.verdict, flow.state) {
      // Only a note: the current policy verdict is a separate finding.
      case (.refused, _): add(.note, "traffic", "\(start) was refused: \(flow.rule ?? "")")
      case _ where flow.refusedElsewhere == true && flow.state == .unanswered:
        add(.note, "traffic", "\(start) was refused: \(flow.rule ?? "")")
      case (.dropped, _):
        add(.problem, "traffic", "\(start) was dropped as \(flow.dropReason ?? "")")
      case (_, .rejected) where listening.contains(flow.server.address):
        add(
          .note, "traffic",
          "\(start) was reset, but a socket listens now; if that recurs, check its firewall",
          code: .listensNow)
      case (_, .rejected):
        add(
          .problem, "traffic", "\(start) was reset: nothing is listening on that port",
          code: .notListening)
      case (_, .unanswered):
        add(flow.transport == "tcp" ? .problem : .note, "traffic", "\(start) got no answer")
      default:
        add(
          hasProblem ? .note : .ok, "traffic", "\(start) was \(hasProblem ? "still " : "")answered")
      }
    }
  }
}

extension ConnectionReport {
  /// Whether the target is this host itself, which is common when all hosts share one peer list.
  package var isSelfConnection: Bool { isSelf ?? ReleasedMessages.isSelfConnection(problem) }

  /// The peer's address without the port, while the connection is established.
  package var underlayAddress: UnderlayAddress? {
    state == .established ? address.flatMap { UnderlaySocketAddress($0) }?.address : nil
  }

  /// Returns a note if the path is too narrow for the containers' longest packets.
  package func mtuFinding(overlayMTU: Int) -> HostCheckResult? {
    // Sleeve reports this value until its first probe is answered.
    let unmeasured: Int = 552
    guard let peer, let mtu: Int = path?.mtu ?? mtu, mtu > unmeasured, mtu < overlayMTU else {
      return nil
    }
    return HostCheckResult(
      .mtu, .note,
      "the path to \(peer.title) carries \(mtu) bytes, but containers send up to \(overlayMTU), so "
        + "long packets are fragmented or lost",
      advice: "raise the network's MTU, or set overlay.mtu = \(mtu) on all hosts")
  }
}
