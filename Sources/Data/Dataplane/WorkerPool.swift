// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Telemetry

/// An engine's workers, as those see them who give them queues and take them back.
final class WorkerPool: Sendable {
  let hosts: [WorkerHandle]
  /// Queues whose worker did not answer; it may still use them.
  let abandoned: Lock<[OpenPort.Queue]> = Lock([])

  init(_ hosts: [WorkerHandle]) { self.hosts = hosts }

  /// Has a queue's worker serve its slot, which is filled.
  func start(_ queue: OpenPort.Queue) throws(EngineFailure) {
    let host = hosts[queue.worker]
    let counters = host.ends.portCounters(slot: queue.slot)
    for counter in PortCounter.allCases { counters.set(0, at: counter.rawValue) }
    do {
      try host.command(WorkerCommand(.startQueue, slot: queue.slot))
    } catch {
      // The worker may still come to the command.
      abandoned.withLock { $0.append(queue) }
      throw error
    }
  }

  /// Adds a queue's counters to sums by `PortCounter`.
  func addCounters(of queue: OpenPort.Queue, to sums: inout [UInt64]) {
    let counters = hosts[queue.worker].ends.portCounters(slot: queue.slot)
    for index in sums.indices { sums[index] += counters.value(at: index) }
  }

  /// Takes queues from their workers, closes them, takes their chunks back, and adds their last
  /// counts to `sums`.
  ///
  /// Those whose worker does not answer are kept for later.
  func close(_ queues: [OpenPort.Queue], adding sums: inout [UInt64]) -> [EngineFailure] {
    var errors: [EngineFailure] = []
    for queue in queues {
      let host = hosts[queue.worker]
      do {
        // For a slot that is served no more this is no command at all, so it may be repeated.
        try host.command(WorkerCommand(.stopQueue, slot: queue.slot))
      } catch {
        abandoned.withLock { $0.append(queue) }
        errors.append(error)
        continue
      }
      addCounters(of: queue, to: &sums)
      host.ends.ports.empty(queue.slot)
      queue.owner.close()
      if queue.owner.capabilities.keepsChunks {
        // Commands keep their order: the slot is not served again before its chunks are back.
        try? host.command(WorkerCommand(.reclaimQueue, slot: queue.slot))
      }
      host.giveSlot(queue.slot)
    }
    return errors
  }

  /// Closes what could not be closed while a worker did not answer, if it does now.
  func closeAbandoned() {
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

  /// Throws while a worker has queues that it was to give back.
  func requireAnswers() throws(EngineFailure) {
    closeAbandoned()
    if let silent = abandoned.withLock({ $0.first?.worker }) { throw .workerSilent(silent) }
  }
}
