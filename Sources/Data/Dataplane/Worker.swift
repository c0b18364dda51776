// SPDX-License-Identifier: Apache-2.0

internal import CIntrinsics
internal import CLinux
internal import Forwarding
internal import Sealing
internal import Tables
internal import Telemetry

/// The packet processing of one core. `Worker+Loop.swift` runs its iterations.
///
/// All memory is allocated at startup. An iteration never allocates or locks, and accounts for
/// every frame until it is sent or dropped.
public struct Worker: ~Copyable {
  var batch = Batch()
  var io: StageResources
  let reader: SnapshotReader

  // The stages that have state. `Worker+Pipeline.swift` calls them; none of them sees the worker.
  var decrypt: DecryptStage
  var unpack = SleeveUnpackStage()
  var learnEvents: LearnEventSender
  var filter = FilterStage()
  var checksums = ChecksumStage()
  var congestion = CongestionStage()
  var output: OutputStage
  var heartbeats: HeartbeatStage
  var tracer: Tracer

  /// Whether tracing, flow monitoring or a capture is active.
  var isObserved: Bool = false
  /// Frames held back by fault injectors.
  var heldCount = 0
  /// A wrapping counter that schedules periodic work.
  private(set) var iterationNumber: UInt32 = 0
  /// The last iteration before a sleep.
  private var wakeupIteration: UInt32 = 0
  /// The last iteration whose only work was waiting for a full queue or for held frames.
  private var retryIteration: UInt32 = 0
  /// The timestamp counter and the iteration at the last `doPeriodicWork`.
  private var periodicWork: (ticks: UInt64, iteration: UInt32) = (0, 0)
  private(set) var isStopping = false
  /// Whether other threads want the worker's core.
  var sharesCore: Bool = false {
    didSet { io.counters.set(sharesCore ? 1 : 0, at: WorkerCounter.sharesCore.rawValue) }
  }
  /// What has arrived since the loop last asked the `WaitPolicy`.
  var arrivals = Arrivals()
  /// Whether the last iteration may have left work, such as frames behind a full batch.
  var mayHaveWork: Bool = false
  /// Receives the frames of AF_PACKET ports. Nil until the punt path is opened.
  private var puntPath: PuntReader?
  var fence: BucketFence
  private var commands: ConsumerRing<WorkerCommand>
  /// The number of commands executed, which the engine polls.
  private let commandsDone: CounterBlock
  /// Counts punted frames from ports that are not open.
  let strayLosses: DriverDropCounter
  /// Signalled after new learning events. -1 in tests that poll the ring.
  private let learnEventFD: CInt
  var limitedSolicitations: TokenBucket = GrantStage.solicitationBudget

  /// Creates a worker without ports.
  ///
  /// - `index`: the worker's reader slot in the snapshot memory.
  /// - `learnEventFD`: signalled after new learning events and control frames, or -1.
  init(
    _ channels: WorkerResources, snapshot: SnapshotMemory, index: Int, learnEventFD: CInt,
    keys: FrameKeys, tables: SharedWorkerTables, handoff: consuming HandoffRings
  ) {
    io = StageResources(
      memory: FrameMemory(memory: channels.frames), ports: channels.ports,
      counters: channels.counters, transmitDrops: channels.transmitDrops,
      handoff: handoff, watcher: TrafficMonitor(captureControl: channels.captureControl),
      worker: index,
      lanes:
        LaneSelector(worker: tables.sharesLanes ? 0 : index, others: tables.flowGroups.words),
      meter: channels.meter)
    fence = BucketFence(tables.bucketMove, worker: index)
    reader = SnapshotReader(memory: snapshot, worker: index)
    decrypt = DecryptStage(keys: keys)
    learnEvents = LearnEventSender(ring: channels.learnEvents.producerHalf())
    output = OutputStage(
      worker: index, keys: keys, loops: FloodLoopDetector(entries: tables.recentFloods.words),
      snooper: GroupSnooper(ring: channels.groupEvents.producerHalf(), eventFD: learnEventFD))
    heartbeats = HeartbeatStage(channels)
    tracer = Tracer(traceControl: channels.trace, worker: index)
    commands = channels.commands.consumerHalf()
    commandsDone = channels.commandsDone
    strayLosses = DriverDropCounter(worker: channels.counters, port: channels.strayCounters)
    self.learnEventFD = learnEventFD
    reader.goOnline()
  }

  /// Free chunks, for tests and status.
  public var framesFree: Int { io.memory.freeCount }

  /// Whether the last iteration has only waited, which further workers would not relieve.
  var onlyRetried: Bool { retryIteration == iterationNumber }

  /// The frames received so far, except for heartbeats and probes.
  var dataFrameCount: UInt64 {
    io.counters.value(at: WorkerCounter.received.rawValue)
      &+ io.counters.value(at: WorkerCounter.takenOver.rawValue)
      &- io.counters.value(at: WorkerCounter.punted.rawValue)
  }

  /// Receives and processes one batch from every polled queue, then flushes the queues.
  ///
  /// Returns the number of frames handled, or at least 1 if work is still pending.
  public mutating func runIteration() -> Int {
    if commands.refreshedReadyCount() > 0 { takeCommands() }
    let snapshot = reader.refresh()
    var drawn = 0
    iterationNumber &+= 1
    // Requests count as work, so that the worker stays awake while more are queued.
    if heartbeats.hasControlRequests() {
      drawn = heartbeats.takeControlRequests(&output, &io, snapshot: snapshot)
    }
    // Before receiving, so that later frames do not overtake the queued frames.
    if output.unresolved.count > 0 { output.sendResolved(&io, snapshot: snapshot) }
    if (iterationNumber &- wakeupIteration) & Self.pollReadyMask == 0 {
      io.ports.pollReady(memory: &io.memory)
    }
    for place in 0..<io.ports.polledCount {
      drawn &+= poll(io.ports.polledSlot(place), snapshot: snapshot)
    }
    mayHaveWork = drawn >= Self.fullReadMin
    if let puntPath { drawn &+= serve(puntPath, isBusy: drawn > 0, snapshot: snapshot) }
    if io.handoff.hasFrames {
      drawn &+= io.takeOver()
      if io.handoff.hasFrames { mayHaveWork = true }
    }
    let hasPendingWork = flushQueues()
    if iterationNumber & Self.settleMask == 0 { settle() }
    reportLearnEvents()
    io.counters.add(1, .breaths)
    if drawn == 0 {
      checksums.wasIdle = true
      io.counters.add(1, .idleBreaths)
    } else {
      io.counters.set(UInt64(io.memory.freeCount), at: WorkerCounter.framesFree.rawValue)
    }
    // Pending TX work and held frames must keep the worker awake.
    guard hasPendingWork || heldCount > 0 else { return drawn }
    mayHaveWork = true
    if drawn == 0 { retryIteration = iterationNumber }
    return max(drawn, 1)
  }

  /// Receives and forwards one batch of a queue. Returns the number of frames.
  @inline(__always)
  mutating func poll(_ slot: UInt16, snapshot: ForwardingSnapshot) -> Int {
    io.ports.receive(slot, into: &batch, memory: &io.memory)
    guard batch.count > 0 || io.ports.isIntercepted(slot) else { return 0 }
    let count: Int =
      io.ports.laneShift(of: slot) == 0
      ? serve(slot, snapshot: snapshot) : serveMoved(slot, snapshot: snapshot)
    if count > 0 { io.meter.charge(slot, forwardedBy: batch.verdicts[0]) }
    return count
  }

  /// Forwards the batch of a queue that has moved, on the lanes of its first worker.
  @inline(never)
  private mutating func serveMoved(_ slot: UInt16, snapshot: ForwardingSnapshot) -> Int {
    let ownLanes: Int = io.lanes.worker
    io.lanes.worker = ownLanes &+ io.ports.laneShift(of: slot)
    defer { io.lanes.worker = ownLanes }
    return serve(slot, snapshot: snapshot)
  }

  /// The fewest frames that fill a driver's read: those of a UDP socket.
  private static var fullReadMin: Int { Int(CLINUX_RECEIVED_MAX) }

  /// Enables wakeups from ports and other workers. Returns false if a frame is already pending.
  mutating func enterSleep() -> Bool {
    io.ports.setSleeping(true, memory: &io.memory)
    let areRingsEmpty: Bool = puntPath?.enterSleep() ?? true
    checksums.wasIdle = true
    let maySleep = io.handoff.enterSleep()
    // A sender without a memory barrier, such as DPDK's memif, may miss the request before its
    // frame becomes visible.
    if io.ports.bypassCount > 0 { for _ in 0..<WaitPolicy.pausesMax { cintrinsics_pause() } }
    return maySleep && areRingsEmpty && io.ports.isQuiet
  }

  /// Undoes `enterSleep`.
  mutating func wakeUp() {
    wakeupIteration = iterationNumber
    puntPath?.leaveSleep()
    io.handoff.wakeUp()
    io.ports.setSleeping(false, memory: &io.memory)
  }

  /// About once a second, does the work that a polling worker schedules by counting iterations.
  mutating func doPeriodicWork(afterWakeupAt ticks: UInt64) {
    guard ticks &- periodicWork.ticks >= WaitTime.verdict else { return }
    periodicWork = (ticks, iterationNumber)
    puntPath?.emptyDoorbells()
    settle()
  }

  /// Whether a queue cannot wake the worker, or needs further iterations: AF_XDP queues count them
  /// to lower their fill targets and to wake a stalled driver.
  var mustStayAwake: Bool {
    io.ports.alwaysPolledCount > 0
      || io.ports.xdpCount > 0 && iterationNumber &- periodicWork.iteration < 400
  }

  /// Idle ports are checked with epoll every 8 iterations after a sleep.
  private static var pollReadyMask: UInt32 { 7 }
  /// The clock is read every 256 iterations.
  private static var settleMask: UInt32 { 255 }

  /// Fill targets decay every 2¹⁸ iterations. A spinning iteration takes nanoseconds, while a
  /// connection's bursts are milliseconds apart.
  private static var fillMask: UInt32 { (1 << 18) - 1 }

  @inline(never)
  private mutating func settle() {
    io.ports.settle(at: cintrinsics_ticks(), memory: &io.memory)
    if iterationNumber & Self.fillMask == 0 { io.ports.age(memory: &io.memory) }
  }

  /// Flushes the queues and handoff rings. Returns true if a queue still has pending work.
  @inline(__always)
  mutating func flushQueues() -> Bool {
    let flushSummary = io.ports.flushQueues(memory: &io.memory)
    io.handoff.publish()
    if flushSummary.wakeups > 0 {
      io.counters.add(flushSummary.wakeups, .wakeups)
    }
    return flushSummary.hasPendingWork
  }

  @inline(__always)
  private mutating func reportLearnEvents() {
    let counts = learnEvents.publish()
    guard counts.sent | counts.lost | heartbeats.reportCount != 0 else { return }
    heartbeats.publishReports()
    io.counters.add(Int(counts.sent), .learnEvents)
    io.counters.add(Int(counts.lost), .learnEventsLost)
    if learnEventFD >= 0 { signal(learnEventFD) }
  }

  @inline(never)
  mutating func takeCommands() {
    while let command = commands.next() {
      switch command.kind {
      case .startQueue: io.ports.start(command.slot, memory: &io.memory)
      case .stopQueue:
        discardHeld(command.slot)
        io.ports.stop(command.slot)
      case .releaseQueue: release(command.slot)
      case .startParking: io.ports.startParking(for: command.port)
      case .stopParking: io.stopParking(for: command.port)
      case .startHandingOver: io.ports.setCarrier(Int(command.slot), of: command.port)
      case .stopHandingOver: io.ports.setCarrier(nil, of: command.port)
      case .reclaimQueue: _ = io.memory.reclaim(from: command.slot)
      case .setFaults: io.ports.applyFaults(command.slot)
      case .startPuntPath: puntPath = io.ports.puntPath
      case .pausePuntPath: puntPath = nil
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
