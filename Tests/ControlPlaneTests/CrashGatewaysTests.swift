// SPDX-License-Identifier: Apache-2.0

import Inet
import Mesh
import Testing

@testable import MeshComponents

@Suite struct CrashGatewaysTests {
  private let own = PeerName(bits: 1)
  private let crashed = PeerName(bits: 9)

  private func mesh(_ numbers: UInt64..., uid: UInt64 = 7) -> MeshForwardingState {
    let names = numbers.map { PeerName(bits: $0) }
    let local = UnderlaySocketAddress(UnderlayAddress.any, port: 1)
    return MeshForwardingState(
      shortID: ShortID(1),
      neighbours: names.map {
        .init(
          name: $0, connectionUID: uid, local: local, isEncrypted: false, fastdp: nil, sleeve: nil,
          chosen: .fastdp)
      },
      peers: names.map { .init(name: $0, shortID: ShortID($0.bits), nextHop: $0, broadcast: []) },
      broadcast: names)
  }

  /// Returns the gateway in each state, after neighbours 2 and 3 have offered a path.
  private func gateways(shortID: UInt32 = 9, _ states: MeshForwardingState...) -> [UInt64?] {
    var gateways = CrashGateways()
    for neighbour in mesh(2, 3).neighbours {
      gateways.record(.init(offers: [crashed: ShortID(truncating: shortID)]), from: neighbour)
    }
    return states.map { state in
      _ = gateways.track(state, neighbours: state.neighbours, own: own, crashed: [:])
      return gateways.routes[crashed]?.gateway.bits
    }
  }

  @Test func offerLastsAsLongAsItsConnectionAndYieldsToARoute() {
    #expect(gateways(mesh(2, 3), mesh(3), mesh(3, 9), mesh(3, uid: 8)) == [2, 3, nil, nil])
  }

  @Test(arguments: [UInt32(1), 3]) func offerCannotTakeAShortIDThatIsInUse(shortID: UInt32) {
    #expect(gateways(shortID: shortID, mesh(2, 3)) == [nil])
  }

  @Test func gatewayRelaysFloodsOnlyForItsClients() {
    var gateways = CrashGateways()
    let (all, neighbours) = (mesh(2, 3, 9), mesh(2, 3).neighbours)
    func announcementCount(_ crashed: [PeerName: ShortID]) -> Int {
      gateways.track(all, neighbours: neighbours, own: own, crashed: crashed).count
    }
    #expect(announcementCount([crashed: ShortID(truncating: 9)]) == 2)
    gateways.record(.init(requests: [crashed, PeerName(bits: 2)]), from: neighbours[1])
    #expect(announcementCount([crashed: ShortID(truncating: 9)]) == 0)
    #expect(gateways.added(to: all).peers.map { $0.broadcast.map(\.bits) } == [[], [9], [3]])
    #expect(announcementCount([:]) == 2)
    #expect(gateways.added(to: all) == all)
  }

  @Test func announcementsAreBoundedWords() {
    let one = CrashGateways.Announcement(
      offers: [own: ShortID(truncating: 258)], requests: [crashed])
    #expect(one.payload == [0, 0, 0, 0, 0, 1, 1, 2, 0, 0, 0, 0, 0, 9, 255, 255])
    #expect(CrashGateways.Announcement(payload: one.payload + [0, 0, 0, 0, 0, 3, 16, 0]) == one)
    for (byte, count) in [(UInt8(1), 7), (0, 8), (1, 1 << 17)] {
      #expect(CrashGateways.Announcement(payload: Array(repeating: byte, count: count)) == nil)
    }
  }
}
