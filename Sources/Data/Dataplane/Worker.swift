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
  // Hot: touched for every batch.
  var batch = Batch()
  var memory: FrameMemory
  var hints: HintSender
  let ports: PortTable
  let reader: SnapshotReader
  let counters: CounterBlock
  /// Signalled after new hints; -1 in tests that poll the ring.
  let hintEvent: CInt

  /// Frames that injectors keep (Faults/).
  var heldCount = 0
  /// Breaths so far, for what is not done in each of them.
  private(set) var breathNumber: UInt32 = 0
  /// Ways to the other workers and back (HandOver/).
  var desk: HandOverDesk

  /// Where frames of ports with packet sockets come from; nil if there can be none.
  private var puntPath: PuntReader?
  /// Reports to the control plane.
  var controlFrames: ProducerRing<ControlFrame>
  /// Reports appended since they were last published.
  var reportCount: UInt64 = 0
  /// What seals and opens.
  let keys: FrameKeys
  /// Datagrams of sleeve that are open while a batch is disposed of.
  var packer: SleevePacker
  /// What came sealed while it is opened.
  var arrivals = SealedArrivals()
  /// Datagrams of sleeve whose frames follow the batch's others.
  var datagrams = OpenedDatagrams()
  /// Batches of which all checksums are looked at, as one was unfinished lately.
  var unfinishedPatience: UInt32 = 0
  /// Whether a breath found nothing since a checksum was looked at.
  var isRested = true
  /// Whether the tracer or the watcher is at work.
  var isObserved: Bool = false
  /// The last breath that drew a long GSO packet.
  var streamBreath: UInt32 = 1 << 31
  /// The batch as the filter stage sees it (Filter/).
  var filterRows: [64 of FilterRow] = .init(repeating: FilterRow())

  // Cold: touched once a breath or less, or only while frames are observed.
  var commands: ConsumerRing<WorkerCommand>
  /// Frames that the control plane wants sent.
  var orders: ConsumerRing<ControlOrder>
  /// Commands carried out, for whoever waits for one.
  let commandsDone: CounterBlock
  /// Counts what comes from a port that is not open.
  let strayLosses: LossCounter
  var isStopping = false
  var tracer: Tracer
  /// What may still be told to senders of frames that are too long.
  var answers = TokenBucket()
  /// Heartbeats that may still be reported although they came from addresses that are nobody's.
  var strangers = TokenBucket()
  var watcher: Watcher

  /// A worker without ports, reading snapshots from its first breath on.
  ///
  /// - `index`: the worker's number, which is its line in the snapshot memory.
  /// - `hintEvent`: signalled after new hints and reports, or -1.
  init(
    _ ends: WorkerEnds, snapshot: SnapshotMemory, index: Int, hintEvent: CInt, keys: FrameKeys,
    desk: consuming HandOverDesk
  ) {
    memory = FrameMemory(memory: ends.frames)
    hints = HintSender(ring: ends.hints.producerHalf())
    ports = ends.ports
    reader = SnapshotReader(memory: snapshot, worker: index)
    counters = ends.counters
    self.hintEvent = hintEvent
    commands = ends.commands.consumerHalf()
    commandsDone = ends.commandsDone
    strayLosses = LossCounter(worker: ends.counters, port: ends.strayCounters)
    tracer = Tracer(desk: ends.trace, worker: index)
    watcher = Watcher(desk: ends.watch)
    packer = SleevePacker(worker: index)
    controlFrames = ends.controlFrames.producerHalf()
    orders = ends.orders.consumerHalf()
    self.keys = keys
    self.desk = desk
    reader.goOnline()
  }

  /// Free chunks, for tests and status.
  public var framesFree: Int { memory.freeCount }

  /// One breath: for every queue draw a batch, let the stages decide, dispose of every frame once;
  /// then flush the queues.
  ///
  /// Returns the number of frames drawn.
  public mutating func breathe() -> Int {
    if commands.refreshedReadyCount() > 0 { takeCommands() }
    let snapshot = reader.refresh()
    var drawn = 0
    breathNumber &+= 1
    // They count as drawn, so that the worker does not sleep while there are more of them.
    if orders.refreshedReadyCount() > 0 { drawn = takeOrders(snapshot: snapshot) }
    if breathNumber & Worker.pollReadyMask == 0 { pollReady() }
    for place in 0..<ports.polledCount {
      drawn &+= serve(ports.polledSlot(place), snapshot: snapshot)
    }
    if let puntPath { drawn &+= serve(puntPath, isBusy: drawn > 0, snapshot: snapshot) }
    if desk.peerCount > 0 { drawn &+= takeOver() }
    let isOwing = exhale()
    if breathNumber & Worker.settleMask == 0 { settle() }
    reportHints()
    counters.add(1, to: WorkerCounter.breaths.rawValue)
    if drawn == 0 {
      isRested = true
      counters.add(1, to: WorkerCounter.idleBreaths.rawValue)
    } else {
      counters.set(UInt64(memory.freeCount), at: WorkerCounter.framesFree.rawValue)
    }
    // A queue that owes a wakeup must not let the worker sleep, nor must a frame that is kept.
    return isOwing || heldCount > 0 ? max(drawn, 1) : drawn
  }

  /// Draws one batch from a queue and carries it to its end.
  @inline(__always)
  private mutating func serve(_ slot: UInt16, snapshot: ForwardingSnapshot) -> Int {
    ports.receive(slot, into: &batch, memory: &memory)
    guard !ports.isServedApart(slot) else { return serveApart(slot, snapshot: snapshot) }
    guard batch.count > 0 else { return 0 }
    let drawn = batch.count
    counters.begin()
    counters.add(UInt64(drawn), to: WorkerCounter.received.rawValue)
    carry(slot, snapshot: snapshot)
    counters.end()
    return drawn
  }

  /// Carries a batch to its end that needs more than the stages; returns the number of frames
  /// drawn.
  ///
  /// It may be a GSO packet, or of a port with faults, or of an underlay with a tap.
  @inline(never)
  mutating func serveApart(_ slot: UInt16, snapshot: ForwardingSnapshot) -> Int {
    if let offload = batch.offload { return serve(offload, of: slot, snapshot: snapshot) }
    var drawn = 0
    switch ports.hostRole(of: slot) {
    case .none: break
    case .tap: return passFromHost(slot)
    case .tapped: drawn = passToHost(snapshot: snapshot)
    }
    guard !ports.hasFaults(slot) else { return drawn &+ serveFaulty(slot, snapshot: snapshot) }
    guard batch.count > 0 else { return drawn }
    drawn &+= batch.count
    counters.begin()
    counters.add(UInt64(batch.count), to: WorkerCounter.received.rawValue)
    carry(slot, snapshot: snapshot)
    counters.end()
    return drawn
  }

  /// Looks at the ports again of which the kernel says that something has come.
  @inline(__always)
  mutating func pollReady() { ports.pollReady(memory: &memory) }

  /// Asks ports and other workers to wake this one; false if it must not sleep, as a frame is
  /// there.
  mutating func fallAsleep() -> Bool {
    ports.setSleeping(true, memory: &memory)
    let mayFall = desk.fallAsleep()
    // A sender without a memory barrier, as DPDK's memif is, may have missed the request while its
    // frame is not to be seen yet.
    for _ in 0..<IdlePolicy.pausesMax { cintrinsics_pause() }
    return mayFall && ports.isQuiet
  }

  /// Ends what `fallAsleep` began.
  mutating func wakeUp() {
    desk.wakeUp()
    ports.setSleeping(false, memory: &memory)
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
    ports.settle(at: cintrinsics_ticks(), memory: &memory)
    if breathNumber & Worker.fillMask == 0 { ports.age(memory: &memory) }
  }

  /// Flushes the queues and publishes what goes to other workers; true if a queue is owing.
  @inline(__always)
  private mutating func exhale() -> Bool {
    let exhalation = ports.exhale(memory: &memory)
    desk.publish()
    if exhalation.wakeups > 0 {
      counters.add(UInt64(exhalation.wakeups), to: WorkerCounter.wakeups.rawValue)
    }
    return exhalation.isOwing
  }

  @inline(__always)
  private mutating func reportHints() {
    let counts = hints.publish()
    guard counts.sent | counts.lost | reportCount != 0 else { return }
    if reportCount > 0 { controlFrames.publish() }
    reportCount = 0
    counters.add(counts.sent, to: WorkerCounter.hints.rawValue)
    counters.add(counts.lost, to: WorkerCounter.hintsLost.rawValue)
    if hintEvent >= 0 { signal(hintEvent) }
  }

  @inline(never)
  private mutating func takeCommands() {
    while let command = commands.next() {
      switch command.kind {
      case .startQueue: ports.start(command.slot, memory: &memory)
      case .stopQueue:
        discardHeld(command.slot)
        ports.stop(command.slot)
      case .startHandingOver: ports.setCarrier(Int(command.slot), of: command.port)
      case .stopHandingOver: ports.setCarrier(nil, of: command.port)
      case .reclaimQueue: _ = memory.reclaim(from: command.slot)
      case .setFaults: ports.applyFaults(command.slot)
      case .startPuntPath: puntPath = ports.puntPath
      case .startTrace: tracer.arm()
      case .stopTrace: tracer.disarm()
      case .watch: watcher.follow()
      case .stop: isStopping = true
      }
      noteObservers()
      commandsDone.add(1, to: 0)
    }
    commands.release()
  }
}
