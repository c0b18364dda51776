// SPDX-License-Identifier: Apache-2.0

import ControlPlane
import Flows
import Inet
import MeshAPI
import Policy
import Watching

/// Metadata shared by all flows with the same endpoints and server port.
final class FlowMetadata: Sendable {
  /// A template with the endpoints, service and policy verdict.
  let report: FlowReport
  /// Whether `report.rule` is an enforced rule that denies the flow.
  let isDenied: Bool

  init(_ report: FlowReport, isDenied: Bool = false) {
    (self.report, self.isDenied) = (report, isDenied)
  }

  /// The rule to show for a flow that a grant has refused. Names only the limited host if the
  /// IP addresses do not explain the refusal, as with a forged MAC address.
  var grantRefusal: String {
    if isDenied, let rule = report.rule, rule.hasPrefix(GrantVerdict.rulePrefix) { return rule }
    let host: String? = [report.client, report.server].first { $0.limited == true }?.host
    return GrantVerdict.rulePrefix + (host ?? "a limited host")
  }

  var knownEndCount: Int {
    [report.client, report.server].count { $0.kind != .other || $0.name != nil }
  }

  func hasEnds(of other: FlowMetadata) -> Bool {
    report.client.name == other.report.client.name && report.server.name == other.report.server.name
  }
}

/// Annotates flows with endpoint identities and policy verdicts from one `FlowDisplayNames`
/// snapshot.
struct FlowEnricher {
  private struct Key: Hashable {
    let client: IPv4Address
    let server: SocketAddress
    let transport: UInt8
    let service: SocketAddress?
    /// The client, server and service addresses of an IPv6 flow.
    let ipv6: [IPv6Address?]?
    let query: String?
    /// The limited host that the client's frames came from.
    let sender: String?
  }

  /// The maximum number of entries in each cache.
  private static let keptCountMax: Int = 8192

  let flowLabels: FlowDisplayNames
  private var metadataCache: [Key: FlowMetadata] = [:]
  private var owners: [IPv4Address: FlowReport.Endpoint] = [:]
  /// Evaluates the enforced policies. Built lazily, because that is slow in a large cluster.
  private var inForce: FlowPolicyEvaluator?
  /// Evaluates the policies as if the report-only ones were enforced; nil until first needed.
  private var reportOnly: FlowPolicyEvaluator?

  init(_ flowLabels: FlowDisplayNames) { self.flowLabels = flowLabels }

  /// `query` is the name, if the flow stands for a refused DNS query.
  mutating func kind(of flow: Flow, query: String? = nil) -> FlowMetadata {
    let hasPorts: Bool = flow.hasPorts
    let server = SocketAddress(
      address(of: flow.server), port: hasPorts ? flow.server.address.port : 0)
    let key = Key(
      client: address(of: flow.client), server: server, transport: flow.transport,
      service: flow.service,
      ipv6: flow.server.ipv6.map { [flow.client.ipv6, $0, flow.ipv6Service] }, query: query,
      sender: flow.client.location.flatMap(flowLabels.limitedHost))
    if let known = metadataCache[key] { return known }
    var report = FlowReport(
      FlowReport.transport(flow.transport), from: party(at: flow.client),
      to: party(at: flow.server), port: hasPorts ? server.port : nil)
    // A flow that is denied or has no replica is not translated, so its server is the service
    // address.
    var asked: SocketAddress = flow.service ?? server
    let ipv6: IPv6Address? = flow.ipv6Service ?? flow.server.ipv6
    if let ipv6 { asked.address = flowLabels.embedded(in: ipv6) }
    let name: String? = ipv6.map(flowLabels.service) ?? flowLabels.service(at: asked.address)
    if flow.service != nil || name != nil && flowLabels.importName(at: asked.address) == nil {
      report.service = FlowReport.Service(name: name, at: asked)
      report.service?.ipv6 = ipv6
    }
    if report.server.kind == .other {
      let address = flow.server.ipv6.map { UnderlayAddress($0) } ?? UnderlayAddress(server.address)
      report.server.name = flowLabels.domain(of: address, for: key.client) ?? report.server.name
    }
    if let query { (report.transport, report.server.name) = (FlowReport.queryTransport, query) }
    if key.transport == 6 || key.transport == 17, key.ipv6 == nil,
      flowLabels.isResolver(server, of: key.client)
    {
      report.toResolver = true
    }
    let isDenied: Bool = evaluate(&report, key)
    if metadataCache.count >= Self.keptCountMax { metadataCache = [:] }
    let kind = FlowMetadata(report, isDenied: isDenied)
    metadataCache[key] = kind
    return kind
  }

  /// Returns nil unless a report-only policy would refuse the query, which the resolver has passed.
  mutating func kind(ofForwardedQuery name: String, _ flow: Flow) -> FlowMetadata? {
    if reportOnly == nil { reportOnly = FlowPolicyEvaluator(flowLabels, hasReportOnly: true) }
    let client: IPv4Address = address(of: flow.client)
    guard let rule = reportOnly?.rule(refusingQuery: name, from: client) else { return nil }
    var report = FlowReport(
      FlowReport.queryTransport, from: party(at: flow.client), to: party(at: flow.server), port: nil
    )
    report.server.name = name
    report.verdict = .wouldRefuse
    report.rule = rule
    return FlowMetadata(report)
  }

  private func address(of end: Flow.Endpoint) -> IPv4Address {
    end.ipv6.map(flowLabels.embedded) ?? end.address.address
  }

  /// Returns whether an enforced rule denies the flow.
  private mutating func evaluate(_ report: inout FlowReport, _ key: Key) -> Bool {
    let ipv6: (IPv6Address?, IPv6Address?) = (report.client.ipv6, report.server.ipv6)
    if inForce == nil { inForce = FlowPolicyEvaluator(flowLabels, hasReportOnly: false) }
    let found = inForce?.verdict(
      from: key.client, to: key.server, transport: key.transport, ipv6: ipv6)
    let ends: [PolicyVerdict.DirectionVerdict] = found.map { [$0.egress, $0.ingress] } ?? []
    // A flow forwarded here may be denied on the remote host.
    let refusal: PolicyVerdict.DirectionVerdict? = ends.first { !$0.admits }
    let rules: [String] = ends.compactMap(\.rule)
    report.rule = refusal?.rule ?? (rules.isEmpty ? nil : rules.joined(separator: "; "))
    if let found, !found.admits, !(found.egress.admits ? report.server : report.client).local {
      report.refusedElsewhere = true
    }
    if let found, !found.admits {
      let labels: [FlowReport.RefusingLabel] = flowLabels.refusingLabels(of: report, found)
      report.refusingLabels = labels.isEmpty ? nil : labels
      return true
    }
    guard flowLabels.hasReportOnlyPolicies else { return false }
    if reportOnly == nil { reportOnly = FlowPolicyEvaluator(flowLabels, hasReportOnly: true) }
    let tried = reportOnly?.verdict(
      from: key.client, to: key.server, transport: key.transport, ipv6: ipv6)
    guard let tried, !tried.admits else { return false }
    report.verdict = .wouldRefuse
    report.rule = (tried.egress.admits ? tried.ingress : tried.egress).rule
    return false
  }

  private mutating func party(at end: Flow.Endpoint) -> FlowReport.Endpoint {
    let address: IPv4Address = address(of: end)
    if owners.count >= Self.keptCountMax { owners = [:] }
    var party: FlowReport.Endpoint = owners[address] ?? flowLabels.party(at: address)
    owners[address] = party
    if let host: String = end.location.flatMap(flowLabels.limitedHost), party.host != host {
      // A visitor's address, or a forged one.
      party = FlowReport.Endpoint(address: address)
      (party.host, party.limited) = (host, true)
    }
    party.ipv6 = end.ipv6
    if party.host == nil, let location = end.location { party.host = flowLabels.host(at: location) }
    return party
  }
}

extension FlowDisplayNames {
  /// Identifies the container, pod or host that owns an address.
  func party(at address: IPv4Address) -> FlowReport.Endpoint {
    var party = FlowReport.Endpoint(address: address)
    guard let owner = owner(of: address) else {
      party.name = importName(at: address)
      return party
    }
    party.host = owner.isLocal ? hostName : owner.peer.map { nicknames[$0] ?? "\($0)" }
    if let host = owner.limitedHost { (party.host, party.limited) = (host.nickname, true) }
    party.local = owner.isLocal
    party.name = owner.isHost ? party.host : owner.name
    party.kind = owner.isHost ? .host : .container
    guard let workload = owner.workload else { return party }
    if owner.name == workload.fullName { party.kind = .pod }
    party.namespace = workload.namespace
    party.labels = workload.labels.isEmpty ? nil : workload.labels
    // Omit the fully qualified duplicate of each name.
    let short: Set<String> = Set(
      workload.names.filter { name in !workload.names.contains { name.hasPrefix($0 + ".") } })
    party.names = short.isEmpty ? nil : short.sorted()
    return party
  }
}

extension Flow {
  /// Whether the protocol is TCP, UDP or SCTP.
  var hasPorts: Bool { transport == 6 || transport == 17 || transport == 132 }
}
