// SPDX-License-Identifier: Apache-2.0

import ControlPlaneTestSupport
import DNS
import DNSAPI
import HostAPI
import HostNetwork
import Inet
import TestSupport
import Testing

@testable import Components
@testable import DNSComponents

@Suite struct DNSClientProfileBuilderTests {
  private struct Machine: IdleHost {}

  private var clients = DNSClientProfileBuilder(
    DNSOptions(), defaultSubnet: nil, saved: [:], host: Machine())
  private var outbox = EventOutbox()

  private func report(_ number: Int32) -> AttachmentReport {
    AttachmentReport(
      hostInterface: "vethwe\(number)", interface: "ethwe", netns: "/run/netns/c\(number)",
      mac: MACAddress(bits: 0x0200_0000_0000 + UInt64(number)),
      addresses: [read("10.32.0.\(number)/12")], state: .attached)
  }

  private mutating func attach(_ number: Int32, in namespace: Int32) {
    clients.setNamespace(namespace, behind: report(number).hostInterface)
    clients.handle(.attached(report(number)), &outbox)
  }

  private mutating func firstProfile() -> DNSClientProfile? {
    clients.takeClients()?.containers[report(1).addresses[0].address]
  }

  @Test mutating func onlyTheProfilesOfNewContainersAreBuilt() {
    for number in Int32(1)...50 {
      attach(number, in: number)
      #expect(clients.takeClients()?.containers.count == Int(number))
    }
    clients.handle(.detached(report(7), isWanted: true), &outbox)
    #expect(clients.takeClients()?.containers.count == 49)
    #expect(clients.stepCount == 50)
  }

  @Test mutating func aCachedProfileFollowsItsInputs() {
    attach(1, in: 1)
    #expect(firstProfile()?.networks.count == 1)
    attach(2, in: 1)
    #expect(firstProfile()?.networks.count == 2)
    clients.choose(ResolverOptions(servers: [read("10.32.0.53")]), for: report(1).mac, &outbox)
    #expect(firstProfile()?.isForwarded == false)
    clients.exposed = [read("10.32.0.200/12")]
    #expect(firstProfile()?.isForwarded == true)
    var closed = DockerNetworking.Network("closed", subnet: read("10.40.0.0/24") as IPv4Prefix)
    closed.isInternal = true
    clients.record(DockerNetworking(networks: [closed], servers: []), behind: "vethwe2")
    #expect(firstProfile()?.isForwarded == false)
    clients.handle(.detached(report(2), isWanted: true), &outbox)
    #expect(firstProfile()?.isForwarded == true)
  }
}
