// SPDX-License-Identifier: Apache-2.0

import Dataplane
import DataplaneTestSupport
import Forwarding
import Inet
import Routing
import TestSupport
import Testing

/// Tests the checks for unencrypted frames in docs/internals/wire.md, one by one.
struct TrustedSubnetTests {
  enum Packet: CaseIterable { case vxlan, vxlanHeartbeat, sleeve, sleeveHeartbeat }

  /// Addresses by peer number. Neighbour 1 is trusted, and neighbour 2 must encrypt.
  private static let (trusted, encrypting, otherTrusted, own, stranger) = (1, 2, 5, 6, 7)
  private static let (underlay, sockets) = (MemorySwitch.underlay, MemorySwitch.sockets)

  private let bench: UnpackBench

  init() throws {
    bench = try UnpackBench()
    bench.bridge.learn(2, at: behind(port: 1))
    try trust(.unencrypted)
  }

  private func trust(_ source: NeighbourSource, isResolved: Bool = true) throws {
    var receives = LinkReceiveState(isReceiving: true)
    receives.isTrusted = true
    let (bridge, mesh) = (bench.bridge, bench.mesh)
    for (link, path) in [
      (mesh.sleeveLinks[1], bridge.sleevePath(to: 1, bench.sleeve, mesh)),
      (mesh.vxlanLinks[1], bridge.vxlanPath(to: 1)),
    ] {
      bridge.model.setLink(
        try #require(link), shortID: ShortID(MemorySwitch.meshShortIDs[1]),
        path: isResolved ? path : nil, receives: receives)
    }
    bridge.setSources([
      Self.trusted: source, Self.encrypting: .encrypted, Self.otherTrusted: .unencrypted,
      Self.own: .frameStreams(through: Self.sockets),
    ])
    bridge.publish()
  }

  /// Sends a packet in the name of neighbour 1, and returns whether it had any effect.
  private func accepts(_ packet: Packet, from address: Int, through port: PortIndex) throws -> Bool
  {
    let network = meshNetwork(from: MemorySwitch.meshShortIDs[1], to: MemorySwitch.meshShortIDs[0])
    let inner: [UInt8] =
      switch packet {
      case .vxlan, .sleeve: frame(from: 1, to: 2, payloadLength: 100)
      case .vxlanHeartbeat: vxlanHeartbeat(7, length: 24, announced: nil)
      case .sleeveHeartbeat: [UInt8](repeating: 0, count: 21) + [7]
      }
    let bytes =
      [.vxlan, .vxlanHeartbeat].contains(packet)
      ? meshOuter(fromPeer: address, inner, network: network)
      : sleeveOuter(
        fromPeer: address, bench.datagram(from: 1, [sleeveRecord(from: 1, to: 0, inner)]))
    let sent = try bench.bridge.pass(bytes, into: port)
    let reports = bench.bridge.takeControlFrames()
    #expect(try bench.isInOrder())
    return !sent.isEmpty || !reports.isEmpty
  }

  @Test(arguments: Packet.allCases, [true, false])
  func onlyTheNeighboursAddressIsAccepted(packet: Packet, isResolved: Bool) throws {
    try trust(.unencrypted, isResolved: isResolved)
    for port in [Self.underlay, Self.sockets] {
      #expect(try accepts(packet, from: Self.trusted, through: port))
      #expect(try !accepts(packet, from: Self.stranger, through: port))
      #expect(try !accepts(packet, from: Self.encrypting, through: port))
    }
  }

  @Test(arguments: Packet.allCases)
  func aNeighbourBehindAnotherInterfaceIsRefusedOnTheUnderlayPort(packet: Packet) throws {
    try trust(.unencrypted(onlyThrough: Self.sockets))
    #expect(try accepts(packet, from: Self.trusted, through: Self.sockets))
    #expect(try !accepts(packet, from: Self.trusted, through: Self.underlay))
  }

  @Test(arguments: Packet.allCases)
  func theHostsOwnAddressCarriesOnlyTheSleeveDatagramsOfStreams(packet: Packet) throws {
    let isSleeve = [.sleeve, .sleeveHeartbeat].contains(packet)
    #expect(try accepts(packet, from: Self.own, through: Self.sockets) == isSleeve)
    #expect(try !accepts(packet, from: Self.own, through: Self.underlay))
  }

  @Test func anotherTrustedNeighbourCannotUseTheSleeveLink() throws {
    #expect(try !accepts(.sleeve, from: Self.otherTrusted, through: Self.underlay))
  }
}
