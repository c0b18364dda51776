// SPDX-License-Identifier: Apache-2.0

import Inet
import TestSupport
import Testing

@testable import ControlPlane
@testable import Mesh
@testable import MeshComponents

@Suite struct RestartingNeighboursTests {
  private static let peer = PeerName(bits: 0x0200_0000_000B)
  private static let alone = MeshForwardingState(
    shortID: ShortID(1), neighbours: [], peers: [], broadcast: [])

  private static func connected(
    uid: UInt64 = 7, shortID: Int = 2,
    _ change: (inout MeshForwardingState.Neighbour) -> Void = { _ in }
  ) -> MeshForwardingState {
    let link = MeshForwardingState.Neighbour.Link(
      remote: UnderlaySocketAddress(UnderlayAddress(bits: 0xC000_0202), port: 6784),
      localPort: 6784,
      isWorking: true, frameLengthMax: 1390, datagramLengthMax: 0, mayFragment: false)
    var neighbour = MeshForwardingState.Neighbour(
      name: peer, connectionUID: uid,
      local: UnderlaySocketAddress(UnderlayAddress(bits: 0xC000_0201), port: 1),
      isEncrypted: false, fastdp: link, sleeve: nil, chosen: .fastdp)
    neighbour.outlivesDaemon = true
    change(&neighbour)
    let hop = neighbour.isEstablished ? peer : nil
    return MeshForwardingState(
      shortID: ShortID(1), neighbours: [neighbour],
      peers: [.init(name: peer, shortID: ShortID(shortID), nextHop: hop, broadcast: [])],
      broadcast: hop.map { [$0] } ?? [])
  }

  private static func at(_ halves: Int) -> MeshInstant {
    MeshInstant(nanoseconds: UInt64(halves) * 500_000_000)
  }

  private static func after(_ states: MeshForwardingState...) -> RestartingNeighbours {
    var all = RestartingNeighbours(inheriting: [], timeout: .seconds(30), at: at(0))
    for state in states { all.track(state, at: at(0)) }
    return all
  }

  /// Returns how long the neighbour is retained, in half seconds up to 200, if it sends `signal`
  /// after each probe.
  private static func lifetime(hearing signal: GracefulRestartMessage?) -> Int {
    var all = after(connected(), alone)
    for step in 0..<200 {
      if all.advance(to: at(step)).hasEnded { return step }
      if let signal { _ = all.handle(signal, from: peer, at: at(step)) }
    }
    return 200
  }

  @Test func pathIsKeptAsItWas() {
    #expect(Self.after(Self.connected(), Self.alone).added(to: Self.alone) == Self.connected())
  }

  @Test func onlyAKernelKeepsItForLongerThanTheLease() {
    // Two daemons that have only lost their session still receive each other's probes.
    #expect([nil, .probe, .beacon, .answer].map(Self.lifetime) == [8, 8, 68, 200])
  }

  @Test func noPathIsKeptThatNoKernelCarries() {
    let changes: [(inout MeshForwardingState.Neighbour) -> Void] = [
      { $0.isEncrypted = true }, { $0.outlivesDaemon = false }, { $0.chosen = .sleeve },
    ]
    for change in changes {
      #expect(
        !Self.after(Self.connected(), Self.connected(uid: 7, shortID: 2, change), Self.alone)
          .contains(Self.peer))
    }
  }

  @Test func goodbyeEndsItWhetherItComesBeforeOrAfterTheSessionsEnd() {
    var (early, late) = (Self.after(Self.connected()), Self.after(Self.connected(), Self.alone))
    _ = early.handle(.goodbye, from: Self.peer, at: Self.at(0))
    early.track(Self.alone, at: Self.at(0))
    let hasEnded = late.handle(.goodbye, from: Self.peer, at: Self.at(0))
    #expect(hasEnded && !early.contains(Self.peer) && !late.contains(Self.peer))
  }

  @Test func encryptedNeighbourIsExpectedForAMomentIfItHasAnnouncedAnUpgrade() {
    let sealed = Self.connected(uid: 7, shortID: 2) { $0.isEncrypted = true }
    #expect(!Self.after(sealed, Self.alone).isExpected(Self.peer))
    var all = Self.after(sealed)
    all.expectUpgrade(of: sealed.neighbours[0])
    all.track(Self.alone, at: Self.at(0))
    #expect(all.isExpected(Self.peer) && all.added(to: Self.alone) == Self.alone)
    let end = (0..<20).first { all.advance(to: Self.at($0)).hasEnded }
    #expect(end == 8 && !all.isExpected(Self.peer))
  }

  @Test func peerOnADirectPathIsExpectedFromTheLossOfThePath() {
    var state = Self.alone
    let neighbour = Self.connected().neighbours[0]
    state.directLinks[Self.peer] = MeshForwardingState.DirectLink(neighbour: neighbour)
    var all = Self.after(state)
    all.expectUpgrade(of: neighbour)
    all.track(state, at: Self.at(0))
    #expect(all.awaitedPeers.isEmpty)
    state.directLinks[Self.peer]?.neighbour.chosen = nil
    all.track(state, at: Self.at(0))
    #expect(all.awaitedPeers == [Self.peer])
  }

  @Test func peersOfAPredecessorAreAwaitedForAMoment() {
    var all = RestartingNeighbours(
      inheriting: [], peers: [Self.peer], timeout: .seconds(30), at: Self.at(0))
    #expect(all.awaitedPeers == [Self.peer] && all.added(to: Self.alone) == Self.alone)
    let end = (0..<20).first { all.advance(to: Self.at($0)).hasEnded }
    #expect(end == 8 && all.awaitedPeers.isEmpty)
  }

  @Test func itIsKeptUntilTheNewConnectionCarriesFrames() {
    let pending = Self.connected(uid: 8) { $0.chosen = nil }
    let all = Self.after(Self.connected(), pending)
    #expect(all.added(to: pending) == Self.connected(uid: 8))
    #expect(!Self.after(Self.connected(), pending, Self.connected(uid: 8)).contains(Self.peer))
  }

  @Test func hostThatComesBackOtherwiseIsNotKept() {
    var addressConflict = Self.alone
    addressConflict.peers = [
      .init(name: PeerName(bits: 9), shortID: ShortID(2), nextHop: nil, broadcast: [])
    ]
    let others = [
      Self.connected(uid: 8, shortID: 3) { $0.chosen = nil },
      Self.connected(uid: 8) { ($0.chosen, $0.isEncrypted) = (nil, true) },
      Self.connected(uid: 8) { ($0.chosen, $0.outlivesDaemon) = (nil, false) }, addressConflict,
    ]
    for other in others {
      #expect(!Self.after(Self.connected(), Self.alone, other).contains(Self.peer))
    }
  }
}
