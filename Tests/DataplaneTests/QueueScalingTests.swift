// SPDX-License-Identifier: Apache-2.0

import Forwarding
import Testing

@testable import Dataplane

/// Runs the scaler against workers whose load is the demand of their queues.
struct QueueScalingTests {
  private var scaler = WorkerScaler()
  private var queues: [WorkerScaler.Queue] = []
  /// In cores, by queue.
  private var demands: [Double] = []
  private var changeCount = 0

  private var workers: [Int] { queues.map(\.worker) }
  private var count: Int { scaler.assignment.count }

  private mutating func add(
    _ demand: Double, on worker: Int = 0, partner: Int? = nil, isMovable: Bool = true,
    hasReceived: Bool = true
  ) {
    demands.append(demand)
    queues.append(
      .init(
        worker: worker, share: 0, isMovable: isMovable, hasReceived: hasReceived, partner: partner,
        isPartnerSteady: partner != nil))
  }

  /// Each step is 100 ms. `streams` is the demand of buckets.
  private mutating func run(steps: Int, counts: ClosedRange<Int>, streams: [Int: Double] = [:]) {
    if count < counts.lowerBound { scaler.adopt(.init(count: counts.lowerBound)) }
    for _ in 0..<steps {
      var loads = Array(repeating: 0.0, count: count)
      for (queue, demand) in zip(queues, demands) { loads[queue.worker] += demand }
      for (bucket, demand) in streams { loads[scaler.assignment.owners[bucket]] += demand }
      for index in queues.indices {
        queues[index].share = demands[index] / max(loads[queues[index].worker], 1e-9)
      }
      let sample = WorkerScaler.Sample(
        seconds: 0.1, loads: loads.map { min($0, 1) },
        work: (0..<PuntSteering.bucketCount).map { UInt64(1000 * streams[$0, default: 0]) },
        queues: queues, countMin: counts.lowerBound)
      guard let next = scaler.propose(after: sample, ceiling: counts.upperBound) else { continue }
      #expect(next.queueOwners.count == queues.count && counts.contains(next.count))
      for (index, worker) in next.queueOwners.enumerated() {
        #expect(worker < next.count && (queues[index].isMovable || worker == queues[index].worker))
        queues[index].worker = worker
      }
      scaler.adopt(next)
      changeCount += 1
    }
  }

  private var pairsAreTogether: Bool {
    queues.indices.allSatisfy { workers[$0] == workers[$0 ^ 1] }
  }

  @Test mutating func busyQueuesStartWorkersInPairsAndReturnWhenQuiet() {
    for index in 0..<8 { add(1, partner: index ^ 1) }
    run(steps: 300, counts: 1...4)
    #expect(Set(workers).count == 4 && pairsAreTogether && changeCount == 2)
    demands = demands.map { $0 / 100 }
    run(steps: 300, counts: 1...4)
    #expect(count == 1 && Set(workers) == [0])
  }

  @Test mutating func oneBusyQueueAmongIdleOnesMovesNothing() {
    add(1)
    for _ in 0..<100 { add(0) }
    run(steps: 100, counts: 1...4)
    #expect(changeCount == 0)
  }

  @Test mutating func fixedWorkersAreBalancedAndNeverStop() {
    for demand in [0.5, 0.4, 0, 0] { add(demand) }
    run(steps: 600, counts: 2...2)
    #expect(workers == [0, 1, 0, 0] && changeCount == 1)
    demands = [0, 0, 0, 0]
    run(steps: 600, counts: 2...2)
    #expect(changeCount == 1)
  }

  @Test mutating func otherWorkLeavesAQueueThatCannotMove() {
    add(0.4, isMovable: false)
    add(0.5)
    run(steps: 100, counts: 1...4)
    #expect(workers == [0, 1] && changeCount == 1)
  }

  @Test mutating func streamsOfContainersAndAQueueGetAWorkerEach() {
    add(1)
    run(steps: 100, counts: 1...8, streams: [0: 1, 1: 1])
    #expect(Set(workers + scaler.assignment.owners.prefix(2)).count == 3 && count == 3)
  }

  @Test mutating func partnersOnBusyWorkersAreBroughtTogether() {
    for index in 0..<8 { add(1, on: index % 4, partner: index ^ 1) }
    run(steps: 300, counts: 4...4)
    #expect(Set(workers).count == 4 && pairsAreTogether && changeCount == 1)
  }

  @Test mutating func receiverJoinsItsSenderButNotAgainAndAgain() {
    add(0.9, partner: 1)
    add(0.4, on: 1, hasReceived: false)
    run(steps: 2, counts: 2...2)
    #expect(workers == [0, 0])
    // Here most of the receiver's load does not come from that sender.
    demands = [0.9, 0.9]
    run(steps: 500, counts: 2...2)
    #expect(Set(workers) == [0, 1] && changeCount == 2)
  }

  @Test mutating func partnersAreNotSeparatedForAWorkerThatHasWork() {
    for index in 0..<4 { add(index < 2 ? 1 : 0.15, on: index / 2, partner: index ^ 1) }
    run(steps: 300, counts: 2...2)
    #expect(changeCount == 0)
  }

  @Test mutating func onePairThatFillsAWorkerIsSeparatedOnce() {
    for index in 0..<2 { add(1, partner: index ^ 1) }
    run(steps: 2000, counts: 1...4)
    #expect(Set(workers) == [0, 1] && changeCount == 1)
  }
}
