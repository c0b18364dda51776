// SPDX-License-Identifier: Apache-2.0

import Dataplane
import Forwarding
import SimulatedPorts
import Tables
import Telemetry

/// Measures a worker from the RX ring to the TX ring.
package struct FullPipelineBenchmark: ~Copyable {
  package let pipeline: WorkerFixture
  private var worker: Worker
  /// How long each burst of the round took, in nanoseconds.
  private var bursts: [UInt64]

  /// Creates a switch with one worker. `index` is the worker's snapshot reader slot.
  package init(
    _ options: WorkerFixture.Options, sharing tables: PipelineTables? = nil, index: Int = 0
  ) throws {
    let pipeline = try WorkerFixture(options, sharing: tables)
    var commands = pipeline.channels.commandEnd()
    for port in [pipeline.input, pipeline.output] {
      guard commands.append(WorkerCommand(.startQueue, slot: port.slot)) else {
        throw ScenarioError(.failed, "the worker takes no command")
      }
    }
    commands.publish()
    self.pipeline = pipeline
    bursts = []
    worker = pipeline.channels.makeWorker(
      snapshot: pipeline.snapshots, index: index, learnEventFD: -1)
    _ = worker.runIteration()
  }

  /// Runs bursts for `seconds` of worker time. Returns the median burst's nanoseconds per frame.
  /// Filling and draining the rings is not timed.
  package mutating func round(seconds: Double, in run: ScenarioRun) throws -> Double {
    let wanted = UInt64(seconds * 1e9)
    var spent: UInt64 = 0
    bursts.removeAll(keepingCapacity: true)
    repeat {
      try run.check()
      let took = try burst()
      spent += took
      bursts.append(took)
    } while spent < wanted
    return WorkerFixture.perFrame(&bursts)
  }

  /// Forwards one burst and returns the nanoseconds spent in the worker loop.
  mutating func burst() throws -> UInt64 {
    try pipeline.fill()
    var drawn = 0
    let started = Stopwatch.now
    // A burst needs eight iterations. The limit guards against a stuck worker.
    for _ in 0..<64 where drawn < WorkerFixture.burst { drawn += worker.runIteration() }
    let took = Stopwatch.now - started
    guard drawn == WorkerFixture.burst else {
      throw ScenarioError(.failed, "the worker received \(drawn) frames of \(WorkerFixture.burst)")
    }
    pipeline.drain()
    return took
  }

  /// Returns the last round's totals, excluding preempted bursts (over eight times the median).
  package func steadySample() -> Sample {
    let sorted = bursts.sorted()
    let limit = 8 * (sorted.isEmpty ? 0 : sorted[sorted.count / 2])
    let steady = sorted.prefix { $0 <= limit }
    return Sample(
      frames: steady.count * WorkerFixture.burst, seconds: Double(steady.reduce(0, +)) / 1e9)
  }

  /// Returns the number of frames and chunks unaccounted for. Throws if frames were dropped or
  /// flooded.
  package mutating func lost() throws -> Int {
    // Reclaim the last TX completions.
    _ = worker.runIteration()
    guard let values = pipeline.channels.counters.values() else {
      throw ScenarioError(.failed, "the worker's counters cannot be read")
    }
    let account = FrameAccounting(values: values)
    let arrived = pipeline.arrivedCount
    let unexplained =
      abs(arrived - Int(account.received)) + abs(Int(account.sources) - Int(account.ends))
      + abs(Int(account.sent) - pipeline.leftCount)
      + abs(WorkerFixture.chunkCount - knownChunkCount)
    guard unexplained > 0 || Int(account.sent) == arrived else {
      throw ScenarioError(
        .failed,
        "\(arrived) frames arrived and \(account.sent) were sent; the others were dropped "
          + "for a reason, and figures of dropping mean nothing")
    }
    return unexplained
  }

  /// Chunks that are free or on a ring; all of them unless one leaked.
  private var knownChunkCount: Int {
    worker.framesFree + pipeline.input.chunkCount + pipeline.output.chunkCount
  }
}
