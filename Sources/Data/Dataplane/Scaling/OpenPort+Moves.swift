// SPDX-License-Identifier: Apache-2.0

internal import Forwarding

/// Moves a queue between two batches, while all workers keep running (docs/internals/workers.md).
extension OpenPort {
  /// Returns false if the queue stays with its worker, or has gone.
  ///
  /// The recipient must not stop, and no bucket or other queue may move, until this returns.
  func moveQueue(_ number: UInt32, to worker: Int) -> Bool {
    state.withLock { state in
      let hosts: [WorkerHandle] = pool.hosts
      guard state.isConnected, !state.isStopped, state.faults == nil,
        let place: Int = state.queues.firstIndex(where: { $0.number == number })
      else { return false }
      let queue: Queue = state.queues[place]
      guard queue.owner.capabilities.isMovable, queue.worker != worker,
        hosts[queue.worker].hasAnswered, hosts[worker].hasAnswered,
        (try? queue.owner.prepare(for: hosts[worker])) != nil,
        let slot: UInt16 = hosts[worker].takeSlot()
      else { return false }
      var move = QueueMove(queue, of: self, state, to: hosts[worker], among: hosts)
      do throws(EngineFailure) {
        try move.stopAtDonor()
      } catch {
        move.undo()
        hosts[worker].giveSlot(slot)
        return false
      }
      state.queues[place].worker = worker
      state.queues[place].slot = slot
      fillSlot(of: state.queues[place], on: hosts[worker])
      move.start(in: slot)
      pool.addCounters(of: queue, to: &state.counted)
      move.freeDonorSlot()
      state.carriers = move.carriers
      publishQueues(state)
      return true
    }
  }
}

/// The commands of one move. A worker that does not answer still executes them later, in order.
private struct QueueMove {
  private let queue: OpenPort.Queue
  private let port: PortIndex
  private let handOver: HandoffMemory?
  private let hosts: [WorkerHandle]
  private let donor: WorkerHandle
  private let recipient: WorkerHandle
  private let formerCarriers: [Int: UInt16]
  /// Whether the donor will have to hand off the port's frames.
  private let losesLastSender: Bool
  /// The other workers that have handed the port's frames to the donor, and cannot go on so.
  private let clients: [WorkerHandle]
  private var hasReachedDonor: Bool = false

  init(
    _ queue: OpenPort.Queue, of port: OpenPort, _ state: OpenPort.State, to recipient: WorkerHandle,
    among hosts: [WorkerHandle]
  ) {
    self.queue = queue
    self.port = port.request.port
    self.hosts = hosts
    self.recipient = recipient
    handOver = port.pool.handOver
    donor = hosts[queue.worker]
    formerCarriers = state.carriers
    let isLast: Bool =
      queue.owner.capabilities.sends && state.senders.count { $0 == queue.worker } == 1
    losesLastSender = isLast
    clients = hosts.filter {
      isLast && $0 !== recipient && state.carriers[$0.index] == UInt16(queue.worker)
    }
  }

  private var sends: Bool { queue.owner.capabilities.sends }

  /// The carriers after the move.
  var carriers: [Int: UInt16] {
    var carriers: [Int: UInt16] = formerCarriers
    for host in clients { carriers[host.index] = UInt16(recipient.index) }
    if losesLastSender { carriers[donor.index] = UInt16(recipient.index) }
    if sends { carriers[recipient.index] = nil }
    return carriers
  }

  /// On return, all frames from the queue have been sent, and those for it wait at the recipient.
  mutating func stopAtDonor() throws(EngineFailure) {
    let handingOver = WorkerCommand(.startHandingOver, slot: UInt16(recipient.index), port: port)
    if sends {
      try recipient.command(WorkerCommand(.startParking, port: port))
      var numbers: [UInt64] = []
      for host in clients { numbers.append(try host.post(handingOver)) }
      for (host, number) in zip(clients, numbers) { try host.waitForCommand(number) }
      let formerCarrier: Int? = formerCarriers[recipient.index].map { Int($0) }
      try waitForHandoffs { $1 == donor.index || $0 == recipient.index && $1 == formerCarrier }
    }
    hasReachedDonor = true
    if losesLastSender { try donor.post(handingOver) }
    try donor.command(WorkerCommand(.releaseQueue, slot: queue.slot))
    try waitForHandoffs { from, _ in from == donor.index }
  }

  private func waitForHandoffs(
    where includes: (_ from: Int, _ to: Int) -> Bool
  ) throws(EngineFailure) {
    let barrier = HandoffBarrier(handOver, among: hosts.count, where: includes)
    try WorkerHandle.wait { barrier.laggingWorker }
  }

  /// Starts the queue in the recipient's filled slot. From here on, there is no way back.
  func start(in slot: UInt16) {
    var number: UInt64? = try? recipient.post(WorkerCommand(.startQueue, slot: slot))
    if sends { number = try? recipient.post(WorkerCommand(.stopParking, port: port)) }
    if let number { try? recipient.waitForCommand(number) }
  }

  func freeDonorSlot() {
    donor.channels.ports.empty(queue.slot)
    if queue.owner.capabilities.keepsChunks {
      // The next move would take a donor with an open command for unresponsive.
      try? donor.command(WorkerCommand(.reclaimQueue, slot: queue.slot))
    }
    donor.giveSlot(queue.slot)
  }

  /// Leaves the queue with the donor after `stopAtDonor` has failed, without waiting again.
  func undo() {
    if hasReachedDonor {
      _ = try? donor.post(WorkerCommand(.stopQueue, slot: queue.slot))
      _ = try? donor.post(WorkerCommand(.startQueue, slot: queue.slot))
    }
    for host in clients {
      _ = try? host.post(WorkerCommand(.startHandingOver, slot: UInt16(donor.index), port: port))
    }
    if sends { _ = try? recipient.post(WorkerCommand(.stopParking, port: port)) }
  }
}
