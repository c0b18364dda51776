// SPDX-License-Identifier: Apache-2.0

import Forwarding
import Testing

@testable import Dataplane

/// Runs the scaler against workers whose load is the demand of their buckets.
struct WorkerScalerTests {
  private var scaler = WorkerScaler()
  private var changeCount = 0

  private var count: Int { scaler.assignment.count }

  /// `demand` is in cores, by bucket. Each step is 100 ms.
  private mutating func run(
    _ demand: [Int: Double], steps: Int, ceiling: Int = 63, isSwamped: Bool = false
  ) {
    for _ in 0..<steps {
      let old = scaler.assignment
      var loads = Array(repeating: 0.0, count: count)
      for (bucket, load) in demand { loads[old.owners[bucket]] += load }
      let sample = WorkerScaler.Sample(
        seconds: 0.1, loads: loads.map { min($0, 1) },
        work: old.owners.indices.map { UInt64(1000 * demand[$0, default: 0]) },
        hasLongBacklog: isSwamped)
      guard let next = scaler.propose(after: sample, ceiling: ceiling) else { continue }
      expectValidMove(from: old, to: next)
      scaler.adopt(next)
      changeCount += 1
    }
  }

  /// Workers that wait for each other would never finish a move.
  private func expectValidMove(from old: WorkerScaler.Assignment, to next: WorkerScaler.Assignment)
  {
    let moves = zip(old.owners, next.owners).filter { $0 != $1 }
    #expect(Set(moves.map(\.0)).isDisjoint(with: moves.map(\.1)))
    #expect(next.owners.allSatisfy { $0 < next.count })
  }

  private func streams(_ count: Int, each load: Double) -> [Int: Double] {
    Dictionary(uniqueKeysWithValues: (0..<count).map { ($0, load) })
  }

  @Test mutating func countDoublesToTheCeilingAndFallsAfterQuietSeconds() {
    run(streams(40, each: 1), steps: 4, ceiling: 8)
    #expect(count == 8)
    run(streams(40, each: 1), steps: 300, ceiling: 8)
    #expect(changeCount == 3)
    run([:], steps: 95)
    #expect(count == 8)
    run([:], steps: 200)
    #expect(scaler.assignment == WorkerScaler.Assignment())
  }

  @Test(arguments: [3, 40]) mutating func longBacklogStartsSeveralWorkersAtOnce(streamCount: Int) {
    run(streams(streamCount, each: 1), steps: 2, isSwamped: true)
    #expect(count == min(streamCount, 8) && changeCount == 1)
  }

  @Test mutating func oneStreamAndOneBurstStartNoWorker() {
    run([3: 0.95, 100: 0.05], steps: 100)
    run([:], steps: 6)
    run(streams(40, each: 1), steps: 1)
    run(streams(40, each: 0.015), steps: 100)
    #expect(changeCount == 0)
  }

  @Test(arguments: 2...6) mutating func eachOfAFewStreamsGetsItsOwnWorker(streamCount: Int) {
    run(streams(streamCount, each: 1), steps: 300)
    #expect(count == streamCount)
    #expect(Set(scaler.assignment.owners.prefix(streamCount)).count == streamCount)
    run([streamCount - 1: 1], steps: 400)
    #expect(count == 1)
  }

  @Test(arguments: [0.85, 1.3, 2, 5, 11]) mutating func steadyLoadSettles(cores: Double) {
    run(streams(100, each: cores / 100), steps: 300)
    changeCount = 0
    run(streams(100, each: cores / 100), steps: 600)
    #expect(changeCount == 0 && Double(count) > cores && Double(count) < 2.5 * cores)
  }

  @Test mutating func manyLightWorkersDoNotMergeIntoAnOverloadedOne() {
    scaler.adopt(.init(count: 30, owners: (0..<PuntSteering.bucketCount).map { $0 % 30 }))
    run(streams(30, each: 0.045), steps: 300)
    #expect(count == 3 && changeCount == 1)
  }

  @Test func churnAlwaysChangesTheCount() {
    var assignment = WorkerScaler.Assignment()
    var counts: Set<Int> = []
    for step in 0..<100 {
      let next = assignment.churned(step: step, counts: 1...5)
      expectValidMove(from: assignment, to: next)
      #expect(next.count != assignment.count)
      counts.insert(next.count)
      assignment = next
    }
    #expect(counts == Set(1...5))
  }

  @Test func recipientWaitsForAllDonorsButNotBeyondTheGracePeriod() throws {
    let tables = try SharedWorkerTables(sharesLanes: true)
    defer { withExtendedLifetime(tables) {} }
    let move = tables.bucketMove
    var (recipient, bystander) = (BucketFence(move, worker: 0), BucketFence(move, worker: 3))
    move.begin(donors: 0b110, recipients: 1)
    move.recordTableChange(at: 0)
    recipient.recordRead(at: 100)
    bystander.recordRead(at: 100)
    move.recordCleared(1, at: 100)
    move.recordCleared(2, at: 99)
    #expect([recipient.mayForward(), bystander.mayForward()] == [false, true])
    move.recordCleared(2, at: 100)
    #expect([recipient.mayForward(), move.isComplete] == [true, false])
    for donor in 1...2 { move.recordCleared(donor, at: BucketMove.graceNanoseconds) }
    recipient.recordRead(at: 1 << 40)
    #expect([recipient.mayForward(), move.isComplete] == [true, true])
  }
}
