// SPDX-License-Identifier: Apache-2.0

internal import CIntrinsics
internal import Forwarding
internal import Sealing
internal import Tables
internal import Telemetry

/// One core's loop over its queues.
///
/// Everything a breath needs is in here or behind a pointer that was made at start: it allocates
/// nothing, takes no lock, and counts every frame that comes in until it is sent or dropped.
public struct Worker: ~Copyable {
  var batch = Batch()
  var io: FrameIO
  let reader: SnapshotReader

  // The stages that have state. `Worker+Pipeline.swift` calls them; none of them sees the worker.
  var decrypt: DecryptStage
  var unpack = UnpackStage()
  var hints: LearnEventSender
  var filter = FilterStage()
  var finish = FinishStage()
  var output: OutputStage
  var heartbeats: HeartbeatStage
  var tracer: Tracer

  /// Whether the tracer or the watcher is at work.
  var isObserved: Bool = false
  /// Frames that injectors keep (Faults/).
  var heldCount = 0
  /// Breaths so far, for what is not done in each of them.
  private(set) var iterationNumber: UInt32 = 0
  /// The last breath that drew a long GSO packet.
  var streamIteration: UInt32 = 1 << 31
  private(set) var isStopping = false
  /// Where frames of ports with packet sockets come from; nil if there can be none.
  private var puntPath: PuntReader?
  private var commands: ConsumerRing<WorkerCommand>
  /// Commands carried out, for whoever waits for one.
  private let commandsDone: CounterBlock
  /// Counts what comes from a port that is not open.
  private let strayLosses: LossCounter
  /// Signalled after new hints; -1 in tests that poll the ring.
  private let learnEventFD: CInt

  /// A worker without ports, reading snapshots from its first breath on.
  ///
  /// - `index`: the worker's number, which is its line in the snapshot memory.
  /// - `learnEventFD`: signalled after new hints and reports, or -1.
  init(
    _ ends: WorkerResources, snapshot: SnapshotMemory, index: Int, learnEventFD: CInt,
    keys: FrameKeys,
    handoff: consuming HandoffRings
  ) {
    io = FrameIO(
      memory: FrameMemory(memory: ends.frames), ports: ends.ports, counters: ends.counters,
      handoff: handoff, watcher: TrafficMonitor(desk: ends.watch))
    reader = SnapshotReader(memory: snapshot, worker: index)
    decrypt = DecryptStage(keys: keys)
    hints = LearnEventSender(ring: ends.hints.producerHalf())
    output = OutputStage(worker: index, keys: keys)
    heartbeats = HeartbeatStage(ends)
    tracer = Tracer(desk: ends.trace, worker: index)
    commands = ends.commands.consumerHalf()
    commandsDone = ends.commandsDone
    strayLosses = LossCounter(worker: ends.counters, port: ends.strayCounters)
    self.learnEventFD = learnEventFD
    reader.goOnline()
  }

  /// Free chunks, for tests and status.
  public var framesFree: Int { io.memory.freeCount }

  /// Whether one of the last 64 breaths drew a GSO packet of 32 KiB or more; those between have the
  /// stream's acknowledgements.
  var carriesStream: Bool { iterationNumber &- streamIteration < 64 }

  /// One breath: for every queue draw a batch, let the stages decide, dispose of every frame once;
  /// then flush the queues.
  ///
  /// Returns the number of frames drawn.
  public mutating func runIteration() -> Int {
    if commands.refreshedReadyCount() > 0 { takeCommands() }
    let snapshot = reader.refresh()
    var drawn = 0
    iterationNumber &+= 1
    // They count as drawn, so that the worker does not sleep while there are more of them.
    if heartbeats.hasOrders() {
      drawn = heartbeats.takeControlRequests(&output, &io, snapshot: snapshot)
    }
    if iterationNumber & Self.pollReadyMask == 0 { pollReady() }
    for place in 0..<io.ports.polledCount {
      let slot: UInt16 = io.ports.polledSlot(place)
      io.ports.receive(slot, into: &batch, memory: &io.memory)
      drawn &+= serve(slot, snapshot: snapshot)
    }
    if let puntPath { drawn &+= serve(puntPath, isBusy: drawn > 0, snapshot: snapshot) }
    if io.handoff.peerCount > 0 { drawn &+= io.takeOver() }
    let isOwing = flushQueues()
    if iterationNumber & Self.settleMask == 0 { settle() }
    reportLearnEvents()
    io.counters.add(1, .breaths)
    if drawn == 0 {
      finish.isRested = true
      io.counters.add(1, .idleBreaths)
    } else {
      io.counters.set(UInt64(io.memory.freeCount), at: WorkerCounter.framesFree.rawValue)
    }
    // A queue that owes a wakeup must not let the worker sleep, nor must a frame that is kept.
    return isOwing || heldCount > 0 ? max(drawn, 1) : drawn
  }

  /// Frames of one lane after which a breath goes on, so that other ports have their turn.
  private static var laneFramesMax: Int { 4 &* Batch.capacity }

  /// Draws what the punt path has brought, and carries it to its end; returns the number of frames.
  @inline(never)
  private mutating func serve(_ path: PuntReader, isBusy: Bool, snapshot: ForwardingSnapshot) -> Int
  {
    var drawn = 0
    for lane in 0..<PuntReader.laneCount {
      path.refill(lane, isWorkerBusy: isBusy)
      let limit = drawn &+ Self.laneFramesMax
      while drawn < limit, let port = path.nextPort(lane) {
        let slot = io.ports.slot(for: port)
        guard slot < PortTable.capacity else {
          drawn &+= max(discard(from: path, lane), 1)
          continue
        }
        let bytes = path.draw(
          lane, into: &batch, memory: &io.memory, losses: io.ports.losses(of: slot))
        io.ports.recordReceived(TransmitCounts(count: batch.count, bytes: bytes), at: slot)
        drawn &+= max(serve(slot, snapshot: snapshot), 1)
      }
    }
    return drawn
  }

  /// Ends the next frames of a lane, whose port is not open; returns how many.
  private mutating func discard(from path: PuntReader, _ lane: Int) -> Int {
    _ = path.draw(lane, into: &batch, memory: &io.memory, losses: strayLosses)
    let count = batch.takeOffload()?.segmentCount ?? batch.count
    for row in batch.rows { io.memory.give(batch.frames[row]) }
    strayLosses.add(count, .portGone)
    return count
  }

  /// Looks at the ports again of which the kernel says that something has come.
  @inline(__always)
  mutating func pollReady() { io.ports.pollReady(memory: &io.memory) }

  /// Asks ports and other workers to wake this one; false if it must not sleep, as a frame is
  /// there.
  mutating func enterSleep() -> Bool {
    io.ports.setSleeping(true, memory: &io.memory)
    let mayFall = io.handoff.enterSleep()
    // A sender without a memory barrier, as DPDK's memif is, may have missed the request while its
    // frame is not to be seen yet.
    for _ in 0..<IdlePolicy.pausesMax { cintrinsics_pause() }
    return mayFall && io.ports.isQuiet
  }

  /// Ends what `enterSleep` began.
  mutating func wakeUp() {
    io.handoff.wakeUp()
    io.ports.setSleeping(false, memory: &io.memory)
  }

  /// Breaths from one look at the ports that the kernel watches to the next, less one.
  private static var pollReadyMask: UInt32 { 7 }
  /// Breaths from one look at the time to the next, less one.
  private static var settleMask: UInt32 { 255 }

  /// Breaths after which fill targets are looked at, less one: many, because those of a worker that
  /// spins pass in nanoseconds, and bursts of one connection are milliseconds apart.
  private static var fillMask: UInt32 { (1 << 18) - 1 }

  @inline(never)
  private mutating func settle() {
    io.ports.settle(at: cintrinsics_ticks(), memory: &io.memory)
    if iterationNumber & Self.fillMask == 0 { io.ports.age(memory: &io.memory) }
  }

  /// Flushes the queues and publishes what goes to other workers; true if a queue is owing.
  @inline(__always)
  private mutating func flushQueues() -> Bool {
    let exhalation = io.ports.flushQueues(memory: &io.memory)
    io.handoff.publish()
    if exhalation.wakeups > 0 {
      io.counters.add(exhalation.wakeups, .wakeups)
    }
    return exhalation.isOwing
  }

  @inline(__always)
  private mutating func reportLearnEvents() {
    let counts = hints.publish()
    guard counts.sent | counts.lost | heartbeats.reportCount != 0 else { return }
    heartbeats.publishReports()
    io.counters.add(Int(counts.sent), .hints)
    io.counters.add(Int(counts.lost), .hintsLost)
    if learnEventFD >= 0 { signal(learnEventFD) }
  }

  @inline(never)
  private mutating func takeCommands() {
    while let command = commands.next() {
      switch command.kind {
      case .startQueue: io.ports.start(command.slot, memory: &io.memory)
      case .stopQueue:
        discardHeld(command.slot)
        io.ports.stop(command.slot)
      case .startHandingOver: io.ports.setCarrier(Int(command.slot), of: command.port)
      case .stopHandingOver: io.ports.setCarrier(nil, of: command.port)
      case .reclaimQueue: _ = io.memory.reclaim(from: command.slot)
      case .setFaults: io.ports.applyFaults(command.slot)
      case .startPuntPath: puntPath = io.ports.puntPath
      case .startTrace: tracer.arm()
      case .stopTrace: tracer.disarm()
      case .watch: io.watcher.track()
      case .stop: isStopping = true
      }
      recordObservers()
      commandsDone.add(1, to: 0)
    }
    commands.release()
  }
}
