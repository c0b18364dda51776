// SPDX-License-Identifier: Apache-2.0

import Inet
import Presence
import Testing

@Suite struct PresenceTableTests {
  private let peer = PeerName(bits: 2)
  private var table = PresenceTable()

  @discardableResult
  private mutating func apply(_ input: PresenceInput, at seconds: Int) -> PresenceChange? {
    table.apply(input, at: .seconds(seconds))
  }

  @Test mutating func anAbsenceCountsFromTheLastContactAndAnAgeFromTheLastState() {
    apply(.found([peer]), at: 1)
    let changes = [
      apply(.restarting([peer]), at: 10), apply(.restarting([peer]), at: 12),
      apply(.forgotten([peer]), at: 15),
    ]
    #expect(changes.map { $0?.lost } == [[peer], nil, []])
    #expect(changes.map { $0?.forgotten } == [[], nil, [peer]])
    #expect(table.absence(of: peer, at: .seconds(20)) == .seconds(10))
    #expect(table.age(of: peer, at: .seconds(20)) == .seconds(5))
  }

  @Test mutating func aHostThatWasNeverSeenIsTimedWhileItIsExpected() {
    #expect(table.absence(of: peer, at: .seconds(100)) == .zero)
    apply(.expected([peer], by: .roster), at: 100)
    apply(.minute, at: 100_000)
    #expect(table.missedSince(peer) == .seconds(100) && !table.wasConnected(peer))
    apply(.expected([], by: .roster), at: 100_000)
    apply(.minute, at: 100_060)
    #expect(table.missedSince(peer) == nil)
  }

  @Test mutating func anOutageBeginsWithSilenceButNotWithARestart() {
    apply(.found([peer]), at: 1)
    apply(.paths(reached: [peer], silent: []), at: 1)
    apply(.restarting([peer]), at: 2)
    #expect(table.outages(at: .seconds(3)).isEmpty)
    apply(.found([peer]), at: 4)
    apply(.paths(reached: [], silent: [peer]), at: 5)
    #expect(table.living.isEmpty)
    apply(.forgotten([peer]), at: 8)
    #expect(table.outages(at: .seconds(9)) == [peer: .seconds(4)])
  }

  @Test(arguments: [5, 500])
  mutating func aConnectedHostIsRetiredOnlyIfItLeavesShortly(seconds: Int) {
    apply(.found([peer]), at: 0)
    let changes = [apply(.retired([peer]), at: 1), apply(.restarting([peer]), at: seconds)]
    #expect(changes.map { $0?.retired } == [[], seconds == 5 ? [peer] : []])
    #expect(table.state(of: peer) == (seconds == 5 ? .absent : .restarting))
    apply(.found([peer]), at: 600)
    #expect(!table.isGone(peer))
  }

  @Test mutating func aRetiredHostLeavesNothingInTheEnd() {
    for input in [PresenceInput.found([peer]), .forgotten([peer]), .retired([peer])] {
      apply(input, at: 1)
    }
    apply(.minute, at: 100_000)
    #expect(table == PresenceTable())
  }
}
