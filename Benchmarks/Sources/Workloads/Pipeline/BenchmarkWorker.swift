// SPDX-License-Identifier: Apache-2.0

import CLinux
import Forwarding
import Foundation
import Synchronization

/// A pinned worker with private ports and frame memory, which can share tables with other workers.
package final class BenchmarkWorker: Sendable {
  private let core: Int
  private let way: Mutex<FullPipelineBenchmark>

  /// Creates new forwarding tables unless `tables` is given.
  package init(
    _ options: WorkerFixture.Options, sharing tables: PipelineTables? = nil, index: Int,
    core: Int
  ) throws {
    self.core = core
    way = Mutex(try FullPipelineBenchmark(options, sharing: tables, index: index))
  }

  package var tables: PipelineTables { way.withLock { $0.pipeline.tables } }

  /// Returns the number of frames unaccounted for.
  package func lost() throws -> Int { try way.withLock { way throws in try way.lost() } }

  /// Runs the workers concurrently for `seconds` and combines their results.
  package static func measure(
    _ lanes: [BenchmarkWorker], seconds: Double, in run: ScenarioRun
  ) throws -> WorkerSamples {
    let gate = StartBarrier(count: lanes.count)
    let outcomes = Mutex<[Result<[UInt64], any Error>]>([])
    let ended = DispatchSemaphore(value: 0)
    for lane in lanes {
      Thread.detachNewThread {
        let outcome = Result { try lane.run(seconds: seconds, gate: gate, run) }
        outcomes.withLock { $0.append(outcome) }
        ended.signal()
      }
    }
    for _ in lanes { ended.wait() }
    let burdens = try outcomes.withLock { try $0.map { try $0.get() } }
    return WorkerSamples(burdens)
  }

  private func run(seconds: Double, gate: StartBarrier, _ run: ScenarioRun) throws -> [UInt64] {
    guard clinux_pin_thread(UInt32(core)) == 0 else {
      gate.abandon()
      throw ScenarioError(.unavailable, "a worker cannot be pinned to core \(core)")
    }
    return try way.withLock { way throws in
      do {
        return try BenchmarkWorker.run(&way, seconds: seconds, gate: gate, run)
      } catch {
        gate.abandon()
        throw error
      }
    }
  }

  private static func run(
    _ way: inout FullPipelineBenchmark, seconds: Double, gate: StartBarrier, _ run: ScenarioRun
  ) throws -> [UInt64] {
    var bursts: [UInt64] = []
    for _ in 0..<8 { _ = try way.burst() }
    gate.begin()
    let end = Stopwatch.now + UInt64(seconds * 1e9)
    while !gate.isAbandoned {
      try run.check()
      let took = try way.burst()
      // Discard a burst that runs past the deadline.
      guard Stopwatch.now < end || bursts.isEmpty else { break }
      bursts.append(took)
    }
    // Keep up the load until the other workers finish.
    gate.finish()
    while !gate.haveAllFinished { _ = try way.burst() }
    return bursts
  }
}

/// The combined results of concurrent workers. A sample's duration is the mean time in the worker
/// loop, so its rate is the sum of the workers' rates.
package struct WorkerSamples: Equatable, Sendable {
  /// The result over all bursts.
  package let whole: Sample
  /// The result based on each worker's median burst time.
  package let middle: Sample

  /// `lanes` holds each worker's burst times in nanoseconds. None may be empty.
  package init(_ lanes: [[UInt64]]) {
    let frames = lanes.reduce(0) { $0 + $1.count } * WorkerFixture.burst
    let spent = lanes.reduce(0) { $0 + Double($1.reduce(0, +)) }
    whole = Sample(frames: frames, seconds: spent / Double(lanes.count) / 1e9)
    let rate = lanes.reduce(0) { sum, bursts in
      var bursts = bursts
      return sum + 1e9 / WorkerFixture.perFrame(&bursts)
    }
    middle = Sample(frames: frames, seconds: Double(frames) / rate)
  }
}

/// Starts threads simultaneously and tracks when all have finished.
private final class StartBarrier: Sendable {
  private let count: Int
  private let begun = Atomic<Int>(0)
  private let finished = Atomic<Int>(0)
  private let abandoned = Atomic<Bool>(false)

  init(count: Int) { self.count = count }

  /// Spins until all threads have arrived.
  func begin() {
    begun.wrappingAdd(1, ordering: .acquiringAndReleasing)
    while begun.load(ordering: .acquiring) < count, !isAbandoned {}
  }

  func finish() { finished.wrappingAdd(1, ordering: .acquiringAndReleasing) }

  /// Releases all waiters after a thread fails.
  func abandon() { abandoned.store(true, ordering: .relaxed) }

  var isAbandoned: Bool { abandoned.load(ordering: .relaxed) }

  var haveAllFinished: Bool {
    finished.load(ordering: .acquiring) >= count || isAbandoned
  }
}
