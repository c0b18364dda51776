// SPDX-License-Identifier: Apache-2.0

internal import CLinux
public import Forwarding
internal import Synchronization
internal import Telemetry
internal import Watching

/// Starts and stops workers while the engine runs. Only the last worker ever stops.
extension Engine {
  /// What a new worker has to be told, besides the open ports.
  struct Layout {
    var sinks = FlowAndCaptureSinks()
    var trace: (filter: TraceFilter, count: Int)?
    /// The workers that never stop, because DPDK has registered their memory.
    var permanentCount: Int = 1
  }

  struct History {
    /// The last status of each worker that has stopped, from which its counters continue.
    var stopped: [Int: WorkerStatus] = [:]
    var traceLostCount: UInt64 = 0
    var moveCount: UInt64 = 0
    var queueMoveCount: UInt64 = 0
    var failure: String?
  }

  public var scalingStatus: WorkerScalingStatus {
    var status = WorkerScalingStatus(ceiling: options.scaling?.ceiling ?? workerCount)
    status.isElastic = options.isElastic
    history.withLock { history in
      status.moveCount = history.moveCount
      status.queueMoveCount = history.queueMoveCount
      status.failure = history.failure
    }
    return status
  }

  var bucketMove: BucketMove { (common.handOver?.tables ?? hosts[0].channels.ownTables).bucketMove }

  /// Nil until the punt path is open.
  var steering: PuntSteering? {
    puntPath.withLock { $0.memory }.map { PuntSteering($0.backlogs.words) }
  }

  /// Returns each bucket's work since the last call.
  func takeWork(owners: [Int]) -> [UInt64] {
    puntPath.withLock { path in
      let words: [SharedAtomicWords] = path.sockets.compactMap { $0.backlogs?.words }
      return owners.indices.map { PuntSteering.takeWork(of: $0, in: words[owners[$0]]) }
    }
  }

  /// Runs `body` while no worker starts or stops. Not reentrant.
  func withFixedWorkers<Result, Failure: Error>(
    _ body: () throws(Failure) -> Result
  ) throws(Failure) -> Result {
    guard options.isElastic else { return try body() }
    return try layout.withLock { _ throws(Failure) in try body() }
  }

  /// Runs `body` like `withFixedWorkers`, with all workers that the port's queues are bound to.
  func withWorkers(
    for request: PortRequest, _ body: () throws(EngineFailure) -> Void
  ) throws(EngineFailure) {
    guard options.isElastic else { return try body() }
    try layout.withLock { layout throws(EngineFailure) in
      if request.hasBoundQueues {
        if case .dpdk = request.driver { layout.permanentCount = workerCount }
        try startPollers(layout)
      }
      try body()
    }
  }

  /// Starts `workerCount` workers. Those that get no queue stop again.
  func startPollers(_ layout: Layout) throws(EngineFailure) {
    guard hosts.count < workerCount else { return }
    // The caller's affinity has the cores that are online and have no worker.
    let free: [Int] = options.usableCores.filter(KernelThread.current.allowedCores.contains)
      .filter { core in !hosts.contains { $0.core == core } }
    for core in (free + options.cores).prefix(workerCount - hosts.count) {
      try startWorker(on: core, layout)
    }
  }

  /// Adds a worker that has no bucket yet. A failure changes nothing.
  func startWorker(on core: Int, _ layout: Layout) throws(EngineFailure) {
    let host = try WorkerHandle(index: hosts.count, core: core, common: common)
    let counters: [UInt64] = history.withLock { $0.stopped[host.index]?.counters } ?? []
    for (index, value) in counters.enumerated() { host.channels.counters.set(value, at: index) }
    pool.roster.withLock { $0.append(host) }
    do throws(EngineFailure) {
      try joinPuntPath(host)
      for device in ports.withLock({ Array($0.values) }) { try device.connect(host, of: self) }
      try host.watch(layout.sinks)
      if let trace = layout.trace { try host.startTrace(trace.filter, count: trace.count) }
      try host.start()
    } catch {
      remove(host)
      throw error
    }
    pool.polled.withLock { $0.addWorker(host.channels) }
  }

  /// Stops the last worker if it is not one of the first `count`, and nothing else needs it.
  /// Returns whether it has stopped.
  func retireWorker(beyond count: Int) -> Bool {
    let hasStopped: Bool? = layout.withLockIfAvailable { layout in
      guard let host = hosts.last, host.index >= max(count, layout.permanentCount),
        layout.trace == nil, !host.hasUnfinishedWork, isLeftAlone(host),
        pool.polled.withLock({ $0.removeLastWorker() })
      else { return false }
      // The thread must end even if it cannot get its core.
      host.thread.kernelThread.restrict(to: options.usableCores)
      host.stop()
      remove(host)
      common.handOver?.releasePaths(of: host.index)
      return true
    }
    if hasStopped == true { clinux_trim_memory() }
    return hasStopped == true
  }

  /// Whether no frame is on its way to the worker, and no closed queue waits for it.
  private func isLeftAlone(_ host: WorkerHandle) -> Bool {
    HandoffBarrier(pool.handOver, among: hosts.count) { $1 == host.index }.laggingWorker == nil
      && pool.abandoned.withLock { $0.allSatisfy { $0.worker != host.index } }
  }

  private func remove(_ host: WorkerHandle) {
    pool.closeAbandoned()
    for device in ports.withLock({ Array($0.values) }) { device.port.disconnect(host) }
    leavePuntPath(host)
    var last: WorkerStatus = status(of: host)
    (last.isActive, last.frameCount) = (false, 0)
    last.counters[WorkerCounter.framesFree.rawValue] = 0
    history.withLock { history in
      history.stopped[host.index] = last
      history.traceLostCount += host.channels.trace.lostCount
    }
    pool.roster.withLock { _ = $0.popLast() }
  }
}

extension PortRequest {
  /// Whether the port spreads queues that cannot move over `Engine.workerCount` workers.
  fileprivate var hasBoundQueues: Bool {
    switch driver {
    // The request for UDP sockets names no interface.
    case .afXDP: !interface.isEmpty
    case .afPacket: vlanRole == .uplink
    case .dpdk(let device): device.vhost == nil
    case .memif: false
    }
  }
}
