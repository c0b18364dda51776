// SPDX-License-Identifier: Apache-2.0

public import Forwarding
public import Sealing
public import Tables
public import Telemetry
public import Watching

/// Everything one worker needs, and the other ends of it; whoever holds the worker holds this.
public final class WorkerResources: Sendable {
  /// The worker's frames.
  public let frames: MappedMemory
  /// The worker's slots.
  public let ports = PortTable()
  /// `WorkerCounter`s and drops.
  public let counters: CounterBlock
  /// Where a trace is ordered from the worker.
  public let trace: TraceControl
  /// Where flows and captures are.
  public let watch = CaptureControl()
  let commandsDone: CounterBlock
  private let counterMemory: MappedMemory
  let hints: RingMemory<MACLearnEvent>
  let commands: RingMemory<WorkerCommand>
  let controlFrames: RingMemory<ControlFrame>
  let controlRequests: RingMemory<ControlFrameRequest>
  /// Where in `counterMemory` the counters of ports begin.
  private let firstPortWord: Int

  /// Hints a worker can report before the control plane has to look.
  static var hintCapacity: UInt32 { 4096 }
  static var commandCapacity: UInt32 { 256 }
  /// Heartbeats and tests of a thousand neighbours, twice over.
  static var controlCapacity: UInt32 { 4096 }

  /// Maps what a worker with `frameCount` chunks needs; untouched memory costs nothing.
  public init(frameCount: Int) throws(MemoryError) {
    frames = try MappedMemory(length: frameCount * 4096, name: "weft-frames")
    hints = try RingMemory(capacity: WorkerResources.hintCapacity, name: "weft-hints")
    commands = try RingMemory(capacity: WorkerResources.commandCapacity, name: "weft-commands")
    controlFrames = try RingMemory(capacity: WorkerResources.controlCapacity, name: "weft-reports")
    controlRequests = try RingMemory(capacity: WorkerResources.controlCapacity, name: "weft-orders")
    trace = try TraceControl()
    let worker = CounterBlock.wordCount(for: WorkerCounter.blockCount)
    let done = CounterBlock.wordCount(for: 1)
    let words = worker + done + (PortTable.capacity + 1) * WorkerResources.portWords
    counterMemory = try MappedMemory(length: words * 8, name: "weft-counters")
    counters = counterMemory.counters(atWord: 0, count: WorkerCounter.blockCount)
    commandsDone = counterMemory.counters(atWord: worker, count: 1)
    firstPortWord = worker + done
  }

  private static var portWords: Int { CounterBlock.wordCount(for: PortCounter.allCases.count) }

  /// The counters of the queue in a slot (`PortCounter`).
  public func portCounters(slot: UInt16) -> CounterBlock {
    precondition(slot < PortTable.capacity, "a slot of the table")
    return portCounters(at: Int(slot))
  }

  /// Counters for frames of ports that are not open, which nobody reads.
  var strayCounters: CounterBlock { portCounters(at: PortTable.capacity) }

  private func portCounters(at place: Int) -> CounterBlock {
    counterMemory.counters(
      atWord: firstPortWord + place * WorkerResources.portWords, count: PortCounter.allCases.count)
  }

  /// The worker itself; made once.
  ///
  /// - `index`: the worker's number, which is its line in the snapshot memory.
  /// - `learnEventFD`: signalled after new hints and reports, or -1.
  /// - `keys`: shared by all workers.
  /// - `handOver`: the ways to other workers; nil if this one is alone.
  /// - `wakeEvents`: by worker, signalled when that one sleeps and was handed a frame.
  public func makeWorker(
    snapshot: SnapshotMemory, index: Int, learnEventFD: CInt,
    keys: FrameKeys = FrameKeys(),
    handOver: HandoffMemory? = nil, wakeEvents: [CInt] = []
  ) -> Worker {
    var handoff = HandoffRings()
    if let handOver {
      handoff = HandoffRings(worker: index, memory: handOver, wakeEvents: wakeEvents)
    }
    return Worker(
      self, snapshot: snapshot, index: index, learnEventFD: learnEventFD, keys: keys,
      handoff: handoff)
  }

  /// The end that hints are taken from; taken once.
  public func learnConsumer() -> ConsumerRing<MACLearnEvent> { hints.consumerHalf() }

  /// The end that reports are taken from; taken once.
  public func controlFrameEnd() -> ConsumerRing<ControlFrame> { controlFrames.consumerHalf() }

  /// The end that orders are given at; taken once.
  public func controlRequestProducer() -> ProducerRing<ControlFrameRequest> {
    controlRequests.producerHalf()
  }

  /// The end that commands are given at; taken once.
  public func commandEnd() -> ProducerRing<WorkerCommand> { commands.producerHalf() }
}
