// SPDX-License-Identifier: Apache-2.0

public import Forwarding
public import Sealing
public import Tables
public import Telemetry
public import Watching

/// The memory, counters and rings shared between a worker and the engine. Must outlive the worker.
public final class WorkerResources: Sendable {
  public let frames: MappedMemory
  public let ports = PortTable()
  /// `WorkerCounter`s and drops.
  public let counters: CounterBlock
  public let trace: TraceControl
  /// The control block for flow monitoring and packet capture.
  public let captureControl = CaptureControl()
  let transmitDrops: TransmitDropTable
  let commandsDone: CounterBlock
  private let counterMemory: MappedMemory
  private let meterMemory: AtomicWordsMapping
  let learnEvents: RingMemory<MACLearnEvent>
  let groupEvents: RingMemory<GroupEvent>
  let commands: RingMemory<WorkerCommand>
  let controlFrames: RingMemory<ControlFrame>
  let controlRequests: RingMemory<ControlFrameRequest>
  /// Used if this is the only worker.
  let ownTables: SharedWorkerTables
  /// Where in `counterMemory` the counters of ports begin.
  private let firstPortWord: Int

  /// The capacity of the rings for MAC learning events and for group events.
  static var learnEventCapacity: UInt32 { 4096 }
  static var commandCapacity: UInt32 { 256 }
  /// Twice the heartbeats and probes of a thousand neighbours.
  static var controlCapacity: UInt32 { 4096 }

  /// Maps the memory for a worker with `frameCount` chunks. Pages are committed on first use.
  public init(frameCount: Int) throws(MemoryError) {
    frames = try MappedMemory(length: frameCount * 4096, name: "weft-frames")
    learnEvents = try RingMemory(capacity: WorkerResources.learnEventCapacity, name: "weft-hints")
    groupEvents = try RingMemory(capacity: WorkerResources.learnEventCapacity, name: "weft-groups")
    commands = try RingMemory(capacity: WorkerResources.commandCapacity, name: "weft-commands")
    controlFrames = try RingMemory(capacity: WorkerResources.controlCapacity, name: "weft-reports")
    controlRequests = try RingMemory(capacity: WorkerResources.controlCapacity, name: "weft-orders")
    ownTables = try SharedWorkerTables(sharesLanes: false)
    meterMemory = try AtomicWordsMapping(count: QueueMeter.wordCount)
    trace = try TraceControl()
    let worker = CounterBlock.wordCount(for: WorkerCounter.blockCount)
    let done = CounterBlock.wordCount(for: 1)
    let drops: Int = CounterBlock.wordCount(for: TransmitDropTable.counterCount)
    let words = worker + done + drops + (PortTable.capacity + 1) * WorkerResources.portWords
    counterMemory = try MappedMemory(length: words * 8, name: "weft-counters")
    counters = counterMemory.counters(atWord: 0, count: WorkerCounter.blockCount)
    commandsDone = counterMemory.counters(atWord: worker, count: 1)
    transmitDrops = TransmitDropTable(
      counters: counterMemory.counters(atWord: worker + done, count: TransmitDropTable.counterCount)
    )
    firstPortWord = worker + done + drops
  }

  /// Valid while this object lives.
  var meter: QueueMeter { QueueMeter(words: meterMemory.words) }

  private static var portWords: Int { CounterBlock.wordCount(for: PortCounter.allCases.count) }

  /// The counters of the queue in a slot (`PortCounter`).
  public func portCounters(slot: UInt16) -> CounterBlock {
    precondition(slot < PortTable.capacity, "a slot of the table")
    return portCounters(at: Int(slot))
  }

  /// A write-only sink for counting frames of closed ports.
  var strayCounters: CounterBlock { portCounters(at: PortTable.capacity) }

  private func portCounters(at place: Int) -> CounterBlock {
    counterMemory.counters(
      atWord: firstPortWord + place * WorkerResources.portWords, count: PortCounter.allCases.count)
  }

  /// Creates the worker. Call only once.
  ///
  /// - `index`: the worker's reader slot in the snapshot memory.
  /// - `learnEventFD`: signalled after new learning events and control frames, or -1.
  /// - `keys`: shared by all workers.
  /// - `handOver`: the handoff rings, or nil for a single worker.
  /// - `wakeEvents`: each worker's wakeup eventfd.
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
      tables: handOver?.tables ?? ownTables, handoff: handoff)
  }

  /// Returns the consumer end of the MAC learning ring. Call only once.
  public func learnConsumer() -> ConsumerRing<MACLearnEvent> { learnEvents.consumerHalf() }

  /// Returns the consumer end of the ring of group events. Call only once.
  public func groupEventEnd() -> ConsumerRing<GroupEvent> { groupEvents.consumerHalf() }

  /// Returns the consumer end of the ring of received control frames. Call only once.
  public func controlFrameEnd() -> ConsumerRing<ControlFrame> { controlFrames.consumerHalf() }

  /// Returns the producer end of the control frame request ring. Call only once.
  public func controlRequestProducer() -> ProducerRing<ControlFrameRequest> {
    controlRequests.producerHalf()
  }

  /// Returns the producer end of the command ring. Call only once.
  public func commandEnd() -> ProducerRing<WorkerCommand> { commands.producerHalf() }
}
