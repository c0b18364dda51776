// SPDX-License-Identifier: Apache-2.0

import Forwarding
import HostNetwork
import Inet
import Mesh
import Replication
import Routing
import ServiceAPI
import ServiceComponents
import TestSupport
import Testing

@testable import Components
@testable import ControlPlane

@Suite struct ServiceSubnetTests {
  private let host: ClusterHost

  init() throws {
    host = try ClusterHost(1)
    try host.write(
      .service, "web",
      #"{"name":"web","address":"10.32.8.1/12","ports":["80"],"replicas":["app=web"]}"#)
  }

  private func attach(_ number: UInt16, _ address: String) {
    let attachedContainer = AttachedContainer(
      mac: MACAddress(bits: UInt64(number)), addresses: [read(address)], isIsolated: nil)
    let identity = ContainerIdentity(labels: ["app": "web"])
    host.pass(
      .attachedContainer(PortIndex(number), attachedContainer),
      .identitySet(PortIndex(number), identity))
  }

  private func subnet() throws -> String? {
    let (balancer, range) = (host.parts.balancer, read("10.32.0.0/12") as IPv4Prefix)
    return try balancer.subnet(
      for: balancer.reports[0].service, defaultSubnet: range, ranges: [range])?
      .description
  }

  @Test func newServiceJoinsTheSubnetOfItsReplicas() throws {
    attach(2, "192.168.0.2/24")
    #expect(try subnet() == nil)
    attach(3, "10.40.0.3/24")
    #expect(try subnet() == "10.40.0.0/24")
    attach(4, "10.41.0.4/24")
    #expect(throws: ControlPlaneError.self) { try subnet() }
    attach(5, "10.32.0.5/12")
    #expect(try subnet() == nil)
  }

  @Test func replicasOfANestedSubnetAreReportedOrPassedOver() {
    attach(3, "10.40.0.3/24")
    let problems = host.parts.balancer.problems(hasFirewall: true).map(\.message)
    #expect(problems.count == 1 && problems[0].hasSuffix("web with --address net:10.40.0.0/24"))
    attach(5, "10.32.0.5/12")
    #expect(host.replicas == [5] && host.parts.balancer.problems(hasFirewall: true).isEmpty)
  }

  @Test func containersOfASeparateSubnetAreReportedUnlessTheyServeAnotherService() throws {
    #expect(host.parts.balancer.problems(hasFirewall: true).isEmpty)
    attach(3, "10.64.0.3/24")
    let problems = host.parts.balancer.problems(hasFirewall: true).map(\.message)
    #expect(host.parts.balancer.reports[0].replicas.isEmpty)
    #expect(problems.count == 1 && problems[0].hasSuffix("web with --address net:10.64.0.0/24"))
    try host.write(
      .service, "www",
      #"{"name":"www","address":"10.64.0.9/24","ports":["80"],"replicas":["app=web"]}"#)
    #expect(host.parts.balancer.problems(hasFirewall: true).isEmpty)
  }
}
