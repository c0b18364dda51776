// SPDX-License-Identifier: Apache-2.0

import Components
import Forwarding
import Testing

@testable import HostComponents

@Suite struct RepeatedAnnouncementsTests {
  private var repeats = RepeatedAnnouncements()

  init() {
    for number in PortIndex.containers.prefix(10) { repeats.add(PortIndex(number)) }
  }

  private mutating func connect(after seconds: Int, watching count: Int) -> [Int] {
    for _ in 0..<seconds { _ = repeats.tick() }
    repeats.hasPeers = true
    repeats.peerConnected()
    return (0..<count).map { _ in repeats.tick().count }
  }

  @Test mutating func theFirstPeerIsToldTwiceHoweverLateItComes() {
    let counts = connect(after: 3600, watching: 9)
    #expect(counts == [0, 8, 2, 0, 8, 2, 0, 0, 0])
  }

  @Test mutating func oldContainersAreNotAnnouncedToNewHosts() {
    repeats.hasPeers = true
    let counts = connect(after: 120, watching: 3)
    #expect(counts == [0, 0, 0])
  }

  @Test mutating func aFlappingPeerCausesSixRepeatsOfEach() {
    let counts = (0..<100).flatMap { _ in connect(after: 0, watching: 1) }
    #expect(counts.reduce(0, +) == 60)
  }
}
