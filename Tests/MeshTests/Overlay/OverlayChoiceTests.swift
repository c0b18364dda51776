// SPDX-License-Identifier: Apache-2.0

import Inet
import Mesh
import TestSupport
import Testing

/// Failover between VXLAN and sleeve.
@Suite struct OverlayChoiceTests {
  private func working(
    key: Bool = false, hasFastHeartbeats: Bool = true, until: Duration = .seconds(20)
  ) throws -> OverlayPair {
    var pair = try OverlayPair(key: key ? testKey : nil, hasFastHeartbeats: hasFastHeartbeats)
    pair.confirmBoth()
    pair.run(until: until)
    #expect(pair.chosen == [key ? .sleeve : .fastdp, key ? .sleeve : .fastdp])
    return pair
  }

  @Test(arguments: [true, false])
  func sleeveCarriesWhileVXLANIsBlocked(hasFastHeartbeats: Bool) throws {
    var pair = try working(hasFastHeartbeats: hasFastHeartbeats)
    pair.deafEnds[.fastdp] = [0, 1]
    pair.run(until: .seconds(20) + (hasFastHeartbeats ? .seconds(10) : .seconds(61)))
    #expect(pair.chosen == [.sleeve, .sleeve])
    // The end that detects the failure first notifies the other, if that runs Weft.
    let silence = "nothing received over fastdp for \(hasFastHeartbeats ? 8 : 60) s"
    #expect(pair.ends.contains { $0.reason == silence })
    let others = pair.ends.map(\.reason).filter { $0 != silence }
    #expect(
      others.allSatisfy { hasFastHeartbeats && $0 == "the peer receives nothing over fastdp" })
    #expect(pair.ends.allSatisfy { $0.fastdpLink?.isWorking == false })
    pair.run(until: .seconds(3600))
    #expect(pair.chosen == [.sleeve, .sleeve] && pair.failures == [nil, nil])
    pair.deafEnds = [:]
    pair.run(until: .seconds(3611))
    #expect(pair.chosen == [.fastdp, .fastdp])
    #expect(pair.ends.map(\.reason) == ["fastdp gets through", "fastdp gets through"])
    for choices in pair.choices {
      #expect(choices.suffix(3).map(\.overlay) == [.fastdp, .sleeve, .fastdp])
    }
  }

  /// The receiver must report a one-way failure, which the sender cannot detect.
  @Test(arguments: [0, 1])
  func bothLivelyEndsLeaveAnOverlayThatLeadsOneWay(deafEnd: Int) throws {
    var pair = try working()
    pair.deafEnds[.fastdp] = [deafEnd]
    pair.run(until: .seconds(31))
    #expect(pair.chosen == [.sleeve, .sleeve])
    #expect(pair.ends[1 - deafEnd].reason == "the peer receives nothing over fastdp")
    let count = pair.choices.map(\.count)
    pair.run(until: .seconds(1000))
    #expect(pair.choices.map(\.count) == count)
    pair.deafEnds = [:]
    pair.run(until: .seconds(1003))
    #expect(pair.chosen == [.fastdp, .fastdp])
  }

  /// Weave routers neither send nor understand overlay failure notifications.
  @Test func weaveRouterIsToldNothingItDoesNotKnow() throws {
    var pair = try working(hasFastHeartbeats: false)
    pair.deafEnds[.fastdp] = [1]
    pair.run(until: .seconds(1000))
    #expect(pair.chosen == [.fastdp, .sleeve])
    #expect(pair.controls.joined().allSatisfy { $0[1] < 4 })
    #expect([0, 1].map { pair.acknowledgements($0).count } == [2, 2])
  }

  @Test func sleeveThatFailsIsNotMissedAndComesBack() throws {
    var pair = try working()
    pair.deafEnds[.sleeve] = [0, 1]
    pair.run(until: .seconds(300))
    #expect(pair.chosen == [.fastdp, .fastdp] && pair.failures == [nil, nil])
    #expect(pair.ends.allSatisfy { $0.sleeveLink?.isWorking == false })
    pair.deafEnds = [:]
    pair.run(until: .seconds(303))
    #expect(pair.ends.allSatisfy { $0.sleeveLink?.isWorking == true })
    #expect(pair.choices.allSatisfy { $0.last?.overlay == .fastdp && $0.count <= 2 })
  }

  @Test func sealedFramesTakeVXLANOnlyWithAES() throws {
    var pair = try working(key: true)
    pair.run(until: .seconds(300))
    #expect(pair.chosen == [.sleeve, .sleeve])
    #expect(pair.ends.allSatisfy { $0.fastdpLink == nil })
    #expect(pair.probes.joined().allSatisfy { $0.overlay == .sleeve })
    #expect(pair.acknowledgements(0) == [[1, 1]])
    #expect(pair.ends[0].reason == "encrypted fastdp needs AES, which this CPU does not support")
  }

  @Test(arguments: testSeeds())
  func someLossChangesNoChoice(seed: UInt64) throws {
    var pair = try OverlayPair(seed: seed, hasFastHeartbeats: true)
    pair.lossPercent = 2
    pair.confirmBoth()
    pair.run(until: .seconds(30))
    let count = pair.choices.map(\.count)
    pair.run(until: .seconds(1800))
    #expect(pair.choices.map(\.count) == count, "seed \(seed)")
    #expect(pair.chosen == [.fastdp, .fastdp], "seed \(seed)")
  }

  @Test func pathTooNarrowForVXLANIsLeftToSleeve() throws {
    var pair = try OverlayPair(hasFastHeartbeats: true)
    pair.pathMTU = 1400
    pair.confirmBoth()
    pair.run(until: .seconds(120))
    #expect(pair.chosen == [.sleeve, .sleeve] && pair.failures == [nil, nil])
    #expect(
      pair.ends.map(\.attributes) == [
        ["name": "sleeve", "mtu": "1338"],
        ["name": "sleeve", "mtu": "1338"],
      ])
    // Heartbeats slow down after the first minute.
    #expect(pair.beatCount(0, .fastdp) < 160)
  }
}
