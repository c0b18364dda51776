// SPDX-License-Identifier: Apache-2.0

public import Forwarding
internal import Synchronization
internal import Telemetry

extension Engine {
  /// Makes a port bad, or good again with nil; in force on all its queues when this returns.
  ///
  /// A port that is not open is left alone. Frames that a queue keeps at that moment go on.
  public func setFaults(
    _ settings: FaultSettings?, port: PortIndex
  ) throws(EngineFailure) {
    guard let open = ports.withLock({ $0[port] }) else { return }
    let asked = settings ?? FaultSettings(seed: 0)
    let former = open.faults.withLock { $0 }
    guard !asked.isNone || former != nil else { return }
    // Noted first where it adds faults and last where it takes them away, so that a port with any
    // is never taken for a good one, and a failure can be tried again.
    if !asked.isNone { open.faults.withLock { $0 = asked } }
    for queue in open.queues {
      let host = hosts[queue.worker]
      // A worker that has a command before it may be reading what is about to be written.
      guard host.hasAnswered else { throw .workerSilent(queue.worker) }
      host.ends.ports.setFaults(asked.derived(for: port, queue: queue.number), slot: queue.slot)
      try host.command(WorkerCommand(.setFaults, slot: queue.slot))
    }
    if asked.isNone { open.faults.withLock { $0 = nil } }
  }
}

extension Worker {
  /// Serves a queue with faults: the batch just drawn, which may be empty, goes on as its injector
  /// gives it out.
  ///
  /// Out of line, so that a port without faults pays for one branch a batch. Returns the frames
  /// drawn.
  @inline(never)
  mutating func serveFaulty(_ slot: UInt16, snapshot: ForwardingSnapshot) -> Int {
    let drawn = batch.count
    let heldBefore = ports.heldCount(of: slot)
    guard drawn > 0 || heldBefore > 0 else {
      ports.retireFaults(slot)
      return 0
    }
    counters.begin()
    counters.add(UInt64(drawn), to: WorkerCounter.received.rawValue)
    ports.takeForFaults(slot, &batch)
    while ports.fillFromFaults(slot, &batch, memory: &memory, counters: counters) {
      carry(slot, snapshot: snapshot)
    }
    addHeld(ports.heldCount(of: slot) &- heldBefore)
    counters.end()
    ports.retireFaults(slot)
    return drawn
  }

  /// A queue is about to be left: what its injector keeps is lost.
  mutating func discardHeld(_ slot: UInt16) {
    counters.begin()
    addHeld(-ports.discardHeld(slot, memory: &memory, counters: counters))
    counters.end()
  }

  private mutating func addHeld(_ difference: Int) {
    heldCount &+= difference
    counters.set(UInt64(heldCount), at: WorkerCounter.held.rawValue)
  }
}
