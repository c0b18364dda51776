// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import Dataplane

struct QueueControllerTests {
  /// A controller that sees one GSO packet of a heavy flow in each millisecond.
  private struct Queue {
    var controller = QueueController()
    var milliseconds: UInt64 = 1000

    /// Returns the number of signals. The wait is in milliseconds.
    mutating func run(
      _ duration: UInt64, bytesPerMillisecond rate: UInt64 = 100_000, wait: (UInt64) -> UInt64
    ) -> Int {
      (0..<duration).count { step in
        milliseconds += 1
        let sample = QueueSample(
          wait: wait(step) * 1_000_000, length: wait(step) * rate, bytesPerMillisecond: rate)
        controller.record(sample, at: milliseconds * 1_000_000)
        return controller.takeSignal(frameCount: 44)
      }
    }
  }

  @Test func burstsAndShortQueuesGetNoSignal() {
    var queue = Queue()
    #expect(queue.run(1000) { _ in 5 } == 0)
    #expect(queue.run(1000) { $0 % 100 } == 0)
    #expect(queue.run(1000, bytesPerMillisecond: 100) { _ in 500 } == 0)
  }

  @Test func backlogOfAStallDrainsWithoutLossAtNineTenthsOfTheCapacity() {
    var queue = Queue()
    #expect(queue.run(2000) { 200 - $0 / 10 } == 0)
  }

  @Test func stallDoesNotCountAsAnInterval() {
    var queue = Queue()
    #expect(queue.run(10) { _ in 8 } == 0)
    queue.milliseconds += 200
    #expect(queue.run(50) { 200 - 4 * $0 } == 0)
  }

  @Test(arguments: [(6, 15...18), (10, 70...80), (20, 500...640)] as [(UInt64, ClosedRange<Int>)])
  func signalsPerSecondGrowWithTheStandingWait(wait: UInt64, expected: ClosedRange<Int>) {
    var queue = Queue()
    #expect(queue.run(100) { _ in wait } == 0)
    let count = queue.run(1000) { _ in wait }
    #expect(expected ~= count && !queue.controller.isOverloaded, "\(count)")
    #expect(queue.run(100) { $0 == 0 ? 1 : wait } == 0)
  }

  @Test func sendersThatIgnoreSignalsAreLimitedByTime() {
    var queue = Queue()
    _ = queue.run(150) { _ in 60 }
    #expect(!queue.controller.isOverloaded && queue.controller.limit(capacity: 1 << 24) == nil)
    _ = queue.run(20_000) { _ in 60 }
    #expect(queue.controller.isOverloaded && queue.controller.limit(capacity: 1 << 24) == 3_000_000)
    _ = queue.run(1000) { _ in 15 }
    #expect(queue.controller.limit(capacity: 1 << 24) == 3_000_000)
    _ = queue.run(1000) { $0 == 0 ? 1 : 15 }
    #expect(queue.controller.limit(capacity: 1 << 24) == nil)
  }

  /// As in a punt queue, a frame's wait is known only once that frame is read.
  @Test func aFloodsQueueStaysShortOnceItIsLimited() {
    var controller = QueueController()
    var sample = QueueSample(bytesPerMillisecond: 200_000)
    var sampled: (arrival: UInt64, wait: UInt64) = (0, 0)
    var waits: Set<UInt64> = []
    for time in UInt64(0)..<10_000 {
      let share = (controller.limit(capacity: 1 << 24) ?? 1 << 24) / 2
      sample.length = max(sample.length, share + 200_000) - 200_000
      if time >= sampled.arrival + sampled.wait {
        (sample.wait, sampled) = (sampled.wait * 1_000_000, (time, sample.length / 200_000))
      }
      controller.record(sample, at: time * 1_000_000)
      if time > 3000 { waits.insert(sampled.wait) }
    }
    #expect(waits == [15])
  }

  @Test func sendersThatRespondToSignalsAreNotLimited() {
    var queue = Queue()
    _ = queue.run(5000) { $0 % 2000 < 1500 ? 40 : 22 }
    #expect(queue.controller.congestedIntervals > 40)
    #expect(queue.controller.limit(capacity: 1 << 24) == nil)
  }

  /// Reno flows in one FIFO that forwards 100 segments per millisecond.
  @Test func oneFlowGetsAboutAsMuchAsAnotherContainersThirtyTwo() {
    var controller = QueueController()
    var heavy = HeavyFlows()
    var windows = [Double](repeating: 10, count: 33)
    var (credits, reducedAt) = (windows, [UInt64](repeating: 0, count: 33))
    var (share, meanWait) = (0.0, 0.0)
    for time in UInt64(1)...20_000 {
      let queued = windows.reduce(0, +)
      let sample = QueueSample(wait: UInt64(queued * 10_000), length: UInt64(queued * 1400))
      controller.record(sample, at: time * 1_000_000)
      heavy.age(at: time * 1_000_000)
      for flow in windows.indices.map({ ($0 + Int(time)) % 33 }) {
        credits[flow] += 100 * windows[flow] / queued
        windows[flow] += 100 / queued
        let count = Int(credits[flow])
        credits[flow] -= Double(count)
        let packet = QueuedPacket(
          sender: flow == 0 ? 4 : 5, flow: UInt16(flow), length: count * 1400, frameCount: count)
        if count > 0, heavy.add(packet, to: 0),
          controller.isUrgent || !heavy.awaitsResponse(to: packet, in: 0),
          controller.takeSignal(frameCount: count)
        {
          heavy.recordSignal(to: packet, in: 0)
          guard time - reducedAt[flow] > UInt64(queued / 100) else { continue }
          (windows[flow], reducedAt[flow]) = (windows[flow] * 0.7, time)
        }
      }
      guard time > 10_000 else { continue }
      share += windows[0] / queued / 10_000
      meanWait += queued / 100 / 10_000
    }
    #expect(0.35...0.6 ~= share && meanWait < 20, "\(share) at \(meanWait) ms")
  }

  /// The larger sender has `packets` of ten in each millisecond.
  @Test(arguments: [(1, 6, 2), (32, 6, 1000), (1, 9, 1000)])
  func onlyALargeFlowWithACompetitorGetsTimeToRespond(flows: Int, packets: Int, signals: Int) {
    var heavy = HeavyFlows()
    var count = 0
    for step in 0..<20_000 {
      heavy.age(at: UInt64(step) * 100_000)
      let packet = QueuedPacket(
        sender: step % 10 < packets ? 4 : 5, flow: UInt16(step / 10 % flows), length: 60_000,
        frameCount: 44)
      _ = heavy.add(packet, to: 0)
      guard step >= 10_000, step % 10 == 0, !heavy.awaitsResponse(to: packet, in: 0) else {
        continue
      }
      heavy.recordSignal(to: packet, in: 0)
      count += 1
    }
    #expect(count == signals)
  }

  @Test func timerFindsTheWaitOfAFIFOAndInventsNoneBetweenRareSamples() {
    var timer = BacklogTimer()
    let waits = (UInt64(20)..<100).map {
      timer.sample(sent: $0 * 1000, unsent: 20_000, at: $0).wait
    }
    #expect(Set(waits.dropFirst(20)) == [20])
    #expect(timer.sample(sent: 100_000, unsent: 0, at: 100).wait == 0)
    for step in UInt64(2)..<5 {
      #expect(timer.sample(sent: step * 100_000, unsent: 90_000, at: step * 100).wait == 0)
    }
  }
}
