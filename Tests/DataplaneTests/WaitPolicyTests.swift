// SPDX-License-Identifier: Apache-2.0

import Forwarding
import Testing

@testable import Dataplane

/// Drives a `WaitPolicy` as a worker's loop does, on a clock of 2 GHz.
private struct SimulatedWorker {
  var policy: WaitPolicy
  var now: UInt64 = 1 << 40
  /// The state of the worker's queues, which is the same in every iteration.
  var state = WaitPolicy.Iteration(started: 0, ended: 0)
  /// Whether another thread takes the core at each probe.
  var hasRival = false
  private var switches: UInt64 = 1000
  /// The last action, which has begun but has not ended.
  private(set) var action = WaitPolicy.Action.iterate

  init(mode: IdleMode = .adaptive, hasCPUQuota: Bool = false) {
    policy = WaitPolicy(mode: mode, hasCPUQuota: hasCPUQuota)
  }

  var isAsleep: Bool { if case .sleep = action { true } else { false } }

  /// Runs one iteration, which takes 2 µs with frames and 1 µs without.
  @discardableResult
  mutating func iterate(
    _ arrivals: Arrivals = Arrivals(), frames: Int = 0, areData: Bool = true
  ) -> WaitPolicy.Action {
    if case .sleep(let delay) = action {
      policy.recordWakeup(at: now, delayEndedAt: delay > 0 ? now : nil)
    }
    if areData { state.dataFrameTotal += UInt64(frames) }
    state.started = now
    now += frames > 0 ? 4000 : 2000
    state.ended = now
    state.frameCount = frames
    state.arrivals = arrivals
    action = policy.action(after: state)
    if action == .probe {
      if hasRival { switches += 1 }
      policy.recordProbe(switches: switches, at: now)
    }
    return action
  }

  /// Lets time pass. Returns the microseconds for which the worker has stayed awake.
  @discardableResult
  mutating func idle(microseconds: UInt64) -> UInt64 {
    let start = now
    while now < start + microseconds * 2000, !isAsleep { iterate() }
    defer { now = max(now, start + microseconds * 2000) }
    return (now - start) / 2000
  }

  /// Receives small packets after a wait. Returns the next action.
  @discardableResult
  mutating func receive(
    from source: Arrivals.Source = .underlay, after wait: UInt64 = 0, count: Int = 1,
    length: Int = 100
  ) -> WaitPolicy.Action {
    idle(microseconds: wait)
    var arrivals = Arrivals()
    arrivals.add(
      packetCount: count, bytes: UInt64(count * length), isGSO: length > 1500, from: source)
    return iterate(arrivals, frames: count)
  }

  /// A request and its reply. Returns the action after the request.
  @discardableResult
  mutating func exchange(replyAfter wait: UInt64 = 30) -> WaitPolicy.Action {
    defer { receive(after: wait) }
    return receive(from: container, after: 20)
  }

  /// Carries one client's requests for 20 ms.
  mutating func warmUp() { for _ in 0..<400 { exchange() } }

  static func loaded(hasRival: Bool = false) -> SimulatedWorker {
    var worker = SimulatedWorker()
    worker.hasRival = hasRival
    worker.warmUp()
    return worker
  }
}

private let container = Arrivals.Source.accessPort(slot: 1)
private let plainSleep = WaitPolicy.Action.sleep(delayNanoseconds: 0)
private let delayedSleep = WaitPolicy.Action.sleep(delayNanoseconds: 120_000)

struct WaitPolicyTests {
  // MARK: Load

  @Test(arguments: [[60, 5000], [60, 420], [10, 10, 30, 10, 2600]] as [[UInt64]])
  func atADictatedRateTheWorkerSleepsAfterEachFrame(waits: [UInt64]) {
    var worker = SimulatedWorker()
    let actions = repeatElement(waits, count: 500).joined().map { worker.receive(after: $0) }
    #expect(actions.allSatisfy { $0 == plainSleep })
  }

  @Test func controlFramesAreNoLoad() {
    var worker = SimulatedWorker()
    let actions = (0..<500).map { _ in worker.iterate(frames: 1, areData: false) }
    #expect(actions.allSatisfy { $0 == plainSleep })
  }

  @Test func pollingOutlastsAStallButNotTheLoad() {
    var worker = SimulatedWorker.loaded()
    let actions = (0..<3).map { _ in worker.receive(after: 100_000) }
    #expect(actions == [.iterate, plainSleep, plainSleep])
  }

  @Test func aQuotaIsNotSpentOnPolling() {
    var worker = SimulatedWorker(hasCPUQuota: true)
    let actions = (0..<500).map { _ in worker.exchange() }
    #expect(actions.allSatisfy { $0 == plainSleep })
  }

  // MARK: A core of its own

  @Test func onlyDataFramesOutsideOfAStreamStartAPoll() {
    var worker = SimulatedWorker.loaded()
    let afterData = worker.idle(microseconds: 600)
    worker.iterate(frames: 1, areData: false)
    let afterControl = worker.idle(microseconds: 100)
    worker.receive(length: 60_000)
    worker.receive(from: container, after: 100)
    let afterAcknowledgement = worker.idle(microseconds: 600)
    #expect([afterData, afterControl, afterAcknowledgement] == [525, 2, 2])
  }

  @Test func pollingResumesAfterAStream() {
    var worker = SimulatedWorker.loaded()
    worker.receive(count: 16, length: 1400)
    let during = worker.idle(microseconds: 100)
    worker.warmUp()
    let after = worker.idle(microseconds: 600)
    #expect([during, after] == [2, 525])
  }

  @Test func aSpinningWorkerPausesAndNeverSleepsOrYields() {
    var worker = SimulatedWorker(mode: .spin, hasCPUQuota: true)
    for _ in 0..<2 {
      worker.receive()
      let actions = (1...2000).map { _ in worker.iterate() }
      #expect(actions == (1...2000).map { .pause(min($0, 16)) })
    }
  }

  @Test func aBypassPortKeepsItsWorkerPollingAtAnyLoadAndOnAnyCore() {
    var worker = SimulatedWorker.loaded(hasRival: true)
    worker.state.hasBypassPort = true
    worker.now += WaitTime.verdict
    let times = (0..<20).map { _ in
      worker.receive()
      return worker.idle(microseconds: 5000)
    }
    #expect(times.allSatisfy { $0 == 525 } && !worker.policy.sharesCore)
  }

  // MARK: Other threads on the core

  @Test func frequentPreemptionsMarkTheCoreAsSharedAndRareOnesDoNot() {
    var worker = SimulatedWorker.loaded()
    for _ in 0..<20 {
      worker.hasRival = true
      for _ in 0..<5 { worker.exchange() }
      worker.hasRival = false
      for _ in 0..<2 { worker.warmUp() }
      #expect(!worker.policy.sharesCore)
    }
    worker.hasRival = true
    worker.warmUp()
    #expect(worker.policy.sharesCore && worker.isAsleep)
  }

  @Test(arguments: [true, false])
  func theVerdictIsTestedAfterASecond(rivalStays: Bool) {
    var worker = SimulatedWorker.loaded(hasRival: true)
    worker.hasRival = rivalStays
    for _ in 0..<40 { worker.warmUp() }
    #expect(worker.policy.sharesCore)
    for _ in 0..<20 { worker.warmUp() }
    #expect(worker.policy.sharesCore == rivalStays && worker.isAsleep == rivalStays)
  }

  // MARK: Replies

  @Test func aSharedCorePollsOnlyAfterARequestAndWhileRepliesAreQuick() {
    var worker = SimulatedWorker.loaded(hasRival: true)
    let actions = [30, 300, 300, 30, 30].map { worker.exchange(replyAfter: $0) }
    #expect(actions == [.yield, .yield, plainSleep, plainSleep, .yield] && worker.isAsleep)
  }

  @Test func trafficWithoutRepliesIsNotPolledFor() {
    var worker = SimulatedWorker.loaded(hasRival: true)
    let actions = (0..<10).map { _ in worker.receive(from: container, after: 50) }
    #expect(actions == [.yield] + repeatElement(plainSleep, count: 9))
  }

  @Test func pollingForAReplyYieldsRegularlyAndEnds() {
    var worker = SimulatedWorker.loaded(hasRival: true)
    var actions = [worker.receive(from: container)]
    while !worker.isAsleep, actions.count < 1000 { actions.append(worker.iterate()) }
    #expect(actions.count == 264 && actions.count { $0 == .yield } == 8)
  }

  @Test(arguments: [1, 2])
  func repeatedStallsSuspendPollingForReplies(stalls: Int) {
    var worker = SimulatedWorker.loaded(hasRival: true)
    for _ in 0..<stalls { worker.exchange(replyAfter: 3000) }
    worker.warmUp()
    let soon = worker.exchange()
    for _ in 0..<15 { worker.warmUp() }
    let later = worker.exchange()
    #expect(soon == (stalls == 2 ? plainSleep : .yield) && later == .yield)
  }

  // MARK: Moderation

  @Test(arguments: [1, 4, WakeupModerator.burstCount - 1])
  func fewClientsAreNeverDelayed(clients: Int) {
    var worker = SimulatedWorker(hasCPUQuota: true)
    let actions = (0..<200).map {
      worker.receive(from: $0 / clients % 2 == 0 ? container : .underlay)
    }
    #expect(!actions.contains(delayedSleep))
  }

  @Test func packetsThatAreFarApartOrLargeOrArriveTogetherAreNeverDelayed() {
    var worker = SimulatedWorker(hasCPUQuota: true)
    let apart = (0..<50).map { _ in worker.receive(from: container, after: 15) }
    let large = (0..<50).map { _ in worker.receive(count: 8, length: 1400) }
    let together = (0..<50).map {
      worker.receive(from: $0 % 2 == 0 ? container : .underlay, count: 32)
    }
    let mixed = (0..<50).map { _ in worker.receive(from: .mixed) }
    #expect((apart + large + together + mixed).allSatisfy { $0 == plainSleep })
  }

  @Test func aBurstDelaysWakeupsForAWhileButNotThoseOfAStream() {
    var worker = SimulatedWorker(hasCPUQuota: true)
    let burst = (0..<WakeupModerator.burstCount).map { _ in worker.receive(from: container) }
    #expect(burst.firstIndex(of: delayedSleep) == burst.count - 1)
    let actions = [
      worker.iterate(), worker.receive(), worker.receive(length: 60_000),
      worker.receive(after: 3000), worker.receive(after: 9000),
    ]
    #expect(actions == [plainSleep, delayedSleep, plainSleep, delayedSleep, plainSleep])
  }

  @Test func aChosenDelayIsNoWait() {
    var worker = SimulatedWorker.loaded(hasRival: true)
    for _ in 0..<20 {
      for _ in 0..<WakeupModerator.burstCount { worker.receive(from: container) }
      for _ in 0..<8 { worker.receive(after: 1000) }
    }
    worker.receive(after: 9000)
    let actions = (0..<2).map { _ in worker.exchange() }
    #expect(actions.last == .yield)
  }

  // MARK: Overload

  @Test func onlyAWorkerWithoutAnIdleMomentIsOverloaded() {
    var worker = SimulatedWorker(mode: .spin)
    let steps: [(frames: Int, ticks: UInt64)] = [
      (0, 0), (600, 0), (1, WaitTime.period), (1, WaitTime.window), (0, 0), (64, WaitTime.verdict),
    ]
    let states = steps.map {
      worker.now += $0.ticks
      worker.iterate(frames: $0.frames)
      return worker.policy.overloadPeriod != nil
    }
    #expect(states == [false, false, false, true, false, false])
  }

  @Test func slicesAreShortUntilASecondAfterALastingOverload() {
    var worker = SimulatedWorker(hasCPUQuota: true)
    worker.warmUp()
    worker.state.mayHaveWork = true
    for _ in 0..<10_000 { worker.receive(count: 64) }
    #expect(worker.policy.overloadPeriod == nil && !worker.policy.wantsShortSlices(at: worker.now))
    for _ in 0..<70_000 { worker.receive(count: 64) }
    let states = [0, WaitTime.verdict / 2, WaitTime.verdict].map {
      worker.policy.wantsShortSlices(at: worker.now + $0)
    }
    #expect(states == [true, true, false])
  }

  // MARK: Work that no descriptor signals

  @Test(arguments: [true, false])
  func aWorkerWithUnsignalledWorkNeverSleepsUntilAFrameArrives(hasRival: Bool) {
    var worker = SimulatedWorker.loaded(hasRival: hasRival)
    worker.state.mustStayAwake = true
    worker.receive()
    let time = worker.idle(microseconds: 5000)
    worker.state.mustStayAwake = false
    worker.state.isMovingBuckets = true
    let actions = [worker.iterate(frames: 1), worker.iterate()]
    #expect(time == 5000 && actions == [.iterate, .nap(nanoseconds: 100_000)])
  }
}
