// SPDX-License-Identifier: Apache-2.0

import Dataplane
import Forwarding
import SimulatedPorts
import Tables

/// A stage that is measured by itself.
package enum PipelineStage: String, CaseIterable, Sendable {
  case receive, open, parse, learn, lookup, encapsulate, send

  /// The path used to measure this stage.
  package var way: PipelinePath { self == .open ? .decapsulate : .encapsulate }
}

/// Times each pipeline stage separately, running it over eight batches before the next stage.
package struct StageBenchmark: ~Copyable {
  private let pipeline: WorkerFixture
  private let ports: PortTable
  private let learnRing: RingMemory<MACLearnEvent>
  private let clockCost: UInt64
  private let origin: Location
  private var memory: FrameMemory
  private var learnEvents: LearnEventSender
  private let reader: SnapshotReader
  private var batches: [8 of Batch]
  /// How long each burst of the round took in each stage, in nanoseconds.
  private var bursts: [[UInt64]]

  /// Sets up a switch without a `Worker`, since the stages are called directly.
  package init(_ options: WorkerFixture.Options) throws {
    let pipeline = try WorkerFixture(options)
    let learnRing = try RingMemory<MACLearnEvent>(capacity: 64, name: "pktbench-hints")
    self.pipeline = pipeline
    self.learnRing = learnRing
    ports = pipeline.channels.ports
    learnEvents = LearnEventSender(ring: learnRing.producerHalf())
    memory = FrameMemory(memory: pipeline.channels.frames)
    reader = SnapshotReader(memory: pipeline.snapshots, worker: 0)
    origin = Location(pipeline.input.port)
    clockCost = Stopwatch.cost()
    batches = [8 of Batch] { _ in Batch() }
    bursts = PipelineStage.allCases.map { _ in [] }
    reader.goOnline()
    for port in [pipeline.input, pipeline.output] { ports.start(port.slot, memory: &memory) }
    _ = ports.flushQueues(memory: &memory)
  }

  /// Runs for `seconds`. Returns each stage's median nanoseconds per frame, in
  /// `PipelineStage.allCases` order.
  package mutating func round(seconds: Double, in run: ScenarioRun) throws -> [Double] {
    let wanted = UInt64(seconds * 1e9)
    for stage in bursts.indices { bursts[stage].removeAll(keepingCapacity: true) }
    var spent: UInt64 = 0
    repeat {
      try run.check()
      try pipeline.fill()
      let snapshot = reader.refresh()
      let started = Stopwatch.now
      receive()
      decide(snapshot)
      try send()
      spent += Stopwatch.now - started
      pipeline.drain()
    } while spent < wanted
    return bursts.indices.map { WorkerFixture.perFrame(&bursts[$0]) }
  }

  /// The difference between frames received and sent.
  package var lost: Int { abs(pipeline.arrivedCount - pipeline.leftCount) }

  private mutating func receive() {
    let started = Stopwatch.now
    for index in 0..<batches.count {
      ports.receive(pipeline.input.slot, into: &batches[index], memory: &memory)
      batches[index].begin(from: origin)
    }
    record(.receive, since: started)
  }

  private mutating func decide(_ snapshot: ForwardingSnapshot) {
    var started = Stopwatch.now
    if pipeline.input.kind == .underlay {
      for index in 0..<batches.count {
        DecapStage.process(&batches[index], memory: memory, snapshot: snapshot)
      }
      started = record(.open, since: started)
    }
    for index in 0..<batches.count {
      ParseStage.process(&batches[index], memory: memory, snapshot: snapshot)
    }
    started = record(.parse, since: started)
    for index in 0..<batches.count {
      LearnStage.process(
        &batches[index], snapshot: snapshot, reader: reader, learnEvents: &learnEvents)
    }
    started = record(.learn, since: started)
    for index in 0..<batches.count { LookupStage.process(&batches[index], snapshot: snapshot) }
    started = record(.lookup, since: started)
    for index in 0..<batches.count {
      EncapsulateStage.process(&batches[index], memory: &memory, snapshot: snapshot)
    }
    record(.encapsulate, since: started)
  }

  private mutating func send() throws {
    let expected = Verdict.forward(Location(pipeline.output.port))
    var isSent = true
    let started = Stopwatch.now
    for index in 0..<batches.count where batches[index].count > 0 {
      let slot = pipeline.output.slot
      let count = ports.send(&batches[index], from: 0, slot, memory: &memory)
      isSent = count == batches[index].count && batches[index].verdicts[0] == expected && isSent
    }
    _ = ports.flushQueues(memory: &memory)
    record(.send, since: started)
    guard isSent else {
      throw ScenarioError(.failed, "a frame was lost between stages; this is a bug")
    }
  }

  @discardableResult
  private mutating func record(_ stage: PipelineStage, since started: UInt64) -> UInt64 {
    let took = Stopwatch.now - started
    bursts[stage.index].append(took > clockCost ? took - clockCost : 0)
    return Stopwatch.now
  }
}

extension PipelineStage {
  package var index: Int {
    PipelineStage.allCases.firstIndex(of: self) ?? 0
  }
}
