// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Telemetry

/// Starts and stops queues on the engine's workers, tolerating unresponsive workers.
final class WorkerPool: Sendable {
  /// The workers, by index.
  var hosts: [WorkerHandle] { roster.withLock { $0 } }
  let roster: Lock<[WorkerHandle]>
  /// The number of workers over which the queues of an interface are spread, if they cannot move.
  let pollerCount: Int
  /// Nil if there is only one worker.
  let handOver: HandoffMemory?
  /// No other lock is taken, and nothing is waited for, while this one is held.
  let polled: Lock<PolledQueues>
  /// Queues that an unresponsive worker may still be using.
  let abandoned: Lock<[OpenPort.Queue]> = Lock([])
  /// Closes the devices of abandoned queues. The lock also serialises `closeAbandoned`, which takes
  /// the queues out of `abandoned` for a while.
  private let abandonedDevices: Lock<[@Sendable () -> Void]> = Lock([])

  init(_ hosts: [WorkerHandle], pollerCount: Int, handOver: HandoffMemory?) {
    roster = Lock(hosts)
    self.pollerCount = pollerCount
    self.handOver = handOver
    polled = Lock(PolledQueues(workers: hosts.map(\.channels)))
  }

  /// Makes the worker start polling a queue whose slot is filled.
  func start(_ queue: OpenPort.Queue) throws(EngineFailure) {
    do {
      try hosts[queue.worker].command(WorkerCommand(.startQueue, slot: queue.slot))
    } catch {
      // The worker may still execute the command later.
      abandoned.withLock { $0.append(queue) }
      throw error
    }
  }

  /// Adds a queue's counters to `sums`, which is indexed by `PortCounter`.
  func addCounters(of queue: OpenPort.Queue, to sums: inout [UInt64]) {
    let counters = hosts[queue.worker].channels.portCounters(slot: queue.slot)
    for index in sums.indices { sums[index] += counters.value(at: index) }
  }

  /// Stops and closes queues, reclaims their chunks and adds their final counters to `sums`.
  ///
  /// Queues of unresponsive workers are moved to `abandoned`.
  func close(_ queues: [OpenPort.Queue], adding sums: inout [UInt64]) -> [EngineFailure] {
    var errors: [EngineFailure] = []
    for queue in queues {
      let host = hosts[queue.worker]
      do {
        // Stopping is idempotent, so this can be retried.
        try host.command(WorkerCommand(.stopQueue, slot: queue.slot))
      } catch {
        abandoned.withLock { $0.append(queue) }
        errors.append(error)
        continue
      }
      addCounters(of: queue, to: &sums)
      host.channels.ports.empty(queue.slot)
      queue.owner.close()
      if queue.owner.capabilities.keepsChunks {
        // Commands execute in order, so the chunks are reclaimed before the slot is reused.
        try? host.command(WorkerCommand(.reclaimQueue, slot: queue.slot))
      }
      host.giveSlot(queue.slot)
    }
    return errors
  }

  /// Stops queues without waiting. `closeAbandoned` closes their device once no worker uses it.
  func abandon(_ queues: [OpenPort.Queue], closing closeDevice: @escaping @Sendable () -> Void) {
    abandonedDevices.withLock { devices in
      for queue in queues {
        _ = try? hosts[queue.worker].post(WorkerCommand(.stopQueue, slot: queue.slot))
      }
      abandoned.withLock { $0 += queues }
      devices.append(closeDevice)
    }
  }

  /// Closes the abandoned queues of workers that have recovered. Returns a worker that has not.
  @discardableResult
  func closeAbandoned() -> Int? {
    abandonedDevices.withLock { devices in
      if !devices.isEmpty {
        if let busy = abandoned.withLock({ $0 }).first(where: { !stop($0) }) { return busy.worker }
        for closeDevice in exchange(&devices, with: []) { closeDevice() }
      }
      closeAbandonedQueues()
      return abandoned.withLock { $0.first?.worker }
    }
  }

  /// Returns false if the worker is unresponsive, at once if that is known.
  private func stop(_ queue: OpenPort.Queue) -> Bool {
    let host: WorkerHandle = hosts[queue.worker]
    return host.hasAnswered
      && (try? host.command(WorkerCommand(.stopQueue, slot: queue.slot))) != nil
  }

  private func closeAbandonedQueues() {
    let queues: [OpenPort.Queue] = abandoned.withLock { queues in
      defer { queues.removeAll() }
      return queues
    }
    var unwanted: [UInt64] = []
    for queue in queues {
      if hosts[queue.worker].hasAnswered {
        _ = close([queue], adding: &unwanted)
      } else {
        abandoned.withLock { $0.append(queue) }
      }
    }
  }

  /// Throws if an unresponsive worker still holds abandoned queues.
  func requireResponsiveWorkers() throws(EngineFailure) {
    if let silent: Int = closeAbandoned() { throw .workerUnresponsive(silent) }
  }
}
