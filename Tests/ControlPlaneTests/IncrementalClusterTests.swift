// SPDX-License-Identifier: Apache-2.0

import Claims
import Forwarding
import HostNetwork
import Inet
import Mesh
import Replication
import Routing
import TestSupport
import Testing

@testable import Components
@testable import ControlPlane
@testable import ServiceComponents

/// A change costs what it changes, and has the same result as a fresh start.
@Suite struct IncrementalClusterTests {
  private func service(_ number: Int, at address: Int, app: Int, _ more: String = "") -> String {
    """
    {"name":"s\(number)","address":"10.32.8.\(address)/12","ports":["80"],\
    "replicas":["app=a\(app)"]\(more)}
    """
  }

  private func policy(_ number: Int, from app: Int) -> String {
    """
    {"metadata":{"name":"p\(number)"},"spec":{"podSelector":{"matchLabels":{"app":"a\(number)"}},\
    "ingress":[{"from":[{"podSelector":{"matchLabels":{"app":"a\(app)"}}}]}]}}
    """
  }

  @Test func onlyAffectedServicesArePlanned() throws {
    let host = try ClusterHost(1)
    for number in 1...100 {
      try host.write(.service, "s\(number)", service(number, at: number, app: number % 50))
    }
    #expect(host.parts.balancer.stepCount == 100)
    host.arrive(2, labels: ["app": "a1"])
    host.arrive(3, labels: ["app": "a2"])
    host.arrive(4, labels: ["app": "other"])
    try host.write(.policy, "default/p1", policy(1, from: 2))
    #expect(host.parts.balancer.stepCount == 104)
  }

  @Test func aPublishedServiceRequiresTheAddressThatTheHostAlreadyHas() throws {
    let host = try ClusterHost(1)
    try host.write(.service, "s1", service(1, at: 1, app: 1))
    #expect(host.parts.balancer.hostAddressClaims.isEmpty)
    try host.write(.service, "s2", service(2, at: 2, app: 1, #","publish":["88:80"]"#))
    #expect(host.parts.balancer.hostAddressClaims == [.take(in: read("10.32.0.0/12"))])
  }

  @Test func containersUnderOnePolicyShareAFilterAndKeepTheirEntries() throws {
    let host = try ClusterHost(1)
    try host.write(.policy, "default/p1", policy(1, from: 1))
    for number in UInt16(2)..<30 { host.arrive(number, labels: ["app": "a1"]) }
    let before = host.parts.replicator.currentView.containerEntries
    host.arrive(30, labels: ["app": "a1"])
    #expect(host.parts.replicator.currentView.containerEntries.changes(since: before).count == 1)
    let groups = try #require(host.filters.last).values.flatMap(\.ingress.groups)
    #expect(groups.count == 29 * 3 && Set(groups.map(ObjectIdentifier.init)).count == 3)
  }

  /// Services collide in addresses and published ports.
  @Test(arguments: testSeeds(2)) func changesHaveTheResultOfAFreshStart(seed: UInt64) throws {
    var random = SeededGenerator(seed: seed)
    let (host, other) = (try ClusterHost(1), try ClusterHost(2))
    try host.write(.policy, "default/p9", policy(9, from: 0))
    var ports: Set<UInt16> = []
    for step in 0..<100 {
      let (number, app) = (random.number(below: 6), random.number(below: 3))
      let (port, isRemoval) = (UInt16(2 + number), random.number(below: 4) == 0)
      switch random.number(below: 4) {
      case 0:
        let more = ["", #","publish":["88:80"]"#, #","check":"tcp""#][random.number(below: 3)]
        let body = service(number, at: 1 + random.number(below: 12), app: app, more)
        try host.write(.service, "s\(number)", isRemoval ? "" : body)
      case 1:
        try host.write(.policy, "default/p\(app)", isRemoval ? "" : policy(app, from: number % 3))
      case 2 where isRemoval:
        host.pass(.attachedContainer(PortIndex(port), nil))
        ports.remove(port)
      case 2:
        host.arrive(port, labels: ["app": "a\(app)"])
        ports.insert(port)
      case _ where isRemoval: other.pass(.attachedContainer(PortIndex(port + 4), nil))
      default: other.arrive(port + 4, labels: ["app": "a\(app)"])
      }
      for one in [host, other] where !one.probes.isEmpty {
        one.finishFirstCheck(hasPassed: random.number(below: 2) == 0)
        one.probes.removeFirst()
      }
      host.meet(other)
      let fresh = try ClusterHost(1, disk: host.disk, finding: ports.sorted())
      fresh.paths = host.paths
      fresh.wait()
      let place: Comment = "\(random), step \(step)"
      try #require(host.parts.balancer.reports == fresh.parts.balancer.reports, place)
      try #require(host.parts.balancer.frontends == fresh.parts.balancer.frontends, place)
      try #require(host.hostFrontends == fresh.hostFrontends, place)
      try #require(host.filters.last ?? [:] == fresh.filters.last ?? [:], place)
      let records = [host, other].map {
        $0.parts.replicator.currentView.hostEntries.map(\.hostRecord)
      }
      try #require(records[0] == records[1].reversed(), place)
    }
  }
}
