// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Telemetry

/// Assigns an open port's queues to workers, independently of the driver.
///
/// Consecutive queues belong to consecutive workers. Driver threads may add and remove queues while
/// the port is open; counters and fault settings persist.
final class OpenPort: Sendable {
  /// A queue in a worker's slot.
  struct Queue: Sendable {
    let number: UInt32
    let worker: Int
    /// The queue's index in the worker's `PortTable`.
    let slot: UInt16
    let owner: any QueueOwner
  }

  private struct State {
    var queues: [Queue] = []
    /// Workers that hand off or drop this port's frames instead of sending them.
    var redirected: Set<Int> = []
    /// The counters of removed queues, indexed by `PortCounter`.
    var counted: [UInt64] = PortCounter.allCases.map { _ in 0 }
    /// The drops of the queues of workers that have stopped.
    var formerDrops = KernelDrops()
    var faults: FaultInjectionRates?
    /// How to select the XDP mode if the configuration leaves it open; `.driver` after first use.
    var modeSource: XDPModeSelection
    /// Whether the port is closed, after which its index may belong to another port.
    var isStopped: Bool = false
  }

  let request: PortRequest
  let pool: WorkerPool
  private let hostRole: PortQueue.HostRole
  private let state: Lock<State>

  init(_ request: PortRequest, pool: WorkerPool, hostRole: PortQueue.HostRole = .none) {
    state = Lock(State(modeSource: request.modeSource))
    var request = request
    request.modeSource = .driver
    self.request = request
    self.pool = pool
    self.hostRole = hostRole
  }

  /// Returns the request's mode source and releases it. Its self-test sockets would otherwise keep
  /// the container's namespace alive.
  func takeModeSource() -> XDPModeSelection {
    state.withLock { state in
      defer { state.modeSource = .driver }
      return state.modeSource
    }
  }

  var queues: [Queue] { state.withLock { $0.queues } }

  // MARK: Starting and stopping

  /// Starts a new queue on the next worker in round-robin order from `firstWorker`.
  func add(_ owner: any QueueOwner, firstWorker: Int = 0) throws(EngineFailure) {
    try add(owner, to: pool.hosts[(firstWorker + queues.count) % pool.pollerCount])
  }

  func add(_ owner: any QueueOwner, to host: WorkerHandle) throws(EngineFailure) {
    try state.withLock { state throws(EngineFailure) in
      guard !state.isStopped else { throw EngineFailure("the port is closed") }
      let number = state.queues.count
      guard let slot = host.takeSlot() else { throw .tooManyPorts(limit: PortTable.capacity) }
      var capabilities = owner.capabilities
      capabilities.frameLengthMax = min(capabilities.frameLengthMax, request.frameLengthMax)
      host.channels.ports.fill(
        slot,
        with: PortQueue(
          owner.driver, capabilities, port: request.port, kind: request.kind,
          vlanRole: request.vlanRole, hostRole: hostRole, slot: slot, of: host.channels))
      let queue = Queue(number: UInt32(number), worker: host.index, slot: slot, owner: owner)
      try pool.start(queue)
      state.queues.append(queue)
      if let faults = state.faults { try apply(faults, to: queue) }
    }
  }

  /// Makes workers without a TX queue hand the port's frames to a worker that has one.
  func connectWorkers() throws(EngineFailure) {
    try state.withLock { state throws(EngineFailure) in
      let senders: [Int] = state.queues.filter(\.owner.capabilities.sends).map(\.worker)
      for host in pool.hosts where !senders.contains(host.index) && !senders.isEmpty {
        try redirect(host, to: UInt16(senders[host.index % senders.count]), &state)
      }
    }
  }

  /// Tells a new worker without a queue what to do with the port's frames.
  func connect(_ host: WorkerHandle) throws(EngineFailure) {
    try state.withLock { state throws(EngineFailure) in
      let senders: [Int] = state.queues.filter(\.owner.capabilities.sends).map(\.worker)
      let carrier: UInt16 =
        senders.isEmpty ? PortTable.noCarrier : UInt16(senders[host.index % senders.count])
      try redirect(host, to: carrier, &state)
    }
  }

  /// Closes the queue of a worker that has stopped.
  func disconnect(_ host: WorkerHandle) {
    state.withLock { state in
      let queues: [Queue] = state.queues.filter { $0.worker == host.index }
      for queue in queues { state.formerDrops.add(queue.owner.kernelDrops) }
      _ = pool.close(queues, adding: &state.counted)
      state.queues.removeAll { $0.worker == host.index }
    }
  }

  /// Makes all workers drop the port's frames as `linkDown` until it has queues again.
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

  /// Stops polling the queues. They keep their chunks until they are removed.
  func suspendQueues() throws(EngineFailure) {
    for queue in queues {
      try pool.hosts[queue.worker].command(WorkerCommand(.stopQueue, slot: queue.slot))
    }
  }

  /// Stops and closes all queues. Returns any failures.
  func removeQueues() -> [EngineFailure] {
    state.withLock { state in
      defer { state.queues = [] }
      return pool.close(state.queues, adding: &state.counted)
    }
  }

  /// Removes the port from all workers. Returns any failures.
  func stop() -> [EngineFailure] {
    var errors: [EngineFailure] = []
    let redirected: Set<Int> = state.withLock { state in
      defer { (state.redirected, state.isStopped) = ([], true) }
      return state.redirected
    }
    for host in pool.hosts where redirected.contains(host.index) {
      do {
        try host.command(WorkerCommand(.stopHandingOver, port: request.port))
      } catch {
        errors.append(error)
      }
    }
    return errors + removeQueues()
  }

  // MARK: Counters and faults

  /// Adds queue counts, counters and fault settings to a status.
  func complete(_ status: inout PortStatus) {
    state.withLock { state in
      status.queueCount = state.queues.count
      if !state.queues.isEmpty {
        status.zeroCopy = state.queues.allSatisfy(\.owner.capabilities.isZeroCopy)
      }
      status.faults = state.faults
      status.counters = state.counted
      status.kernelDrops.add(state.formerDrops)
      for queue in state.queues {
        pool.addCounters(of: queue, to: &status.counters)
        status.kernelDrops.add(queue.owner.kernelDrops)
      }
    }
    status.kernelDrops.transmitDropped += status.counters[PortCounter.droppedFrames.rawValue]
  }

  /// Enables fault injection, or disables it with nil.
  func setFaults(_ settings: FaultInjectionRates?) throws(EngineFailure) {
    let asked = settings ?? FaultInjectionRates(seed: 0)
    try state.withLock { state throws(EngineFailure) in
      guard !asked.isNone || state.faults != nil else { return }
      // Record before enabling and clear after disabling, so that a partial failure is never
      // reported as fault-free and can be retried.
      if !asked.isNone { state.faults = asked }
      for queue in state.queues { try apply(asked, to: queue) }
      if asked.isNone { state.faults = nil }
    }
  }

  private func apply(_ faults: FaultInjectionRates, to queue: Queue) throws(EngineFailure) {
    let host = pool.hosts[queue.worker]
    // A worker with a pending command may still be reading the settings.
    guard host.hasAnswered else { throw .workerUnresponsive(queue.worker) }
    host.channels.ports.setFaults(
      faults.derived(for: request.port, queue: queue.number), slot: queue.slot)
    try host.command(WorkerCommand(.setFaults, slot: queue.slot))
  }
}
