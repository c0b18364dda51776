// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import Dataplane

struct CorePlacementTests {
  private var placement = CorePlacement(cores: [1, 2, 3, 0])

  init() { for core in [1, 2] { placement.addWorker(on: core) } }

  /// Returns the cores to which the first worker is pinned.
  private mutating func observe(_ allowed: [Int], waits: [Bool] = [false]) -> [Int] {
    waits.compactMap { placement.observe(0, .init(allowed: allowed, isWaiting: $0)) }
  }

  private mutating func starve(on core: Int) -> [Int] {
    observe([core], waits: [true, true, true, true])
  }

  @Test mutating func starvedWorkerMovesAndReturnsOnceItsCoreHasBeenIdle() {
    #expect(placement.otherCores == [0, 3])
    let moves = [observe([1], waits: [true, true, true, false, true, false]), starve(on: 1)]
    #expect(moves == [[], [3]] && placement.otherCores == [0])
    let idle: [Set<Int>] = [[1], [1], [1], [1], [0], [1], [1], [1], [1], [1]]
    let returned = idle.map { placement.recordIdle($0) }
    #expect(returned.firstIndex(of: [0]) == 9 && placement.workerCores == [1, 2])
  }

  @Test mutating func workerSharesACoreWhenNoneIsFreeAndNeverGivesUp() {
    let moves = [1, 3, 0, 2].map { starve(on: $0) }
    #expect(moves == [[3], [0], [2], [3]] && placement.otherCores == [0, 1, 2, 3])
  }

  @Test mutating func singleCoreOfTasksetIsKeptAndAWiderMaskIsNarrowed() {
    let kept = observe([0])
    #expect(kept.isEmpty && placement.workerCores == [0, 2])
    let moves = [observe([2, 3]), observe([0, 1, 2, 3])]
    #expect(moves == [[3], [1]])
  }
}
