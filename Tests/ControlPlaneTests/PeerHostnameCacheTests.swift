// SPDX-License-Identifier: Apache-2.0

import ControlPlaneTestSupport
import Inet
import Mesh
import Testing

@testable import Components
@testable import ControlPlane
@testable import MeshComponents

/// Tests peers configured by hostname whose addresses change.
@Suite struct PeerHostnameCacheTests {
  private let start = MeshInstant(nanoseconds: 1_000_000_000)

  private func address(_ number: UInt32) -> UnderlaySocketAddress {
    UnderlaySocketAddress(UnderlayAddress(IPv4Address(bits: 0xC000_0200 + number)), port: 6783)
  }

  private func dial(_ link: UInt64, _ number: UInt32) -> PeerHostnameCache.PendingDial {
    PeerHostnameCache.PendingDial(link: SessionIdentifier(link), remote: address(number))
  }

  @Test func nameIsLookedUpAgainBeforeItsAddressIsDialled() {
    var names = PeerHostnameCache()
    names.want("b")
    #expect(names.next() == ["b"])
    let first = names.answered("b", [address(1), address(2)], now: start)
    #expect(first.isNew && first.isRetryWanted && first.dials == [])
    // The cached result is fresh, so both addresses are dialled immediately.
    #expect(names.hold(dial(1, 1), now: start) == false)
    #expect(names.hold(dial(2, 2), now: start) == false)
    // Address 3 did not come from a hostname.
    let later = start.advanced(by: .seconds(60))
    #expect(names.hold(dial(3, 3), now: later) == false)
    #expect(names.hold(dial(4, 1), now: later) == true)
    #expect(names.hold(dial(5, 2), now: later) == true)
    #expect(names.next() == ["b"])
    let second = names.answered("b", [address(2), address(7)], now: later)
    #expect(second.isNew && !second.isRetryWanted)
    #expect(second.dials == [dial(4, 1), dial(5, 2)])
    #expect(second.addresses == [address(2), address(7)])
    // Address order is irrelevant.
    #expect(names.answered("b", [address(7), address(2)], now: later).isNew == false)
  }

  @Test func nameWithoutAnAddressKeepsItsLastOne() {
    var names = PeerHostnameCache()
    names.want("b")
    _ = names.next()
    let missing = names.answered("b", [], now: start)
    #expect(missing.addresses.isEmpty && !missing.isNew)
    names.want("b")
    _ = names.next()
    #expect(names.answered("b", [address(1)], now: start).isRetryWanted == true)
    let later = start.advanced(by: .seconds(60))
    #expect(names.hold(dial(1, 1), now: later) == true)
    _ = names.next()
    let gone = names.answered("b", [], now: later)
    #expect(gone.addresses == [address(1)] && !gone.isNew && gone.dials == [dial(1, 1)])
  }

  @Test func resolverIsAskedForFewNamesAtOnceAndEachOnce() {
    var names = PeerHostnameCache()
    for number in 10..<50 {
      names.want("\(number)")
      names.want("\(number)")
    }
    #expect(names.next() == (10..<18).map { "\($0)" })
    #expect(names.next() == [])
    _ = names.answered("12", [], now: start)
    #expect(names.next() == ["18"])
  }

  @Test func dialThatWaitedTooLongIsNotDialledTwice() {
    var names = PeerHostnameCache()
    names.want("b")
    _ = names.next()
    _ = names.answered("b", [address(1)], now: start)
    let later = start.advanced(by: .seconds(60))
    #expect(names.hold(dial(1, 1), now: later) == true)
    #expect(names.release(dial(1, 1)) == true)
    #expect(names.release(dial(1, 1)) == false)
    _ = names.next()
    #expect(names.answered("b", [address(1)], now: later).dials == [])
  }

  // MARK: With a mesh

  private struct Engine: IdleEngine {}

  @Test func meshFollowsANameToItsNewAddress() throws {
    let clock = FakeClock()
    let transport = RecordingTransport()
    let dispatcher = try Dispatcher(.plain, Dependencies(engine: Engine(), clock: clock))
    try dispatcher.startMesh(with: transport)
    dispatcher.run {
      dispatcher.peers?.connect(
        ["host-b"], isReplacing: false, at: dispatcher.dependencies.clock(), &$0)
    }
    #expect(dispatcher.lookUps() == ["host-b"])
    dispatcher.send(.peers(.nameAnswered("host-b", [address(1).address])))
    let first = try #require(transport.dials.first)
    #expect(first.remote == address(1))
    dispatcher.send(.peers(.mesh(.dialFailed(first.link, reason: "nobody is there"))))
    // The next retry must discover the new address without another connect request.
    for _ in 0..<100 where transport.dials.count == 1 {
      clock.advance(by: .seconds(1))
      dispatcher.pass(.due)
      for name in dispatcher.lookUps() {
        dispatcher.send(.peers(.nameAnswered(name, [address(2).address])))
      }
    }
    #expect(transport.dials.map(\.remote) == [address(1), address(2)])
    #expect(dispatcher.meshReport()?.targets == ["host-b"])
  }

  @Test func dialDoesNotWaitForeverForTheResolver() throws {
    let clock = FakeClock()
    let transport = RecordingTransport()
    let dispatcher = try Dispatcher(.plain, Dependencies(engine: Engine(), clock: clock))
    try dispatcher.startMesh(with: transport)
    dispatcher.run {
      dispatcher.peers?.connect(
        ["host-b"], isReplacing: false, at: dispatcher.dependencies.clock(), &$0)
    }
    dispatcher.send(.peers(.nameAnswered("host-b", [address(1).address])))
    let first = try #require(transport.dials.first)
    dispatcher.send(.peers(.mesh(.dialFailed(first.link, reason: "nobody is there"))))
    _ = dispatcher.lookUps()
    for _ in 0..<100 where transport.dials.count == 1 {
      clock.advance(by: .seconds(1))
      dispatcher.pass(.due)
    }
    #expect(transport.dials.map(\.remote) == [address(1), address(1)])
  }
}
