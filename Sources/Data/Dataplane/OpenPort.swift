// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Telemetry

/// The queues of an open port as the workers serve them, whatever their driver.
///
/// Queue *q* is with worker *q* mod *W*. Queues may come and go while the port is open, and from
/// another thread than the engine's: counters and faults outlast them.
final class OpenPort: Sendable {
  /// A queue in a worker's slot.
  struct Queue: Sendable {
    let number: UInt32
    let worker: Int
    let slot: UInt16
    let owner: any QueueOwner
  }

  private struct State {
    var queues: [Queue] = []
    /// Workers that were told where else the port's frames go.
    var redirected: Set<Int> = []
    /// What queues that are gone have counted, by `PortCounter`.
    var counted: [UInt64] = PortCounter.allCases.map { _ in 0 }
    var faults: FaultSettings?
    var modeSource: PortModeSource
    /// Its index may be another port's by now.
    var isStopped: Bool = false
  }

  let request: PortRequest
  let pool: WorkerPool
  private let hostRole: PortQueue.HostRole
  private let state: Lock<State>

  /// A port without queues.
  init(_ request: PortRequest, pool: WorkerPool, hostRole: PortQueue.HostRole = .none) {
    state = Lock(State(modeSource: request.modeSource))
    var request = request
    request.modeSource = .driver
    self.request = request
    self.pool = pool
    self.hostRole = hostRole
  }

  /// The request's, once: a test's sender has sockets in a container's namespace, which must not
  /// outlive the container.
  func takeModeSource() -> PortModeSource {
    state.withLock { state in
      defer { state.modeSource = .driver }
      return state.modeSource
    }
  }

  var queues: [Queue] { state.withLock { $0.queues } }

  // MARK: Starting and stopping

  /// Has the next worker serve one more queue.
  func add(_ owner: any QueueOwner) throws(EngineFailure) {
    try state.withLock { state throws(EngineFailure) in
      guard !state.isStopped else { throw EngineFailure("the port is closed") }
      let number = state.queues.count
      let host = pool.hosts[number % pool.hosts.count]
      guard let slot = host.takeSlot() else { throw .tooManyPorts(limit: PortTable.capacity) }
      var capabilities = owner.capabilities
      capabilities.frameLengthMax = min(capabilities.frameLengthMax, request.frameLengthMax)
      host.ends.ports.fill(
        slot,
        with: PortQueue(
          owner.driver, capabilities, port: request.port, kind: request.kind,
          vlanRole: request.vlanRole, hostRole: hostRole, slot: slot, of: host.ends))
      let queue = Queue(number: UInt32(number), worker: host.index, slot: slot, owner: owner)
      try pool.start(queue)
      state.queues.append(queue)
      if let faults = state.faults { try apply(faults, to: queue) }
    }
  }

  /// Has workers without a queue to send by hand the port's frames to one that has.
  func connectWorkers() throws(EngineFailure) {
    try state.withLock { state throws(EngineFailure) in
      let senders: [Int] = state.queues.filter(\.owner.capabilities.sends).map(\.worker)
      for host in pool.hosts where !senders.contains(host.index) && !senders.isEmpty {
        try redirect(host, to: UInt16(senders[host.index % senders.count]), &state)
      }
    }
  }

  /// Has all workers drop the port's frames as `linkDown`, until it has queues again.
  func takeLinkDown() throws(EngineFailure) {
    try state.withLock { state throws(EngineFailure) in
      for host in pool.hosts { try redirect(host, to: PortTable.noCarrier, &state) }
    }
  }

  private func redirect(
    _ host: WorkerHandle, to carrier: UInt16, _ state: inout State
  ) throws(EngineFailure) {
    guard !state.isStopped else { return }
    state.redirected.insert(host.index)
    try host.command(WorkerCommand(.startHandingOver, slot: carrier, port: request.port))
  }

  /// Has the workers let go of the queues, which keep their chunks until they are removed.
  func suspendQueues() throws(EngineFailure) {
    for queue in queues {
      try pool.hosts[queue.worker].command(WorkerCommand(.stopQueue, slot: queue.slot))
    }
  }

  /// Takes the queues from their workers and closes them; gives what could not be done.
  func removeQueues() -> [EngineFailure] {
    state.withLock { state in
      defer { state.queues = [] }
      return pool.close(state.queues, adding: &state.counted)
    }
  }

  /// Has the workers forget the port; gives what could not be done.
  func stop() -> [EngineFailure] {
    var errors: [EngineFailure] = []
    let redirected: Set<Int> = state.withLock { state in
      defer { (state.redirected, state.isStopped) = ([], true) }
      return state.redirected
    }
    for worker in redirected.sorted() {
      do {
        try pool.hosts[worker].command(WorkerCommand(.stopHandingOver, port: request.port))
      } catch {
        errors.append(error)
      }
    }
    return errors + removeQueues()
  }

  // MARK: Counters and faults

  /// Adds what is known of the queues.
  func complete(_ status: inout PortStatus) {
    state.withLock { state in
      status.queueCount = state.queues.count
      if !state.queues.isEmpty {
        status.zeroCopy = state.queues.allSatisfy(\.owner.capabilities.isZeroCopy)
      }
      status.faults = state.faults
      status.counters = state.counted
      for queue in state.queues {
        pool.addCounters(of: queue, to: &status.counters)
        status.kernelDrops.add(queue.owner.kernelDrops)
      }
    }
    status.kernelDrops.transmitDropped += status.counters[PortCounter.droppedFrames.rawValue]
  }

  /// Makes the port bad, or good again with nil.
  func setFaults(_ settings: FaultSettings?) throws(EngineFailure) {
    let asked = settings ?? FaultSettings(seed: 0)
    try state.withLock { state throws(EngineFailure) in
      guard !asked.isNone || state.faults != nil else { return }
      // Noted first where it adds faults and last where it takes them away, so that a port with any
      // is never taken for a good one, and a failure can be tried again.
      if !asked.isNone { state.faults = asked }
      for queue in state.queues { try apply(asked, to: queue) }
      if asked.isNone { state.faults = nil }
    }
  }

  private func apply(_ faults: FaultSettings, to queue: Queue) throws(EngineFailure) {
    let host = pool.hosts[queue.worker]
    // A worker that has a command before it may be reading what is about to be written.
    guard host.hasAnswered else { throw .workerSilent(queue.worker) }
    host.ends.ports.setFaults(
      faults.derived(for: request.port, queue: queue.number), slot: queue.slot)
    try host.command(WorkerCommand(.setFaults, slot: queue.slot))
  }
}
