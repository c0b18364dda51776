// SPDX-License-Identifier: Apache-2.0

import Forwarding
import Inet
import Testing

@testable import HostComponents
@testable import HostNetwork

@Suite struct AttachmentTableTests {
  private let first = PortIndex(2)
  private let second = PortIndex(3)

  private func attachment(
    at port: PortIndex, address: UInt32, namespace: Int32, isAwaited: Bool = false
  ) throws -> HostComponents.ContainerAttachment {
    let record = AttachmentRecord(
      containerInterface: "ethwe", mac: MACAddress(bits: UInt64(port.number)),
      addresses: [IPv4Prefix(IPv4Address(bits: address), clamping: 24)],
      namespaceInode: isAwaited ? 0 : UInt64(namespace), namespacePath: "/run/netns/c")
    let link = try Link.hostEnd(of: Int32(port.number), in: namespace)
    return HostComponents.ContainerAttachment(
      ContainerInterface(hostEnd: link, record: record), at: port)
  }

  @Test func lookupsFollowAChangedInterface() throws {
    var table = AttachmentTable()
    table[first] = try attachment(at: first, address: 1, namespace: 7, isAwaited: true)
    #expect(table.ports(with: .awaited) == [first])
    table[first] = try attachment(at: first, address: 2, namespace: 8)
    table[first]?.interface.recordHostEnd("renamed")
    #expect(table.ports(with: .awaited).isEmpty && table.ports(with: .hostEndName("v")).isEmpty)
    #expect(table.ports(with: .hostEndName("renamed")) == [first])
    #expect(table.holder(of: IPv4Address(bits: 1)) == nil)
    #expect(table.holder(of: IPv4Address(bits: 2))?.port == first)
    #expect(table.port(in: 8, interface: nil) == first)
    #expect(Array(table.byNamespace.keys) == [8])
  }

  @Test func removalLeavesTheOtherAttachmentWithTheSameKeys() throws {
    var table = AttachmentTable()
    for port in [first, second] { table[port] = try attachment(at: port, address: 1, namespace: 7) }
    table[first] = nil
    #expect(table.holder(of: IPv4Address(bits: 1))?.port == second)
    #expect(table.ports(with: .container(7)) == [second] && table.freePort == first)
    table[second] = nil
    #expect(table.ports(with: .container(7)).isEmpty && table.byNamespace.isEmpty)
  }
}
