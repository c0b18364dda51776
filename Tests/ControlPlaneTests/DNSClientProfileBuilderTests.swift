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
  private struct Machine: IdleHost {
    /// Only Docker's endpoints ask. The second address can be another container's overlay address.
    func addresses(inNamespace number: Int32) -> [IPv4Address] {
      [read("172.17.0.\(1 + number / 2)"), read("10.32.0.\(number)")]
    }
  }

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
      let options = ResolverOptions(servers: [read("192.0.2.53")])
      clients.choose(options, for: report(number).mac, &outbox)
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

  @Test(arguments: testSeeds(5)) func updatesEqualAFreshComputation(seed: UInt64) {
    var (random, outbox) = (SeededGenerator(seed: seed), EventOutbox())
    func draw(_ count: Int32) -> Int32 { Int32.random(in: 1...count, using: &random) }
    // The second builder is only ever copied, so each copy builds all profiles.
    var builders = [clients, clients]
    var result: DNSClientProfiles?
    for _ in 0..<150 {
      var one = report(draw(6))
      if draw(2) == 1 { (one.netns, one.interface) = ("/run/docker/netns/0123456789ab", "ethwe0") }
      let (kind, number, name) = (draw(8), draw(4), one.hostInterface)
      let subnet: IPv4Prefix = read("172.17.0.\(number)/32")
      for index in builders.indices {
        switch kind {
        case 1...3:
          if kind > 1 { builders[index].setNamespace(number, behind: name) }
          builders[index].handle(.attached(one), &outbox)
        case 4: builders[index].handle(.detached(one, isWanted: true), &outbox)
        case 5:
          builders[index].choose(ResolverOptions(servers: [subnet.address]), for: one.mac, &outbox)
        case 6: builders[index].setPins([name: ["db": subnet]])
        case 7: builders[index].handle(.outsideSubnets([subnet]), &outbox)
        default: builders[index].dockerServers = [UnderlayAddress(subnet.address)]
        }
      }
      var fresh = builders[1]
      let expected = fresh.takeClients()
      result = builders[0].takeClients() ?? result
      #expect(result == expected)
    }
  }
}
