// SPDX-License-Identifier: Apache-2.0

import CLinux
import CLaboratory
import Forwarding
import Foundation
import Inet
import Synchronization
import Tables

/// Measures the time to move a MAC address and publish a snapshot.
package struct TableUpdateBenchmark: ~Copyable {
  private let workload: LookupWorkload
  private var table: MACLookupBenchmark
  private var random = SeededRandom(seed: 2)
  private var round = 0

  /// The number of updates timed together.
  package static let count = 64

  package init(entries: Int) throws {
    workload = LookupWorkload(entries: entries, seed: 1)
    table = try MACLookupBenchmark(workload)
  }

  /// The snapshot size in bytes.
  package var length: Int { table.length }

  /// Starts a concurrent snapshot reader on `core`, as worker 1.
  package func startReader(core: Int) -> BusySnapshotReader {
    BusySnapshotReader(
      memory: table.memory, keys: workload.stations.prefix(4096).map(SnapshotTableKey.station),
      core: core)
  }

  /// Publishes single-entry updates for `seconds`.
  package mutating func publish(seconds: Double, in run: ScenarioRun) throws -> Sample {
    try MedianTimer.measure(seconds: seconds, items: TableUpdateBenchmark.count, in: run) {
      for _ in 0..<TableUpdateBenchmark.count {
        let number = random.number(below: workload.stations.count)
        round &+= 1
        table.move(number, mac: workload.stations[number], round: round)
      }
    }
  }
}

/// A thread that reads snapshots continuously, like a busy worker.
package final class BusySnapshotReader: Sendable {
  private let isStopping = Atomic<Bool>(false)
  private let hasEnded = DispatchSemaphore(value: 0)

  init(memory: SnapshotMemory, keys: [UInt64], core: Int) {
    let hasBegun = DispatchSemaphore(value: 0)
    Thread { [self] in
      _ = clinux_pin_thread(UInt32(core))
      let reader = SnapshotReader(memory: memory, worker: 1)
      reader.goOnline()
      hasBegun.signal()
      var next = 0
      while !isStopping.load(ordering: .relaxed) {
        let stations = reader.refresh().stations
        for _ in 0..<64 {
          next = (next + 1) % keys.count
          _ = stations.value(for: keys[next])
        }
      }
      reader.goOffline()
      hasEnded.signal()
    }.start()
    hasBegun.wait()
  }

  /// Stops the thread and waits for it to exit.
  package func end() {
    isStopping.store(true, ordering: .relaxed)
    hasEnded.wait()
  }
}

/// The `copy` baseline: a memcpy the size of the whole snapshot.
package final class SnapshotCopyBaseline {
  private let handle: UInt64

  package init(length: Int) throws {
    handle = cprobe_make_copier(UInt64(length))
    guard handle != 0 else {
      throw ScenarioError(.unavailable, "there is no memory for two copies of \(length) bytes")
    }
  }

  deinit {
    if handle != 0 { cprobe_free_copier(handle) }
  }

  /// Copies repeatedly for `seconds` and returns the median time.
  package func copy(seconds: Double, in run: ScenarioRun) throws -> Sample {
    try MedianTimer.measure(seconds: seconds, items: 1, in: run) { cprobe_copy(handle) }
  }
}
