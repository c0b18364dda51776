// SPDX-License-Identifier: Apache-2.0

import APICore
import Forwarding
import Testing

@testable import ControlPlane

struct WorkerOverloadTests {
  private var loads = WorkerLoads()
  private var lostCount: UInt64 = 0
  private var worker = WorkerStatus(
    core: 1, counters: Array(repeating: 0, count: WorkerCounter.blockCount), frameCount: 1,
    isSpinning: false, isSleeping: false, ticks: 0)

  /// Offers 100 frames a second, and returns the problems afterwards.
  private mutating func run(seconds: Int, busy: UInt64, lost: UInt64, ceiling: Int = 1) -> String {
    for _ in 0..<seconds {
      worker.ticks += 100
      worker.counters[WorkerCounter.busyTicks.rawValue] += busy
      worker.counters[WorkerCounter.received.rawValue] += 100 - lost
      lostCount += lost
      loads.measure([worker]) { [lostCount] in lostCount }
    }
    return loads.problems(WorkerScalingStatus(ceiling: ceiling)).map(\.message).joined()
  }

  @Test mutating func onlyLastingLossAtABusyWorkerIsAProblem() {
    let texts = [
      run(seconds: 20, busy: 20, lost: 70), run(seconds: 20, busy: 100, lost: 1),
      run(seconds: 4, busy: 100, lost: 70), run(seconds: 1, busy: 100, lost: 70),
      run(seconds: 1, busy: 100, lost: 70, ceiling: 8), run(seconds: 12, busy: 0, lost: 0),
    ]
    #expect(texts.map(\.isEmpty) == [true, true, true, false, false, true])
    #expect(texts[3].hasPrefix("worker 0 is overloaded, and 70 %"))
    #expect(texts[3].contains("more cores") && texts[4].contains("more connections"))
  }
}
