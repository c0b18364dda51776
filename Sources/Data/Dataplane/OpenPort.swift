// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Telemetry

/// Assigns an open port's queues to workers, independently of the driver.
///
/// Driver threads may add and remove queues while the port is open, and the supervisor may move
/// them; counters and fault settings persist.
final class OpenPort: Sendable {
  /// A queue in a worker's slot.
  struct Queue: Sendable {
    let number: UInt32
    var worker: Int
    /// The queue's index in the worker's `PortTable`.
    var slot: UInt16
    /// The worker on which the queue has started, and whose lanes it keeps.
    let firstWorker: Int
    let owner: any QueueOwner
  }

  struct State {
    var queues: [Queue] = []
    /// For each worker without a TX queue, the worker that sends its frames, or
    /// `PortTable.noCarrier`.
    var carriers: [Int: UInt16] = [:]
    /// Whether all queues run, and all workers can reach one. Only then may a queue move.
    var isConnected: Bool = false
    /// The counters of removed queues, indexed by `PortCounter`.
    var counted: [UInt64] = PortCounter.allCases.map { _ in 0 }
    /// The drops of the queues of workers that have stopped.
    var formerDrops = KernelDrops()
    var faults: FaultInjectionRates?
    /// How to select the XDP mode if the configuration leaves it open; `.driver` after first use.
    var modeSource: XDPModeSelection
    /// Whether the port is closed, after which its index may belong to another port.
    var isStopped: Bool = false

    /// The worker of each queue that can transmit.
    var senders: [Int] { queues.filter(\.owner.capabilities.sends).map(\.worker) }
  }

  let request: PortRequest
  /// The drops of earlier ports with the same number.
  private let earlierDrops: TransmitDrops
  let pool: WorkerPool
  let hostRole: PortQueue.HostRole
  let state: Lock<State>

  init(_ request: PortRequest, pool: WorkerPool, hostRole: PortQueue.HostRole = .none) {
    state = Lock(State(modeSource: request.modeSource))
    var request = request
    request.modeSource = .driver
    self.request = request
    self.pool = pool
    self.hostRole = hostRole
    earlierDrops = pool.transmitDrops(at: request.port, since: TransmitDrops())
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

  /// Starts a new queue: a movable one on the least loaded worker, and any other on the next worker
  /// in round-robin order from `firstWorker`.
  func add(_ owner: any QueueOwner, firstWorker: Int = 0) throws(EngineFailure) {
    let next: Int = (firstWorker + queues.count) % pool.pollerCount
    try add(owner, toWorker: owner.capabilities.isMovable ? nil : next)
  }

  func add(_ owner: any QueueOwner, to host: WorkerHandle) throws(EngineFailure) {
    try add(owner, toWorker: host.index)
  }

  private func add(_ owner: any QueueOwner, toWorker wanted: Int?) throws(EngineFailure) {
    let owner: any QueueOwner = onUnderlayVLAN(owner)
    try state.withLock { state throws(EngineFailure) in
      guard !state.isStopped else { throw EngineFailure("the port is closed") }
      defer { publishQueues(state) }
      let worker: Int = wanted ?? pool.polled.withLock { $0.reserveWorker(for: self) }
      let host: WorkerHandle = pool.hosts[worker]
      try owner.prepare(for: host)
      guard let slot = host.takeSlot() else { throw .tooManyPorts(limit: PortTable.capacity) }
      let queue = Queue(
        number: UInt32(state.queues.count), worker: worker, slot: slot, firstWorker: worker,
        owner: owner)
      fillSlot(of: queue, on: host)
      try pool.start(queue)
      state.queues.append(queue)
      if owner.capabilities.sends { state.carriers[worker] = nil }
      if let faults = state.faults { try apply(faults, to: queue) }
    }
  }

  func fillSlot(of queue: Queue, on host: WorkerHandle) {
    var capabilities: QueueCapabilities = queue.owner.capabilities
    capabilities.frameLengthMax = min(capabilities.frameLengthMax, request.frameLengthMax)
    var filling = PortQueue(
      queue.owner.driver, capabilities, port: request.port, kind: request.kind,
      vlanRole: request.vlanRole, hostRole: hostRole, slot: queue.slot, of: host.channels)
    if pool.handOver?.tables.sharesLanes == false {
      filling.laneShift = Int8(queue.firstWorker - host.index)
    }
    host.channels.ports.fill(queue.slot, with: filling)
    let counters: CounterBlock = host.channels.portCounters(slot: queue.slot)
    for counter in PortCounter.allCases { counters.set(0, at: counter.rawValue) }
  }

  /// Tells the supervisor about a change. Injected faults hold frames in one worker's memory, so
  /// they keep the queues in place.
  func publishQueues(_ state: State) {
    pool.polled.withLock { $0.update(self, queues: state.queues, mayMove: state.faults == nil) }
  }

  /// Makes workers without a TX queue hand the port's frames to a worker that has one.
  func connectWorkers() throws(EngineFailure) {
    try state.withLock { state throws(EngineFailure) in
      let senders: [Int] = state.senders
      for host in pool.hosts where !senders.contains(host.index) && !senders.isEmpty {
        if let carrier = state.carriers[host.index], senders.contains(Int(carrier)) { continue }
        try redirect(host, to: UInt16(senders[host.index % senders.count]), &state)
      }
      state.isConnected = true
    }
  }

  /// Tells a new worker without a queue what to do with the port's frames.
  func connect(_ host: WorkerHandle) throws(EngineFailure) {
    try state.withLock { state throws(EngineFailure) in
      let senders: [Int] = state.isConnected ? state.senders : []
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
      state.carriers[host.index] = nil
      publishQueues(state)
    }
  }

  /// Makes all workers drop the port's frames as `linkDown` until it has queues again.
  func takeLinkDown() throws(EngineFailure) {
    try state.withLock { state throws(EngineFailure) in
      state.isConnected = false
      for host in pool.hosts { try redirect(host, to: PortTable.noCarrier, &state) }
    }
  }

  private func redirect(
    _ host: WorkerHandle, to carrier: UInt16, _ state: inout State
  ) throws(EngineFailure) {
    guard !state.isStopped else { return }
    state.carriers[host.index] = carrier
    try host.command(WorkerCommand(.startHandingOver, slot: carrier, port: request.port))
  }

  /// Stops polling the queues. They keep their chunks until they are removed.
  func suspendQueues() throws(EngineFailure) {
    state.withLock { $0.isConnected = false }
    for queue in queues {
      try pool.hosts[queue.worker].command(WorkerCommand(.stopQueue, slot: queue.slot))
    }
  }

  /// Stops and closes all queues. Returns any failures.
  func removeQueues() -> [EngineFailure] {
    state.withLock { state in
      defer {
        state.queues = []
        publishQueues(state)
      }
      return pool.close(state.queues, adding: &state.counted)
    }
  }

  /// Removes the port from all workers. Returns any failures.
  func stop() -> [EngineFailure] {
    var errors: [EngineFailure] = []
    let redirected: Set<Int> = state.withLock { state in
      state.isStopped = true
      defer { state.carriers = [:] }
      return Set(state.carriers.keys)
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
      status.polledQueues = pool.polled.withLock { $0.status(of: self) }
      status.faults = state.faults
      status.counters = state.counted
      status.kernelDrops.add(state.formerDrops)
      for queue in state.queues {
        pool.addCounters(of: queue, to: &status.counters)
        status.kernelDrops.add(queue.owner.kernelDrops)
      }
    }
    status.kernelDrops.transmitDropped += status.counters[PortCounter.droppedFrames.rawValue]
    status.transmitDrops = pool.transmitDrops(at: request.port, since: earlierDrops)
  }

  /// Enables fault injection, or disables it with nil.
  func setFaults(_ settings: FaultInjectionRates?) throws(EngineFailure) {
    let asked = settings ?? FaultInjectionRates(seed: 0)
    try state.withLock { state throws(EngineFailure) in
      guard !asked.isNone || state.faults != nil else { return }
      defer { publishQueues(state) }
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
