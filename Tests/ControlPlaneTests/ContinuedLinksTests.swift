// SPDX-License-Identifier: Apache-2.0

import Components
import Inet
import Sealing
import TestSupport
import Testing

@testable import Mesh
@testable import MeshComponents

@Suite struct ContinuedLinksTests {
  private static let own = PeerName(bits: 0x0200_0000_000A)
  private static let peer = PeerName(bits: 0x0200_0000_000B)
  private let alone = MeshForwardingState(shortID: nil, neighbours: [], peers: [], broadcast: [])
  private let old: MeshForwardingState
  private var links = ContinuedLinks()

  init() throws {
    old = try Self.session(uid: 1)
    links.expectUpgrade(of: old.neighbours[0])
    track(old)
  }

  /// The session's keys have the identifier `uid`.
  private static func session(
    uid: UInt32, length: Int = 1400, suite: CipherSuite = .chacha20poly1305
  ) throws -> MeshForwardingState {
    let base = try #require(SessionKey(bytes: Array(0..<32)))
    let keys = [true, false].map {
      FrameKey(
        suite, layout: .sleeve, isEncrypting: $0, identifier: uid, from: base, nonce: [1], info: [])
    }
    let address = UnderlaySocketAddress(UnderlayAddress(bits: 0xC000_0202), port: 6783)
    let sleeve = MeshForwardingState.Neighbour.Link(
      remote: address, localPort: 6783, isWorking: true, frameLengthMax: length,
      datagramLengthMax: 1472, mayFragment: true,
      security: LinkKeySet(suite: suite, sealing: keys[0], openings: [keys[1]], renewedAt: at(0)),
      lanes: LinkLanes(remoteWorkerCount: 2, arePortsOpen: true))
    var neighbour = MeshForwardingState.Neighbour(
      name: peer, connectionUID: UInt64(uid), local: address, isEncrypted: true, fastdp: nil,
      sleeve: sleeve, chosen: .sleeve)
    neighbour.outlivesDaemon = true
    return MeshForwardingState(
      shortID: nil, neighbours: [neighbour],
      peers: [.init(name: peer, shortID: nil, nextHop: peer, broadcast: [])], broadcast: [peer])
  }

  private static func at(_ seconds: UInt64) -> MeshInstant {
    MeshInstant(nanoseconds: seconds * 1_000_000_000)
  }

  /// Returns the identifiers of the key that encrypts frames, and of the receive keys.
  @discardableResult
  private mutating func track(_ state: MeshForwardingState, isRemoved: Bool = false) -> [UInt32] {
    links.track(state, at: Self.at(0)) { _ in isRemoved }
    guard let one = links.added(to: state).neighbours.first else { return [] }
    let sealing = (one.directPath ?? one.sleeve)?.security?.sealing
    return ([sealing].compactMap(\.self) + (one.sleeve?.security?.openings ?? [])).map(\.identifier)
  }

  @Test mutating func theOldKeysCarryUntilTheNewLinkHasItsMTU() throws {
    #expect(links.keyIdentifiers == [Self.peer: 1])
    #expect(track(alone) == [1, 1] && links.added(to: alone) == old)
    #expect(links.advance(to: Self.at(0)).probes.map(\.overlay) == [.sleeve])
    links.recordBeacon(from: Self.peer)
    #expect(track(try Self.session(uid: 2, length: 552)) == [1, 2, 1])
    let new = try Self.session(uid: 2)
    #expect(track(new) == [2, 2, 1])
    #expect(links.advance(to: Self.at(4)).hasEnded)
    #expect(track(new) == [2, 2] && links.deadline == nil && links.keyIdentifiers.isEmpty)
  }

  @Test mutating func withoutABeaconTheNewSessionCarriesAtOnce() throws {
    track(alone)
    #expect(track(try Self.session(uid: 2, length: 552)) == [2, 2, 1])
  }

  @Test(arguments: [false, true])
  mutating func aBeaconThatOvertakesTheAnnouncementConfirmsTheLink(isStale: Bool) throws {
    links = ContinuedLinks()
    links.recordBeacon(from: Self.peer)
    if isStale { links.forgetBeacons(from: Self.peer) }
    links.expectUpgrade(of: old.neighbours[0])
    track(alone)
    #expect(track(try Self.session(uid: 2, length: 552)) == [isStale ? 2 : 1, 2, 1])
  }

  @Test mutating func beaconsDoNotKeepKeysWithoutASession() {
    track(alone)
    links.recordBeacon(from: Self.peer)
    #expect(!links.advance(to: Self.at(3)).hasEnded && links.advance(to: Self.at(4)).hasEnded)
    #expect(track(alone) == [])
  }

  @Test mutating func aRemovedHostLosesItsLink() {
    #expect(track(alone, isRemoved: true) == [])
  }

  @Test mutating func aRefusedSessionLeavesNoLink() {
    links.forgetAnnouncements()
    #expect(track(alone) == [])
  }

  @Test mutating func aRelayIsUsedUntilABeaconArrives() {
    var relayed = alone
    relayed.peers = [.init(name: Self.peer, shortID: nil, nextHop: Self.own, broadcast: [])]
    track(relayed)
    #expect(links.added(to: relayed).peers[0].nextHop == Self.own)
    links.recordBeacon(from: Self.peer)
    #expect(links.added(to: relayed).peers[0].nextHop == Self.peer)
    #expect(links.neighbours(missingIn: relayed) == old.neighbours)
  }

  @Test mutating func anotherCipherEndsTheOldLink() throws {
    links.recordBeacon(from: Self.peer)
    #expect(track(try Self.session(uid: 2, length: 552, suite: .aes256gcm)) == [2, 2])
  }

  @Test func aLinkIsInheritedOnlyUnderTheSameNameAndPort() {
    var handed = HandedLinks(of: old.neighbours, owner: Self.own) { $0 }
    let inherited = handed.neighbours(of: Self.own, port: 6783, at: Self.at(0))
    #expect(inherited.map(\.sleeve) == old.neighbours.map(\.sleeve))
    #expect(handed.neighbours(of: Self.peer, port: 6783, at: Self.at(0)).isEmpty)
    #expect(handed.neighbours(of: Self.own, port: 7000, at: Self.at(0)).isEmpty)
    handed.links[0].transmitKey = 1
    #expect(handed.neighbours(of: Self.own, port: 6783, at: Self.at(0)).isEmpty)
    handed.links[0].transmitKey = 9
    #expect(handed.neighbours(of: Self.own, port: 6783, at: Self.at(0)).isEmpty)
  }
}
