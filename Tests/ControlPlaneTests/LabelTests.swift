// SPDX-License-Identifier: Apache-2.0

import Config
import ControlPlaneTestSupport
import Forwarding
import HostNetwork
import Inet
import Membership
import Mesh
import Policy
import PolicyRules
import Presence
import Replication
import Routing
import ServiceAPI
import ServiceComponents
import TestSupport
import Testing

@testable import Components
@testable import ControlPlane

@Suite struct LabelTests {
  private let a: ClusterHost
  private let b: ClusterHost

  init() throws { (a, b) = (try ClusterHost(1), try ClusterHost(2)) }

  @Test func aNameMeansOnlyTheContainersOfTheSameNetwork() {
    a.start(2, "db", ["weft.allow": "web:5432"])
    b.start(3, "web")
    b.start(4, "web", length: 24)
    a.meet(b)
    #expect(a.admits(3, port: 5432) && !a.admits(3, port: 22) && !a.admits(4, port: 5432))
  }

  @Test func aLimitedHostsNameMeansItsBlockWhileTheGrantIsInForce() {
    let network = Grant.Network(
      name: "web", subnet: read("10.32.0.0/24"), block: read("10.32.0.224/28"), created: 1)
    let vps = LimitedHost(
      nickname: "vps", peer: PeerName(bits: 9), macPrefix: 0x0A_0000, isLocal: false,
      networks: [network])
    a.start(2, "db", ["weft.allow": "@vps:80, vps:81"], length: 24)
    a.pass(.grants([vps]))
    a.meet(b)
    #expect([223, 224, 239, 240].filter { a.admits($0, port: 80) } == [224, 239])
    #expect(!a.admits(224, port: 81))
    b.start(230, "older", length: 24)
    a.meet(b)
    #expect(!a.admits(224, port: 80), "a member's container in the block suspends the grant")
    #expect(a.parts.replicator.problems.contains { $0.message.contains("is closed to vps") })
  }

  @Test func aNameThatHasNeverMatchedIsReported() {
    func problems() -> [String] {
      for _ in 0..<5 { a.meet(b) }
      return a.parts.replicator.problems.map(\.message)
    }
    a.start(2, "db", ["weft.allow": "job, 192.0.2.1", "weft.egress": "example.com"])
    b.start(4, "job", length: 24)
    a.wait()
    #expect(a.parts.replicator.problems.isEmpty)
    #expect(problems().map { $0.hasPrefix("the label weft.allow of db names 'job'") } == [true])
    b.start(3, "job")
    #expect(problems().isEmpty)
    b.pass(.attachedContainer(PortIndex(3), nil))
    #expect(problems().isEmpty)
  }

  @Test func aNameMayBeInAnyNetworkOfItsContainer() throws {
    let labels = ["weft.allow": "front:80"]
    a.start(2, "api", labels, network: "10.41.0", length: 24)
    a.start(3, "api", labels, length: 24)
    a.start(4, "front", length: 24)
    a.start(5, "db", ["weft.allow": "front"], network: "10.41.0", length: 24)
    for _ in 0..<15 { a.meet(b) }
    let problems = a.parts.replicator.problems.map(\.message)
    #expect(problems.map { $0.hasPrefix("the label weft.allow of db names 'front'") } == [true])
    #expect(a.admits(4, port: 80), "a secondary interface obeys the filters of both interfaces")
  }

  @Test func egressAllowsTheExtraHostsThatItLists() throws {
    let hosts = ["a.example.com:192.0.2.1", "legacy:192.0.2.2", "other.test:192.0.2.3"]
    a.start(2, "web", ["weft.egress": "*.example.com:80, legacy:80"], hosts: hosts)
    for _ in 0..<15 { a.meet(b) }
    #expect(a.parts.replicator.problems.isEmpty)
    for host in [a, b] {
      func admits(_ server: String, _ port: String = "80") throws -> [Bool] {
        try host.parts.answers(to: PolicyTestRequest(from: "10.32.0.2", to: server, port: port))
          .map(\.verdict.admits)
      }
      for server in ["A.example.com", "192.0.2.1", "legacy"] {
        #expect(try admits(server) == [true])
      }
      #expect(try admits("legacy", "81") + admits("other.test") == [false, false])
    }
  }

  @Test func aConnectionNeedsBothTheLabelAndTheAppliedPolicy() throws {
    a.start(2, "db", ["weft.allow": "web:1-2"])
    a.start(3, "web")
    try a.write(
      .policy, "default/p",
      #"{"metadata":{"name":"p"},"spec":{"ingress":[{"ports":[{"port":2,"endPort":3}]}]}}"#)
    #expect([1, 2, 3].map { a.admits(3, port: $0) } == [false, true, false])
  }

  @Test func rulesAndAddressesSurviveARestart() throws {
    a.start(2, "web", ["weft.service": "80", "weft.allow": "none"])
    a.grant(100)
    a.wait()
    let next = try ClusterHost(1, disk: a.disk, finding: [2])
    #expect(!next.admits(3, port: 80) && next.services == a.services && a.services.count == 1)
  }

  @Test func aServiceKeepsItsAddressButNoHostPortWhileAReplicaIsStopped() {
    var replica = ContainerAddress(
      id: "1", name: "web", prefix: read("10.32.0.2/12"), recognition: .mark)
    replica.service = "web"
    a.start(2, "web", ["weft.service": "80", "weft.publish": "80"])
    a.grant(100)
    a.pass(
      .containerAddressesChanged([replica.prefix.address: replica]),
      .attachedContainer(PortIndex(2), nil))
    for _ in 0..<40 { a.meet(b) }
    #expect(b.services.map(\.prefix) == [read("10.32.0.100/12") as IPv4Prefix])
    #expect(b.services.flatMap(\.publish).isEmpty)
    a.pass(.containerAddressesChanged([replica.prefix.address: nil]))
    for _ in 0..<4 { a.meet(b) }
    #expect(b.services.isEmpty)
  }

  @Test func aServiceKeepsItsAddressUntilItsAbsentHostIsTakenOver() throws {
    a.start(2, "web", ["weft.service": "80"])
    a.grant(100)
    a.meet(b)
    let peer = try #require(b.parts.replicator.currentView.hostEntries.last?.peer)
    b.learn(.rangeOwners([peer]), .forgotten([peer]))
    b.pass(.minute)
    b.wait(700)
    b.pass(.minute)
    #expect(b.services.count == 1 && b.parts.replicator.currentView.containerEntries.count == 0)
    b.learn(.rangeOwners([]))
    #expect(b.services.isEmpty)
  }

  @Test func hostsAgreeOnOneAddressAndTheServiceEndsWithItsReplicas() {
    for (host, number) in [(a, UInt16(2)), (b, 3)] {
      host.start(number, "web", ["weft.service": "80"])
      host.grant(100 + number)
    }
    a.meet(b)
    #expect(a.services == b.services && a.serving == [2, 3])
    a.pass(.attachedContainer(PortIndex(2), nil))
    for _ in 0..<40 { a.meet(b) }
    #expect(a.services.map(\.prefix) == [read("10.32.0.102/12") as IPv4Prefix] && a.serving == [3])
    b.pass(.attachedContainer(PortIndex(3), nil))
    for _ in 0..<4 { a.meet(b) }
    #expect(a.services.isEmpty && !a.parts.replicator.isAwake && !b.parts.replicator.isAwake)
  }

  @Test func theNewestReplicaDefinesThePorts() {
    a.start(2, "web", ["weft.service": "81"])
    a.grant(100)
    a.meet(b)
    b.start(3, "web", ["weft.service": "80"])
    a.meet(b)
    #expect(a.services.first?.ports.first?.port == 80 && a.services == b.services)
    b.pass(.attachedContainer(PortIndex(3), nil))
    a.meet(b)
    #expect(a.services.first?.ports.first?.port == 81 && a.services == b.services)
  }

  @Test(arguments: [true, false])
  func aPortIsPublishedWhileAnyReplicaAsksForIt(onOneHost: Bool) {
    a.start(2, "web", ["weft.service": "80", "weft.publish": "443:80@\(b.name)"])
    a.grant(100)
    a.meet(b)
    let mistaken = onOneHost ? a : b
    mistaken.start(3, "web", ["weft.service": "80", "weft.publish": "443:80@typo"])
    a.meet(b)
    #expect(a.hostFrontends.isEmpty && b.hostFrontends.count == 1)
    #expect(
      mistaken.parts.replicator.problems.first?.message.contains("not published at typo") == true)
    a.pass(.attachedContainer(PortIndex(2), nil))
    a.meet(b)
    #expect(b.hostFrontends.isEmpty)
  }

  @Test func aPrivatePortIsAnnouncedOutsideOfTheLabelThatReleasedHostsParse() {
    a.start(2, "web", ["weft.service": "80", "weft.publish": "wg0:443:80, eth0:443:80, 81:80"])
    a.grant(100)
    a.meet(b)
    #expect(b.hostFrontends.map(\.scope) == [nil, .interface("wg0"), .interface("eth0")])
    let announced = b.parts.replicator.currentView.labelServices.values.first?.labels
    #expect(announced?["weft.publish"] == "81:80/tcp")
  }

  @Test(arguments: ["wg0", "eth0.7", "10.8.0.1", "[::1]", "[fd00::]"])
  func aPrivatePortIsRecordedOutsideOfTheListThatReleasedHostsOpen(scope: String) {
    var service = BalancedService(name: "web")
    service.ports = ["53/udp"].compactMap(PortMapping.init(rawValue:))
    service.publish = ["54:53/udp", "\(scope):55:53/udp"].compactMap(PortMapping.init(rawValue:))
    #expect(service.forRecord.publish.map(\.port) == [54] && service.publish.count == 2)
    #expect(service.forRecord.fromRecord == service)
  }

  @Test func anAddressInASmallerSubnetPublishesNothing() {
    a.pass(.overlayAddresses([read("10.32.9.1/24")]))
    a.start(2, "web", ["weft.service": "80", "weft.publish": "443:80"])
    a.grant(100)
    #expect(a.hostFrontends.map(\.targets.count) == [0])
    a.pass(.overlayAddresses([read("10.32.9.1/24"), read("10.32.0.9/12")]))
    #expect(a.hostFrontends.map(\.targets.count) == [1])
  }

  @Test func aHostCanDeclineToPublishForOthers() {
    a.start(2, "web", ["weft.service": "80", "weft.publish": "443:80@\(b.name)"])
    a.grant(100)
    a.meet(b)
    #expect(a.hostFrontends.isEmpty && b.hostFrontends.count == 1)
    var options = ControlPlaneOptions.plain
    options.config.firewall.publishesForPeers = false
    b.pass(.configured(options))
    a.meet(b)
    #expect(b.hostFrontends.isEmpty)
    #expect(a.parts.replicator.problems.first?.message.contains("publish_for_peers") == true)
  }
}

extension ClusterHost {
  fileprivate var services: [BalancedService] { parts.balancer.reports.map(\.service) }

  fileprivate func start(
    _ number: UInt16, _ name: String, _ labels: [String: String] = [:],
    network: String = "10.32.0", length: Int = 12, hosts: [String] = []
  ) {
    let attachedContainer = AttachedContainer(
      mac: MACAddress(bits: UInt64(number)), addresses: [read("\(network).\(number)/\(length)")],
      isIsolated: nil)
    let all = labels.merging([ContainerDeclaration.composeServiceLabel: name]) { $1 }
    var declaration = ContainerDeclaration(name: "c", labels: all, image: [:])
    declaration?.extraHosts = ExtraHosts(hosts)
    pass(.attachedContainer(PortIndex(number), attachedContainer))
    send(.replicator(.declared([PortIndex(number)], declaration)))
    pass(.identitySet(PortIndex(number), .plain))
  }

  fileprivate func grant(_ number: UInt16) {
    send(.replicator(.serviceAllocated("web@10.32.0.0/12", .success(read("10.32.0.\(number)/12")))))
  }

  /// Whether container 2 admits a client.
  fileprivate func admits(_ client: Int, port: UInt16) -> Bool {
    PolicyVerdict.DirectionVerdict(
      by: filters.last?[PortIndex(2)]?.ingress ?? [], peer: read("10.32.0.\(client)"), transport: 6,
      port: port
    ).admits
  }
}
