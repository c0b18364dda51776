// SPDX-License-Identifier: Apache-2.0

internal import Forwarding

/// How busy each worker was between the last two looks, a second apart.
struct WorkerLoads {
  private struct Load {
    var busyTicks: UInt64 = 0
    var ticks: UInt64 = 0
    var percent = 0.0
  }

  private var loads: [Load] = []

  /// Looks at all workers.
  mutating func measure(_ workers: [WorkerStatus]) {
    if loads.count != workers.count { loads = workers.map { _ in Load() } }
    for (index, worker) in workers.enumerated() {
      let busy = worker.counters[WorkerCounter.busyTicks.rawValue]
      let passed = worker.ticks &- loads[index].ticks
      if loads[index].ticks != 0, passed > 0 {
        loads[index].percent = Double(busy &- loads[index].busyTicks) * 100 / Double(passed)
      }
      loads[index].busyTicks = busy
      loads[index].ticks = worker.ticks
    }
  }

  /// A worker's busy share of its time; 0 if it was not looked at yet.
  func percent(of worker: Int) -> Double { worker < loads.count ? loads[worker].percent : 0 }
}
