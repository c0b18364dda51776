// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import Dataplane

struct CoreContentionTests {
  private var contention = CoreContention()
  private var (switches, now): (UInt64, UInt64) = (1000, 1 << 40)

  private mutating func probe(after ticks: UInt64, switches count: UInt64) {
    (now, switches) = (now + ticks, switches + count)
    contention.record(switches: switches, at: now)
  }

  private mutating func share() {
    for _ in 0...CoreContention.switchesToShare { probe(after: 1 << 20, switches: 1) }
  }

  @Test mutating func rarePreemptionsLeaveTheCoreToTheWorker() {
    for _ in 0..<100 {
      probe(after: CoreContention.windowTicks / 4, switches: 1)
      #expect(!contention.isShared && contention.allowsPolling(at: now))
    }
  }

  @Test mutating func frequentPreemptionsStopPollingUntilTheVerdictExpires() {
    share()
    #expect(contention.isShared)
    #expect(!contention.allowsPolling(at: now + CoreContention.verdictTicks - 1))
    #expect(contention.allowsPolling(at: now + CoreContention.verdictTicks))
  }

  @Test mutating func fewPreemptionsRenewTheVerdict() {
    share()
    probe(after: CoreContention.verdictTicks, switches: 500)
    #expect(contention.allowsPolling(at: now), "switches while it slept do not count")
    probe(after: 1 << 20, switches: CoreContention.switchesToRenew)
    #expect(contention.isShared && !contention.allowsPolling(at: now))
  }

  @Test mutating func aQuietWindowReturnsTheCore() {
    share()
    probe(after: CoreContention.verdictTicks, switches: 0)
    probe(after: CoreContention.windowTicks, switches: 0)
    #expect(!contention.isShared)
  }
}

struct WakeupModeratorTests {
  private var moderator = WakeupModerator()
  private var now: UInt64 = 1 << 40

  /// Returns the delay of the sleep after one iteration.
  private mutating func delay(
    port: Int, count: Int = 1, length: Int = 100, after gap: UInt64 = 10_000, cost: UInt64 = 5000
  ) -> UInt64 {
    var arrivals = WakeupModerator.Arrivals()
    arrivals.add(packetCount: count, bytes: UInt64(count * length), from: UInt16(port))
    let started = now + gap
    now = started + cost * UInt64(count)
    moderator.record(arrivals, from: started, to: now)
    return moderator.takeDelay(at: now)
  }

  @Test(arguments: [1, 4, WakeupModerator.burstCount - 1])
  mutating func fewClientsAreNeverDelayed(clients: Int) {
    let delays = (0..<200).map { delay(port: $0 / clients % 2) }
    #expect(delays.allSatisfy { $0 == 0 })
  }

  @Test mutating func packetsOneRoundTripApartOrLargeAreNeverDelayed() {
    let sparse = (0..<50).map { _ in delay(port: 0, after: 30_000) }
    let large = (0..<50).map { _ in delay(port: 0, count: 8, length: 1400) }
    #expect((sparse + large).allSatisfy { $0 == 0 })
  }

  @Test mutating func aReplyThroughAnotherQueueEndsABurst() {
    for _ in 0..<50 {
      let request = delay(port: 0)
      moderator.record(WakeupModerator.Arrivals(source: .mixed), from: now, to: now)
      #expect(request == 0)
    }
  }

  @Test mutating func aBurstDelaysWakeupsForAWhile() {
    let burst = (0..<WakeupModerator.burstCount).map { _ in delay(port: 1) }
    #expect(burst.dropLast().allSatisfy { $0 == 0 } && burst.last == 100_000)
    let withoutArrivals = moderator.takeDelay(at: now)
    let (soon, later) = (delay(port: 0), delay(port: 1, after: WakeupModerator.holdTicks))
    #expect([withoutArrivals, soon, later] == [0, 100_000, 0])
  }

  @Test mutating func theDelayGrowsWithTheCostOfAPacketUpToALimit() {
    let delays = [2000, 8000, 15_000, 1 << 20].map { delay(port: 0, count: 32, cost: $0) }
    #expect(delays == [40_000, 120_000, 150_000, WakeupModerator.delayNanosecondsMax])
  }
}

struct ReplyPollingTests {
  private var polling = ReplyPolling()
  private var now: UInt64 = 1 << 40

  @discardableResult
  private mutating func receive(
    _ arrival: ReplyPolling.Arrival, after gap: UInt64 = 1000
  ) -> ReplyPolling.Action {
    now += gap
    polling.record(arrival, from: now, to: now)
    return polling.takeAction(at: now)
  }

  private mutating func exchange(replyAfter gap: UInt64 = 1000) -> [ReplyPolling.Action] {
    [receive(.request), receive(.reply, after: gap)]
  }

  @Test mutating func pollsOnlyAfterARequestAndWhileRepliesAreQuick() {
    let gaps = [1000, 1000, ReplyPolling.windowTicks, ReplyPolling.windowTicks, 1000, 1000]
    let actions = gaps.map { exchange(replyAfter: $0) }
    #expect(actions.map(\.first) == [.sleep, .yield, .yield, .sleep, .sleep, .yield])
    #expect(actions.allSatisfy { $0.last == .sleep })
  }

  @Test mutating func trafficWithoutRepliesIsNotPolledFor() {
    _ = exchange()
    receive(.request)
    let actions = (0..<10).map { _ in receive(.request) }
    #expect(actions.allSatisfy { $0 == .sleep })
  }

  @Test mutating func pollingYieldsRegularlyAndEnds() {
    _ = exchange()
    receive(.request)
    let times = [1, ReplyPolling.yieldIntervalTicks, ReplyPolling.windowTicks]
    let start = now
    let actions = times.map { polling.takeAction(at: start + $0) }
    #expect(actions == [.poll, .yield, .sleep])
  }

  @Test(arguments: [1, 2])
  mutating func repeatedStallsSuspendPolling(stalls: Int) {
    for _ in 0..<stalls { _ = exchange(replyAfter: ReplyPolling.stallTicks.lowerBound) }
    _ = exchange()
    let soon = exchange()
    now += ReplyPolling.suspensionTicks
    let later = exchange()
    #expect(soon[0] == (stalls == 2 ? .sleep : .yield) && later[0] == .yield)
  }
}
