// SPDX-License-Identifier: Apache-2.0

import Inet
import Testing

@testable import ControlPlane
@testable import HostComponents
@testable import HostNetwork

@Suite struct InterfaceDriftTests {
  private let addresses = ["10.32.0.1/24", "10.33.0.1/24"].compactMap { IPv4Prefix($0) }

  private var record: AttachmentRecord {
    AttachmentRecord(
      containerInterface: "ethwe", mac: MACAddress(bits: 0x0200_0000_000A), addresses: addresses,
      namespaceInode: 7, namespacePath: "/run/netns/c1")
  }

  private func end(named name: String) throws -> HostNetwork.Link {
    var link = try HostNetwork.Link.hostEnd(of: 2, in: 0)
    link.name = name
    link.isUp = true
    link.mtu = 1450
    return link
  }

  private func findings(
    _ change: (inout ContainerLinkState.LinkDetails) -> Void
  ) throws -> InterfaceDrift {
    var ends = try ContainerLinkState.LinkDetails(
      hostEnd: end(named: "weft-00000001"), containerEnd: end(named: "ethwe"), addresses: addresses)
    change(&ends)
    return InterfaceDrift(record, ends)
  }

  @Test func nothingIsFoundWhereAllIsAsRecorded() throws {
    let found = try findings { _ in }
    #expect(found.newName == nil)
    #expect(found.lostAddresses.isEmpty)
    #expect(found.problem == nil)
  }

  @Test func addressesOfTheContainersOwnAreNoneOfOurBusiness() throws {
    let found = try findings { $0.addresses += [IPv4Prefix("172.17.0.2/16")].compactMap(\.self) }
    #expect(try found == findings { _ in })
  }

  @Test func newNameAndLostAddressesAreFound() throws {
    let found = try findings { ends in
      ends.containerEnd.name = "eth7"
      ends.addresses.removeFirst()
    }
    #expect(found.newName == "eth7")
    #expect(found.lostAddresses == [addresses[0]])
    #expect(found.problem == nil)
    #expect(try findings { $0.addresses = [] }.lostAddresses == addresses)
  }

  @Test(arguments: [true, false])
  func addressesOfARuntimeStayWhenTheyLeaveTheInterface(isIsolated: Bool) throws {
    let record = AttachmentRecord(
      containerInterface: "eth0", mac: record.mac, addresses: addresses, namespaceInode: 7,
      namespacePath: "/run/netns/c1", isIsolated: isIsolated)
    let ends = try ContainerLinkState.LinkDetails(
      hostEnd: end(named: "weft-00000001"), containerEnd: end(named: "eth0"), addresses: [])
    let found = InterfaceDrift(record, ends)
    #expect(found.lostAddresses.isEmpty)
    #expect(found.missingAddresses == addresses)
  }

  @Test(arguments: [
    (1450, 1450, 1450), (1450, 600, 600), (1450, 9000, 1450), (1000, 1400, 1000),
    (1450, 68, 576), (550, 68, 550),
  ])
  func smallerEndSaysHowMuchPasses(hostEnd: Int, containerEnd: Int, mtu: Int) throws {
    let found = try findings { ends in
      ends.hostEnd.mtu = hostEnd
      ends.containerEnd.mtu = containerEnd
    }
    #expect(found.mtu == mtu)
  }

  @Test func endThatIsDownIsNamed() throws {
    #expect(
      try findings { $0.hostEnd.isUp = false }.problem
        == "weft-00000001 is down; set it up: ip link set dev weft-00000001 up")
    #expect(
      try findings { $0.containerEnd.isUp = false }.problem
        == "ethwe is down in the container; set it up there")
  }
}
