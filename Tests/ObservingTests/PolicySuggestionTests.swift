// SPDX-License-Identifier: Apache-2.0

import Flows
import Inet
import Policy
import PolicyRules
import Routing
import Testing

/// Parses and compiles suggested policies, then checks their verdicts on flows.
struct PolicySuggestionTests {
  private static func party(
    _ number: UInt32, _ name: String? = nil, _ labels: [String: String] = [:],
    podIn namespace: String? = nil
  ) -> FlowReport.Endpoint {
    var party = FlowReport.Endpoint(address: IPv4Address(bits: 0x0A20_0000 + number))
    (party.kind, party.namespace) = (namespace == nil ? .container : .pod, namespace ?? "default")
    (party.name, party.names, party.labels) = (name, name.map { [$0] }, labels)
    (party.host, party.local) = ("a", true)
    return party
  }

  private static let all = [
    party(1, "web1", ["app": "web", "version": "1"]), party(2, "web2", ["app": "web"]),
    party(3, "no"), party(4), party(5, nil, ["tier": "007"]),
    party(6, "p-1", ["role": "true", "pod-template-hash": "1"], podIn: "shop"),
    party(7, "p-2", ["role": "true", "pod-template-hash": "2"], podIn: "shop"),
    party(8, "stranger"),
  ]

  private func flow(
    _ from: Int, _ to: Int, _ port: UInt16?, _ transport: String = "tcp"
  ) -> FlowReport {
    FlowReport(transport, from: Self.all[from], to: Self.all[to], port: port)
  }

  private func policies(_ flows: [FlowReport]) throws -> [NetworkPolicy] {
    var suggestion = PolicySuggestion(directions: [.ingress, .egress])
    for flow in flows { suggestion.add(flow) }
    return try PolicyFileParser.read(Array(suggestion.text.utf8), name: suggestion.text)
  }

  private func admits(_ flow: FlowReport, _ policies: [NetworkPolicy]) -> Bool {
    func workload(_ party: FlowReport.Endpoint) -> Workload {
      Workload(
        names: party.names ?? [], namespace: party.namespace ?? "", labels: party.labels ?? [:],
        addresses: [party.address])
    }
    let workloads = WorkloadIndex(
      Self.all.map(workload),
      namespaces: ["shop", "default"].reduce(into: [:]) {
        $0[$1] = ["kubernetes.io/metadata.name": $1]
      })
    var compiler = PolicyCompiler(policies: policies, workloadIndex: workloads)
    let number: UInt8 = ["tcp": 6, "udp": 17][flow.transport] ?? 1
    let ends = [
      (compiler.filter(of: workload(flow.client)).egress, flow.server.address),
      (compiler.filter(of: workload(flow.server)).ingress, flow.client.address),
    ]
    return ends.allSatisfy {
      PolicyVerdict.DirectionVerdict(
        by: $0, peer: $1, transport: number, port: flow.serverPort ?? 0
      ).admits
    }
  }

  @Test func flowsFromALimitedHostAreIgnored() {
    var (sent, received): (FlowReport, FlowReport) = (flow(7, 0, 80), flow(0, 7, 80))
    (sent.client.limited, received.server.limited) = (true, true)
    var (refused, midstream): (FlowReport, FlowReport) = (sent, received)
    (refused.verdict, midstream.midstream) = (.refused, true)
    refused.refusingLabels = [.init(owner: "web", key: "weft.allow", value: "none", entry: "a:80")]
    var suggestion = PolicySuggestion(directions: [.ingress, .egress])
    for one in [sent, refused, midstream] { suggestion.add(one) }
    #expect(suggestion.isEmpty && suggestion.labels.isEmpty && suggestion.limitedCount == 3)
    suggestion.add(received)
    #expect(!suggestion.isEmpty)
  }

  @Test func admitsWhatWasSeenAndItsReplicasAndNothingElse() throws {
    let seen = [flow(0, 2, 80), flow(2, 3, 53, "udp"), flow(3, 4, nil, "icmp"), flow(5, 0, 443)]
    let policies = try policies(seen)
    #expect(policies.count == 5)
    for one in seen + [flow(1, 2, 80), flow(6, 1, 443)] { #expect(admits(one, policies), "\(one)") }
    for one in [flow(0, 2, 81), flow(2, 3, 53), flow(2, 0, 80), flow(7, 2, 80), flow(0, 7, 80)] {
      #expect(!admits(one, policies), "\(one)")
    }
  }

  @Test func theResolverGetsNoRuleSoThatNamesStayRestricted() throws {
    let resolver = FlowReport.Endpoint(address: IPv4Address(bits: 0xA9FE_5735))
    var toHost = FlowReport("udp", from: Self.all[2], to: resolver, port: 53)
    (toHost.server.address, toHost.toResolver) = (IPv4Address(bits: 0x0A20_00FE), true)
    let policies = try policies([toHost, .init("udp", from: Self.all[2], to: resolver, port: 53)])
    #expect(policies.count == 1 && policies.restrictsExternalNames)
  }

  @Test func anAddressGetsNoRuleBesideTheRuleForItsName() {
    var server = FlowReport.Endpoint(address: IPv4Address(bits: 0xC633_6450))
    var suggestion = PolicySuggestion(directions: [.egress])
    suggestion.add(FlowReport("tcp", from: Self.all[2], to: server, port: 443))
    #expect(suggestion.text.contains("198.51.100.80/32"))
    server.name = "www.example.com"
    suggestion.add(FlowReport("tcp", from: Self.all[2], to: server, port: 443))
    #expect(suggestion.text.contains("[www.example.com]") && !suggestion.text.contains("ipBlock"))
  }

  @Test func everyNameAndLabelThatAContainerCanHaveIsSelected() throws {
    let signs = (0x21...0x7E).map { Character(Unicode.Scalar(UInt8($0))) }
      .filter { !$0.isLetter && !".\\".contains($0) }
    let names = signs.flatMap { ["s\($0)", "\($0)s", "\($0)"] }
    let labels = [["app": "web_"], ["app": "-"], ["app": ""], ["_a/": ".5"], ["-": "1e3"]]
    for server in names.map({ Self.party(9, $0) }) + labels.map({ Self.party(9, nil, $0) }) {
      var client = Self.all[0]
      client.local = false
      let flows = [80, 81].map { FlowReport("tcp", from: client, to: server, port: $0) }
      let policies = try policies([flows[0]])
      let verdicts = (flows + [flow(0, 7, 81)]).map { admits($0, policies) }
      #expect(verdicts == [true, false, true], "\(server)")
    }
  }

  @Test func whatDidNotComeAboutIsLeftOut() throws {
    var flows = [
      flow(0, 2, 80), flow(0, 2, 81), flow(0, 2, 82), flow(0, 2, 83), flow(0, 2, 84, "udp"),
    ]
    flows[0].verdict = .wouldRefuse
    (flows[1].verdict, flows[2].state) = (.refused, .rejected)
    (flows[3].state, flows[4].state) = (.unanswered, .unanswered)
    let policies = try policies(flows)
    #expect(flows.map { admits($0, policies) } == [true, false, false, false, true])
  }

  @Test func datagramsThatTheOtherHostRefusesAreLeftOut() throws {
    var flows = [flow(0, 2, 53, "udp"), flow(0, 2, 54, "udp")]
    (flows[0].state, flows[1].state, flows[1].refusedElsewhere) = (.unanswered, .unanswered, true)
    let policies = try policies(flows)
    #expect(flows.map { admits($0, policies) } == [true, false])
  }

  @Test func containerOfAHostThatDidNotRecordGetsNoPolicy() throws {
    var one = flow(0, 2, 80)
    one.server.local = false
    #expect(try policies([one]).map(\.name) == ["web"])
  }

  @Test func namesCannotAddLinesToAPolicy() throws {
    var one = flow(0, 2, 80)
    one.server = FlowReport.Endpoint(address: one.server.address)
    one.server.name = "x\n    - to: []"
    #expect(try policies([one]).map { $0.rules(.egress).count } == [1])
  }

  @Test func unansweredPingOrStraySegmentAdmitsNobody() throws {
    var flows = [flow(0, 2, nil, "icmp"), flow(0, 2, 22), flow(0, 2, 23)]
    (flows[0].state, flows[1].state, flows[2].state) = (.unanswered, .unanswered, .reset)
    (flows[1].midstream, flows[2].midstream) = (true, true)
    var suggestion = PolicySuggestion(directions: [.ingress, .egress])
    for flow in flows { suggestion.add(flow) }
    #expect(suggestion.isEmpty && suggestion.failedCount == 3)
  }

  @Test func podWithoutLabelsGetsAPolicyOfItsNamespace() throws {
    let seen = FlowReport("tcp", from: Self.all[0], to: Self.party(9, "p", podIn: "shop"), port: 80)
    #expect(try policies([seen]).map(\.namespace).sorted() == ["default", "shop"])
  }
}
