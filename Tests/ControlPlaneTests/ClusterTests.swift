// SPDX-License-Identifier: Apache-2.0

import APICore
import Forwarding
import HostNetwork
import Inet
import KubernetesAPI
import Mesh
import Policy
import Presence
import Routing
import ServiceAPI
import ServiceComponents
import Store
import TestSupport
import Testing

@testable import Components
@testable import ControlPlane
@testable import PolicyComponents
@testable import Replication

/// Tests replication of policies, labels and services. Record bodies use the version 1 format.
@Suite struct ClusterTests {
  private let policy: String = """
    {"metadata":{"name":"db"},"spec":{"podSelector":{"matchLabels":{"app":"db"}},\
    "ingress":[{"from":[{"podSelector":{"matchLabels":{"app":"web"}}}]}]}}
    """
  private let admission: String = "default/db ingress[0]"

  private func service(_ more: String = "") -> String {
    #"{"name":"web","address":"10.32.8.1/12","ports":["80:81"],"replicas":["app=web"]\#(more)}"#
  }

  /// Returns two synchronised hosts, one with containers 2 and 3 and the other with container 4.
  private func pair(_ more: String = "") throws -> (ClusterHost, ClusterHost) {
    let (a, b) = (try ClusterHost(1), try ClusterHost(2))
    a.arrive(2, labels: ["app": "db"])
    a.arrive(3, labels: ["app": "web"])
    b.arrive(4, labels: ["app": "web"])
    try b.write(.policy, "default/db", policy)
    try b.write(.service, "web", service(more))
    b.meet(a)
    return (a, b)
  }

  @Test func withoutPolicyOrServiceNothingIsSaidOrStored() throws {
    let host = try ClusterHost(1, finding: [2])
    host.arrive(3, labels: [:])
    host.meet(try ClusterHost(2))
    host.wait(100)
    #expect(host.said.isEmpty && host.filters.isEmpty && host.frontends.isEmpty)
    #expect(host.disk.records.isEmpty && host.parts.replicator.deadline == nil)
  }

  @Test func firstFiltersAndFrontendsOfARestartAreTheLastOnesBeforeIt() throws {
    let (a, b) = try pair()
    #expect(a.rules(2).contains(admission) && a.replicas == [3, 4])
    let again = try ClusterHost(1, disk: a.disk, finding: [2, 3])
    #expect(again.filters == a.filters.suffix(1))
    #expect(again.frontends.count == 1 && again.replicas == [3, 4] && again.serving == [3])
    again.paths = [b.name: .upgrading]
    #expect(again.frontends.last == a.frontends.last)
    again.paths = [:]
    again.wait(11)
    #expect(again.replicas == [3] && again.filters.count == 1)
  }

  @Test func newcomerIsClosedUntilItIsKnownAlsoAfterACrash() throws {
    let (a, _) = try pair()
    a.arrive(5)
    #expect(a.rules(5) == ["own host", "labels not yet known"])
    #expect(try ClusterHost(1, disk: a.disk, finding: [5]).rules(5) == a.rules(5))
    a.wait(11)
    #expect(a.parts.policies.problems(at: a.clock.now).count == 1)
    a.arrive(5, labels: [:])
    #expect(a.rules(5).isEmpty)
  }

  @Test func hostThatLeavesLosesItsReplicasAtOnceAndItsRightsLater() throws {
    let (a, b) = try pair()
    a.pass(.attachedContainer(PortIndex(3), nil))
    a.wait(11)
    a.paths = [:]
    a.learn(.forgotten([b.name]))
    a.pass(.minute)
    #expect(a.replicas == [4], "it may be restarting, and there is no other")
    a.arrive(3, labels: ["app": "web"])
    #expect(a.replicas == [3])
    a.pass(.attachedContainer(PortIndex(3), nil))
    #expect(a.rules(2).contains(admission))
    a.wait(600)
    a.pass(.minute)
    #expect(a.replicas == [] && !a.rules(2).contains(admission))
  }

  @Test func hostsAgreeAndWhatWasRemovedStaysSo() throws {
    let (a, b) = try pair()
    let sleeper = try ClusterHost(3, disk: b.disk)
    try a.write(.policy, "default/db", "")
    try a.write(.service, "web", service(#","balance":"random""#))
    try b.write(.service, "web", service(#","balance":"maglev""#))
    a.meet(b)
    sleeper.meet(a)
    for host in [a, b, sleeper] {
      #expect(host.parts.policies.reports.isEmpty)
      #expect(host.frontends.last?.first?.choice == .connectionHash)
    }
    #expect(a.filters.last == [:])
  }

  @Test func hostWithANewStoreTakesBackWhatItSaidBefore() throws {
    let (a, _) = try pair()
    a.meet(try ClusterHost(2))
    #expect(a.replicas == [3])
  }

  @Test func replicaIsCheckedByItsHostAndLeftOutAfterFailuresInARow() throws {
    let (a, b) = try pair(#","check":"tcp""#)
    #expect(a.probes == ["web 10.32.0.3"] && b.probes == ["web 10.32.0.4"])
    a.finishFirstCheck(hasPassed: true)
    #expect(a.replicas == [3])
    for (hasPassed, count) in [(true, 2), (false, 2), (true, 2), (false, 2), (false, 1)] {
      b.finishFirstCheck(hasPassed: hasPassed)
      b.meet(a)
      #expect(a.replicas?.count == count)
    }
    let again = try ClusterHost(2, disk: b.disk, finding: [4])
    again.paths = [a.name: .routed]
    #expect(again.parts.balancer.reports[0].replicas.map(\.state) == [.up, .failing])
    #expect(again.parts.report?.replicas == ["web": ["up": 1, "failing": 1]])
  }

  @Test func podThatIsHeldGetsItsRulesBackFromKubernetes() throws {
    let host = try ClusterHost(1, finding: [2])
    host.send(
      .event(.identitySet(PortIndex(2), ContainerIdentity())),
      .replicator(.held([PortIndex(2): [.ingress]])))
    #expect(host.rules(2) == ["own host", "rules not known"])
    var state = KubernetesState()
    state.pods = [Workload(names: ["db"], labels: ["app": "db"], addresses: [read("10.32.0.2")])]
    state.policies = try PolicyFileParser.read(policy.utf8, name: "test")
    host.send(.replicator(.kubernetes(state)))
    #expect(host.rules(2).last == "ingress isolated by default/db")
    #expect(host.parts.replicator.containerIdentity(at: PortIndex(2)).pod == "default/db")
  }

  @Test func podIsKnownByItsNameAndNotByAnAddressThatAnotherOneHad() throws {
    let host = try ClusterHost(1)
    var state = KubernetesState()
    state.policies = try PolicyFileParser.read(policy.utf8, name: "test")
    state.pods = [Workload(names: ["old"], addresses: [read("10.32.0.2")])]
    host.send(.replicator(.kubernetes(state)))
    host.arrive(2, labels: [:], pod: "default/new")
    host.arrive(3, labels: [:], pod: "other/new")
    #expect(host.rules(2).last == "labels not yet known" && host.rules(3).isEmpty)
    state.pods.append(Workload(names: ["new"], labels: ["app": "db"]))
    let endpoints = ["10.32.0.2:81", "192.0.2.1:81"].map { KubernetesService.Endpoint(read($0)) }
    let port = KubernetesService.Port(transport: .tcp, port: 80, nodePort: 99, endpoints: endpoints)
    state.services = [KubernetesService(name: "a/b", clusterIP: read("10.96.0.1"), ports: [port])]
    host.send(.replicator(.kubernetes(state)))
    #expect(host.rules(2).last == "ingress isolated by default/db")
    #expect(host.frontends.last?[0].replicas.map(\.mac.bits) == [2, 0xFF])
    #expect(host.hostFrontends.isEmpty)
    state.replacesProxy = true
    host.send(.replicator(.kubernetes(state)))
    #expect(host.hostFrontends.map(\.key.port) == [80, 99])
  }

  @Test func podIsNoContainerOfTheDefaultNamespaceToAHostOutside() throws {
    let (outside, node) = (try ClusterHost(1), try ClusterHost(2))
    let own = #"{"metadata":{"name":"own"},"spec":{"ingress":[{"from":[{"podSelector":{}}]}]}}"#
    try outside.write(.policy, "default/own", own)
    outside.arrive(2, labels: [:], pod: "podman/podman")
    node.send(.replicator(.kubernetes(KubernetesState())))
    node.arrive(3, labels: [:])
    node.arrive(4, labels: [:], pod: "other/job")
    node.meet(outside)
    let peers = outside.filters.last?[PortIndex(2)]?.ingress.groups[1].rules[0].peers
    #expect(peers?.map(\.description) == ["10.32.0.2...10.32.0.3"])
  }

  @Test func hostWithoutNamesSaysThatAPolicyNeedsThem() throws {
    var (view, outbox) = (ClusterView(), EventOutbox())
    let policies = PolicyController(.plain)
    let now = FakeClock().now
    for (selector, count) in [("", 0), ("matchNames: [db]", 1)] {
      view.policies = try PolicyFileParser.read(
        "{metadata: {name: p}, spec: {podSelector: {\(selector)}}}".utf8, name: "test")
      policies.apply(view, at: now, &outbox)
      #expect(policies.problems(at: now).count == count)
    }
  }

  @Test func badGossipIsRefusedOrBounded() throws {
    let (host, peer) = (try ClusterHost(1), PeerName(bits: 2))
    for text in ["x", "\n", "policy a -1 \(peer) \n", "host a 1 \(peer) {}\n", "policy a 1 b \n"] {
      host.handle(Array(text.utf8))
    }
    host.handle(Array("later a 1 \(peer) {}\nservice web \(Int.max) \(peer) {}\n".utf8))
    #expect(host.refusalCount == 5 && host.parts.replicator.problems.count == 1)
    try host.write(.service, "web", "")
    let long = String(repeating: "x", count: ReplicatedRecords.ruleSizeMax)
    #expect(throws: ControlPlaneError.self) { try host.write(.policy, "a/b", long) }
    #expect(host.disk.records.count == 1)
  }

  @Test func wordsThatMeanNothingAreNotRead() {
    for text in ["", ":", "0", "80:", "1:2:3", "65536", "80/sctp", "/udp", "80\u{A0}"] {
      #expect(PortMapping(rawValue: text) == nil)
    }
    for text in ["", "@", "a@", "a@-1", "a@65536", "=a", "a=b c", "10.32.0", "127.0.0.1", ","] {
      #expect(ReplicaSelector(rawValue: text) == nil)
    }
    for text in ["", "/", "tcp/a", "tcp:0", "http:", "https", "http/a\r\nb", "http://a/b"] {
      #expect(HealthCheck(rawValue: text) == nil)
    }
    #expect(Labels.usable(["app": "web", "auth": "me:$apr1$x"]) == ["app": "web"])
  }
}
