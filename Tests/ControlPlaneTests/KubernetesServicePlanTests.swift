// SPDX-License-Identifier: Apache-2.0

import HostNetwork
import Inet
import KubernetesAPI
import Policy
import Routing
import TestSupport
import Testing

@testable import ControlPlane
@testable import ServiceComponents

struct KubernetesServicePlanTests {
  private var service: KubernetesService

  /// Creates a LoadBalancer service whose only endpoint is on another node.
  init() {
    let endpoint = KubernetesService.Endpoint(read("10.32.0.2:81"))
    let port = KubernetesService.Port(
      transport: .tcp, port: 80, nodePort: 99, endpoints: [endpoint])
    service = KubernetesService(name: "a/b", clusterIP: read("10.96.0.1"), ports: [port])
    service.externalIPs = [read("203.0.113.7")]
  }

  private func plan(replacesProxy: Bool = true, own: String = "192.0.2.1") -> KubernetesServicePlan
  {
    let node = KubernetesServicePlan.Node(replacesProxy: replacesProxy, addresses: [read(own)])
    return KubernetesServicePlan(service, on: node) { _ in MACAddress(bits: 2) }
  }

  private func frontends(_ plan: KubernetesServicePlan) -> [String] {
    plan.frontends.map { "\($0.address.address) \($0.replicas.count)" }
  }

  @Test mutating func podsReachABalancerByTheirOwnPortsBesideKubeProxy() {
    service.isExternalLocal = true
    #expect(frontends(plan(replacesProxy: false)) == ["10.96.0.1 1", "203.0.113.7 1"])
  }

  @Test(arguments: [("10.96.7.7/12", [true, false]), ("10.32.0.1/12", [false, false])])
  func clusterIPInThePodsSubnetIsAnsweredByARP(_ own: String, _ answers: [Bool]) {
    let node = KubernetesServicePlan.Node(podRange: IPv4Prefix(own))
    let plan = KubernetesServicePlan(service, on: node) { _ in MACAddress(bits: 2) }
    #expect(plan.frontends.map(\.answersARP) == answers)
  }

  @Test func clusterIPThatTheNodeHasIsLeftToIt() {
    #expect(frontends(plan(own: "10.96.0.1")) == ["203.0.113.7 1"])
    #expect(frontends(plan(own: "203.0.113.7")).count == 2)
  }

  @Test mutating func addressesOfTheNodeCountInIPv6Too() throws {
    var endpoint = KubernetesService.Endpoint(SocketAddress(IPv4Address(bits: 0), port: 81))
    endpoint.ipv6 = IPv6Address("fd00:77::a20:2")
    var part = KubernetesService.IPv6Settings(
      clusterIP: try #require(IPv6Address("fd00:96::1")),
      ports: [.init(transport: .tcp, port: 80, nodePort: nil, endpoints: [endpoint])])
    part.restricted = [try #require(IPv6Address("2001:db8:113::8"))]
    part.sources = [try #require(IPv6Prefix("2001:db8::/64"))]
    service.ipv6 = part
    let whole = service
    func outcome(own: String) throws -> String {
      let node = KubernetesServicePlan.Node(
        replacesProxy: true, ipv6Addresses: [try #require(IPv6Address(own))],
        prefix: ContainerIPv6Prefix("fd00:77::/96"))
      var plan = KubernetesServicePlan(whole, on: node) { _ in MACAddress(bits: 2) }
      var placeholders = IPv4PlaceholdersForIPv6()
      plan.addIPv6(&placeholders) { _ in MACAddress(bits: 2) }
      let count = plan.frontends.filter { $0.ipv6 != nil }.count
      return "\(count) \(plan.hostFrontends.flatMap(\.ipv6Sources))"
    }
    #expect(try outcome(own: "2001:db8::1") == "1 [2001:db8::/64, 2001:db8:113::8/128]")
    #expect(try outcome(own: "fd00:96::1") == "0 [2001:db8::/64]")
  }

  @Test mutating func localPoliciesDropAndOnlyNoEndpointAtAllRefuses() {
    (service.isInternalLocal, service.isExternalLocal) = (true, true)
    #expect(frontends(plan()) == ["203.0.113.7 1"])
    #expect(plan().hostFrontends.map(\.targets.count) == [0, 1, 1])
    #expect(plan().hostFrontends.map(\.localTargets) == [nil, [:], [:]])
    #expect(plan().hostFrontends.map(\.isSilent) == [true, true, true])
    service.ports[0].endpoints = []
    #expect(frontends(plan()) == ["10.96.0.1 0", "203.0.113.7 0"])
    #expect(plan().hostFrontends.map(\.isSilent) == [false, false, false])
  }

  @Test mutating func restrictedAddressIsThereForItsSourcesAlone() {
    service.restriction = .init(of: [read("203.0.113.8")], to: [read("192.0.2.0/24")])
    #expect("\(plan().frontends.map(\.clients))" == "[[], [], [192.0.2.0/24]]")
    #expect(
      "\(plan().hostFrontends.map(\.sources))" == "[[], [], [192.0.2.0/24, 203.0.113.8/32], []]")
    #expect(plan(own: "198.51.100.1").hostFrontends[2].sources.count == 1)
  }

  @Test mutating func endpointThatStillServesKeepsItsFlowsOfUDP() {
    let leaving = KubernetesService.Endpoint(
      read("10.32.0.3:81"), isReady: false, isTerminating: true)
    service.ports[0].endpoints.append(leaving)
    #expect(plan().frontends[0].replicas.map(\.weight) == [1])
    service.ports[0].transport = .udp
    #expect(plan().frontends[0].replicas.map(\.weight) == [1, 0])
    for entrance in plan().hostFrontends {
      #expect(
        entrance.targets[leaving.address] == nil
          && entrance.drainingBackends.contains(leaving.address))
    }
  }

  @Test mutating func partInIPv6HasItsOwnAddressesEndpointsAndSources() {
    var port = service.ports[0]
    port.endpoints = [inIPv6(read("10.32.0.5")), read("2001:db8::1")].map {
      var endpoint = KubernetesService.Endpoint(read("0.0.0.0:82"))
      endpoint.ipv6 = $0
      return endpoint
    }
    var part = KubernetesService.IPv6Settings(clusterIP: read("fd00:96::1"), ports: [port])
    (part.restricted, part.sources) = ([read("2001:db8:f::8")], [read("2001:db8::/64")])
    service.ipv6 = part
    let node = KubernetesServicePlan.Node(replacesProxy: true, prefix: testPrefix)
    var (plan, placeholders) = (
      KubernetesServicePlan(service, on: node) { _ in MACAddress(bits: 2) },
      IPv4PlaceholdersForIPv6()
    )
    plan.addIPv6(&placeholders) { _ in MACAddress(bits: 2) }
    // The load balancer's source ranges include no pod.
    let frontends = plan.frontends.filter { $0.ipv6 != nil }.map { one in
      ([one.address] + one.replicas.map(\.address)).map {
        "\(one.ipv6?[$0.address] ?? inIPv6($0.address))"
      }
    }
    #expect(frontends == [["fd00:96::1", "fd00:1:2:3:4:5:a20:5", "2001:db8::1"]])
    #expect(
      "\(plan.hostFrontends.filter { $0.ipv6 != nil }.map(\.ipv6Sources))"
        == "[[], [2001:db8::/64], []]")
  }

  @Test mutating func sctpIsThePacketFiltersAlone() {
    service.ports[0].transport = .sctp
    #expect(plan().frontends.isEmpty)
    #expect(plan().hostFrontends.map(\.key.transport) == [.sctp, .sctp, .sctp])
  }
}
