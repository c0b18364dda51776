// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Forwarding
internal import Glibc
internal import Sealing
internal import Tables
internal import Telemetry
internal import XDP

/// The engine's handle to one worker: its thread, memory and control rings.
final class WorkerHandle: Sendable {
  let index: Int
  let channels: WorkerResources
  let thread: WorkerThread
  /// The eventfd that wakes the worker. Closed by `Engine.stop`.
  let event: CInt
  private let isMultiBuffer: Bool
  private let state: Lock<State>
  /// Serialises commands, which driver threads also issue.
  private let commandLock: Lock<Void> = Lock(())

  struct State: ~Copyable {
    var core: Int
    var commands: ProducerRing<WorkerCommand>
    var learnEvents: ConsumerRing<MACLearnEvent>
    var groupEvents: ConsumerRing<GroupEvent>
    var controlFrames: ConsumerRing<ControlFrame>
    var controlRequests: ProducerRing<ControlFrameRequest>
    /// The number of commands sent to the worker.
    var issued: UInt64 = 0
    var freeSlots: [UInt16] = (0..<UInt16(PortTable.capacity)).reversed()
    /// Registered for the first socket and shared by later ones.
    var umem: UMEM?
  }

  struct SharedResources {
    let options: Engine.Options
    let snapshot: SnapshotMemory
    let learnEventFD: CInt
    let keys: FrameKeys
    /// One eventfd per worker, signalled for new commands and handed-off frames.
    let events: [CInt]
    /// The rings that pass frames between workers. Nil if there is only one worker.
    let handOver: HandoffMemory?
  }

  /// Allocates a worker's resources. The worker takes commands before `start` too.
  init(index: Int, core: Int, common: SharedResources) throws(EngineFailure) {
    self.index = index
    let options = common.options
    isMultiBuffer = options.isMultiBuffer
    do {
      channels = try WorkerResources(frameCount: options.frameCount)
      try channels.frames.preferHugePages()
    } catch {
      throw .memory(error)
    }
    event = common.events[index]
    state = Lock(
      State(
        core: core, commands: channels.commandEnd(), learnEvents: channels.learnConsumer(),
        groupEvents: channels.groupEventEnd(), controlFrames: channels.controlFrameEnd(),
        controlRequests: channels.controlRequestProducer()))
    thread = try WorkerThread(
      worker: channels.makeWorker(
        snapshot: common.snapshot, index: index, learnEventFD: common.learnEventFD,
        keys: common.keys, handOver: common.handOver, wakeEvents: common.events),
      core: core, options: options, commandEvent: event)
  }

  /// The core to which the worker is pinned.
  var core: Int {
    get { state.withLock { $0.core } }
    set { state.withLock { $0.core = newValue } }
  }

  func start() throws(EngineFailure) {
    try commandLock.withLock { _ throws(EngineFailure) in try thread.start(on: UInt32(core)) }
  }

  /// Whether stopping the worker would lose held frames, or reports for the control plane.
  var hasUnfinishedWork: Bool {
    channels.counters.value(at: WorkerCounter.held.rawValue) > 0
      || state.withLock {
        $0.controlFrames.refreshedReadyCount() + $0.learnEvents.refreshedReadyCount()
          + $0.groupEvents.refreshedReadyCount() > 0
      }
  }

  /// The worker's frame memory, registered with the kernel on first use.
  func umem() throws(EngineFailure) -> UMEM { try umem(isRenewed: false) }

  /// Registers the frame memory again for future sockets. Open sockets keep their registration.
  func renewedUMEM() throws(EngineFailure) -> UMEM { try umem(isRenewed: true) }

  private func umem(isRenewed: Bool) throws(EngineFailure) -> UMEM {
    let result: Result<UMEM, XDPError> = state.withLock { state in
      if let umem = state.umem, !isRenewed { return .success(umem) }
      do throws(XDPError) {
        let umem = try UMEM(memory: channels.frames, isMultiBuffer: isMultiBuffer)
        state.umem = umem
        return .success(umem)
      } catch {
        return .failure(error)
      }
    }
    switch result {
    case .success(let umem): return umem
    case .failure(let error): throw .socket(error)
    }
  }

  /// Reserves a `PortTable` slot. Returns nil if all are in use.
  func takeSlot() -> UInt16? { state.withLock { $0.freeSlots.popLast() } }

  func giveSlot(_ slot: UInt16) { state.withLock { $0.freeSlots.append(slot) } }

  /// Sends a command and blocks until the worker has executed it.
  func command(_ command: WorkerCommand) throws(EngineFailure) {
    try commandLock.withLock { _ throws(EngineFailure) in try execute(command) }
  }

  /// Sends a command without waiting. Returns the number to pass to `waitForCommand`.
  @discardableResult
  func post(_ command: WorkerCommand) throws(EngineFailure) -> UInt64 {
    try commandLock.withLock { _ throws(EngineFailure) in try issue(command) }
  }

  func waitForCommand(_ number: UInt64) throws(EngineFailure) {
    try Self.wait { channels.commandsDone.value(at: 0) >= number ? nil : index }
  }

  /// Waits until `laggingWorker` returns nil.
  static func wait(for laggingWorker: () -> Int?) throws(EngineFailure) {
    // A running worker responds within one iteration. The timeout of at least 3 s allows for a
    // starved core.
    for _ in 0..<60_000 {
      if laggingWorker() == nil { return }
      usleep(50)
    }
    if let worker: Int = laggingWorker() { throw .workerUnresponsive(worker) }
  }

  private func execute(_ command: WorkerCommand) throws(EngineFailure) {
    try waitForCommand(issue(command))
  }

  private func issue(_ command: WorkerCommand) throws(EngineFailure) -> UInt64 {
    let number: UInt64? = state.withLock { state in
      guard state.commands.append(command) else { return nil }
      state.commands.publish()
      state.issued += 1
      return state.issued
    }
    guard let number else { throw .workerUnresponsive(index) }
    if thread.isRunning { clinux_event_signal(event) } else { thread.takeCommands() }
    return number
  }

  /// Whether the worker has executed all commands.
  var hasAnswered: Bool {
    commandLock.withLock { _ in state.withLock { channels.commandsDone.value(at: 0) >= $0.issued } }
  }

  func takeLearnEvents(_ body: (MACLearnEvent) -> Void) {
    state.withLock { state in
      while let learnEvent = state.learnEvents.next() { body(learnEvent) }
      state.learnEvents.release()
    }
  }

  func takeGroupEvents(_ body: (GroupEvent) -> Void) {
    state.withLock { state in
      while let event = state.groupEvents.next() { body(event) }
      state.groupEvents.release()
    }
  }

  func takeControlFrames(_ body: (ControlFrame) -> Void) {
    state.withLock { state in
      while let frame = state.controlFrames.next() { body(frame) }
      state.controlFrames.release()
    }
  }

  /// Queues control frame requests in order. Returns false if the ring fills up.
  func order(_ controlRequests: [ControlFrameRequest]) -> Bool {
    let isTaken = state.withLock { state in
      defer { state.controlRequests.publish() }
      return controlRequests.allSatisfy { state.controlRequests.append($0) }
    }
    clinux_event_signal(event)
    return isTaken
  }

  func stop() {
    commandLock.withLock { _ in
      guard thread.isRunning else { return }
      try? execute(WorkerCommand(.stop))
      thread.join()
    }
  }
}
