// SPDX-License-Identifier: Apache-2.0

import ControlPlaneTestSupport
import DNS
import Forwarding
import Inet
import KubernetesAPI
import Policy
import Replication
import Routing
import TestSupport
import Testing

@testable import Components
@testable import ControlPlane
@testable import PolicyComponents

@Suite struct DomainEgressTests {
  private final class Filters: ContainerNetworkFacts {
    let secondaryAddresses: [UnderlayAddress] = []
    var allowed: Set<UnderlayAddress> = []

    func namespace(of port: PortIndex) -> Int32? { nil }
    func servers(of port: PortIndex) -> [UnderlayAddress: Bool] { [:] }

    func apply(_ body: (inout EventOutbox) -> Void) {
      var outbox = EventOutbox()
      body(&outbox)
      while let message = outbox.next() {
        switch message {
        case .event(.resolvedAddressesReplaced(_, let new)): allowed = Set(new.values.joined())
        case .event(.resolvedAddressesAdded(_, let new)): allowed.formUnion(new.values.joined())
        default: break
        }
      }
    }
  }

  private let host: ClusterHost
  private let filters = Filters()
  private let client: IPv4Address = read("10.32.0.2")
  private var egress: DomainEgressController { host.parts.egress }

  init() throws {
    host = try ClusterHost(1)
    host.arrive(2, labels: [:])
    try applyPolicy(port: 443)
  }

  private func applyPolicy(port: Int) throws {
    let rule = #"{"to":[{"domainNames":["api.example.com"]}],"ports":[{"port":\#(port)}]}"#
    try host.write(
      .policy, "default/web", #"{"metadata":{"name":"web"},"spec":{"egress":[\#(rule)]}}"#)
    settle()
  }

  private func settle() {
    host.wait()
    var outbox = EventOutbox()
    egress.handle(.filters(host.filters.last ?? [:]), at: host.clock.now, &outbox)
    filters.apply { egress.reconcile(filters, &$0) }
  }

  private func response(_ addresses: [UInt8]..., timeToLive: UInt32 = 1) throws -> ResolvedName {
    let name = try #require(DomainName("api.example.com"))
    let answers = addresses.map { DNSRecord(name, .a, timeToLive: timeToLive, data: $0) }
    let message = DNSMessage(identifier: 1, questions: [DNSQuestion(name, .a)], answers: answers)
    return try #require(ResolvedName(message))
  }

  private func allow(_ resolved: ResolvedName) {
    filters.apply { egress.allow(resolved, for: client, filters, &$0) }
    egress.confirm(resolved, for: client)
  }

  @Test func onlyAConfirmedResponseOfTheSameClientSkipsTheController() throws {
    let known = try response([198, 18, 0, 1])
    filters.apply { egress.allow(known, for: client, filters, &$0) }
    #expect(egress.index.use(known, for: client) == .unknown)
    egress.confirm(known, for: client)
    settle()
    #expect(egress.index.use(known, for: client) == .allowed)
    #expect(egress.index.use(known, for: read("10.32.0.3")) == .unknown)
    let wider = try response([198, 18, 0, 1], [198, 18, 0, 2])
    #expect(egress.index.use(wider, for: client) == .unknown)
  }

  @Test func aLaterExpiryIsRenewedOnce() throws {
    allow(try response([198, 18, 0, 1]))
    let longer = try response([198, 18, 0, 1], timeToLive: 9000)
    #expect(egress.index.use(longer, for: client) == .needsRenewal)
    #expect(egress.index.use(longer, for: client) == .allowed)
  }

  @Test func newRulesAndADetachInvalidateTheIndex() throws {
    let known = try response([198, 18, 0, 1])
    allow(known)
    try applyPolicy(port: 80)
    #expect(egress.index.use(known, for: client) == .unknown)
    allow(known)
    host.pass(.attachedContainer(PortIndex(2), nil))
    settle()
    #expect(egress.index.use(known, for: client) == .unknown)
  }

  @Test func evictionWaitsForTheQueueAndInvalidatesTheIndex() throws {
    let all = try (0..<ResolvedNameCache.capacity).map {
      try response([198, 18, UInt8($0 / 256), UInt8($0 % 256)])
    }
    let extra = try response([198, 19, 0, 1])
    allow(all[0])
    #expect(egress.canAllowInPlace(extra, for: client))
    for one in all { allow(one) }
    #expect(!egress.canAllowInPlace(extra, for: client))
    allow(extra)
    let evicted = try #require(all.first { filters.allowed.isDisjoint(with: $0.addresses) })
    #expect(egress.index.use(evicted, for: client) == .unknown)
  }

  @Test func aRefusedQueryIsReportedOnce() throws {
    let name = try #require(DomainName("Other.example.com"))
    egress.record(query: name, from: client, isRefused: true)
    #expect(egress.takeQueries().map(\.query) == ["other.example.com"])
    #expect(egress.takeQueries().isEmpty)
  }

  @Test func metadataAddressesAreNeverAllowed() throws {
    allow(try response([168, 63, 129, 16], [100, 100, 100, 200], [198, 18, 0, 1]))
    #expect(filters.allowed == [read("198.18.0.1")])
  }

  @Test func namesAllowAPodNothingAndReportsSayWhy() throws {
    var state = KubernetesState()
    state.pods = [Workload(names: ["web"], addresses: [client])]
    host.send(.replicator(.kubernetes(state)))
    settle()
    allow(try response([198, 18, 0, 1]))
    #expect(filters.allowed.isEmpty)
    let verdicts = try ["198.18.0.1", "api.example.com"].flatMap {
      try host.parts.answers(to: PolicyTestRequest(from: "10.32.0.2", to: $0, port: "443"))
    }.map(\.verdict.egress)
    #expect(verdicts.map(\.admits) == [false, false])
    #expect(verdicts.last?.rule?.hasSuffix("nothing for pods; use an ipBlock") == true)
    #expect(egress.problems.first?.message.hasPrefix("the names in default/web egress") == true)
  }
}
