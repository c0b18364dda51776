// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Forwarding
internal import Glibc
internal import Sealing
internal import Tables
internal import Telemetry
internal import XDP

/// The engine's side of one worker: its thread, its memory, the rings that lead to it.
final class WorkerHandle: Sendable {
  let index: Int
  let core: Int
  let ends: WorkerResources
  let thread: WorkerThread
  /// Wakes the worker; whoever ends the engine closes it.
  let event: CInt
  private let isMultiPiece: Bool
  private let state: Lock<State>
  /// Held from a command to its answer, as drivers give some from threads of their own.
  private let commanding: Lock<Void> = Lock(())

  struct State: ~Copyable {
    var commands: ProducerRing<WorkerCommand>
    var hints: ConsumerRing<MACLearnEvent>
    var controlFrames: ConsumerRing<ControlFrame>
    var controlRequests: ProducerRing<ControlFrameRequest>
    var issued: UInt64 = 0
    var freeSlots: [UInt16] = (0..<UInt16(PortTable.capacity)).reversed()
    /// Registered with the first socket, whose registration all later ones share.
    var umem: UMEM?
  }

  /// What an engine's workers have in common.
  struct SharedResources {
    let options: Engine.Options
    let snapshot: SnapshotMemory
    let learnEventFD: CInt
    let keys: FrameKeys
    /// By worker: signalled after new commands, and when it sleeps and is handed a frame.
    let events: [CInt]
    /// The ways between workers; nil if there is one only.
    let handOver: HandoffMemory?
  }

  /// Starts worker number `index`; takes its event over.
  init(index: Int, core: Int, common: SharedResources) throws(EngineFailure) {
    self.index = index
    self.core = core
    let options = common.options
    isMultiPiece = options.isMultiPiece
    do {
      ends = try WorkerResources(frameCount: options.frameCount)
      try ends.frames.preferHugePages()
    } catch {
      throw .memory(error)
    }
    event = common.events[index]
    state = Lock(
      State(
        commands: ends.commandEnd(), hints: ends.learnConsumer(),
        controlFrames: ends.controlFrameEnd(), controlRequests: ends.controlRequestProducer()))
    thread = try WorkerThread(
      worker: ends.makeWorker(
        snapshot: common.snapshot, index: index, learnEventFD: common.learnEventFD,
        keys: common.keys, handOver: common.handOver, wakeEvents: common.events),
      core: UInt32(core), mode: options.idle, commandEvent: event)
  }

  /// The worker's frame memory, registered with the kernel on first use.
  func umem() throws(EngineFailure) -> UMEM { try umem(isRenewed: false) }

  /// The same memory, registered once more for the sockets to come; those that are open keep the
  /// registration they have.
  func renewedUMEM() throws(EngineFailure) -> UMEM { try umem(isRenewed: true) }

  private func umem(isRenewed: Bool) throws(EngineFailure) -> UMEM {
    let result: Result<UMEM, XDPError> = state.withLock { state in
      if let umem = state.umem, !isRenewed { return .success(umem) }
      do throws(XDPError) {
        let umem = try UMEM(memory: ends.frames, isMultiPiece: isMultiPiece)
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

  /// Reserves a slot, or nil if all are in use.
  func takeSlot() -> UInt16? { state.withLock { $0.freeSlots.popLast() } }

  func giveSlot(_ slot: UInt16) { state.withLock { $0.freeSlots.append(slot) } }

  /// Gives the worker a command and waits until it is carried out.
  func command(_ command: WorkerCommand) throws(EngineFailure) {
    try commanding.withLock { _ throws(EngineFailure) in try execute(command) }
  }

  private func execute(_ command: WorkerCommand) throws(EngineFailure) {
    let wanted: UInt64? = state.withLock { state in
      guard state.commands.append(command) else { return nil }
      state.commands.publish()
      state.issued += 1
      return state.issued
    }
    guard let wanted else { throw .workerSilent(index) }
    clinux_event_signal(event)
    // Awake workers answer within a breath; a second of 50 µs naps is for a starved core.
    for _ in 0..<60_000 {
      if ends.commandsDone.value(at: 0) >= wanted { return }
      usleep(50)
    }
    throw .workerSilent(index)
  }

  /// Whether the worker has carried out every command.
  var hasAnswered: Bool {
    commanding.withLock { _ in state.withLock { ends.commandsDone.value(at: 0) >= $0.issued } }
  }

  func takeLearnEvents(_ body: (MACLearnEvent) -> Void) {
    state.withLock { state in
      while let hint = state.hints.next() { body(hint) }
      state.hints.release()
    }
  }

  func takeControlFrames(_ body: (ControlFrame) -> Void) {
    state.withLock { state in
      while let frame = state.controlFrames.next() { body(frame) }
      state.controlFrames.release()
    }
  }

  /// Has the worker send frames, in order; false if it has too many to send already.
  func order(_ controlRequests: [ControlFrameRequest]) -> Bool {
    let isTaken = state.withLock { state in
      defer { state.controlRequests.publish() }
      return controlRequests.allSatisfy { state.controlRequests.append($0) }
    }
    clinux_event_signal(event)
    return isTaken
  }

  func stop() {
    try? command(WorkerCommand(.stop))
    thread.join()
  }
}
