// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Config
internal import Forwarding
internal import ForwardingAPI
internal import HostComponents

extension PortIndex {
  var kind: PortReport.Kind {
    switch self {
    case .host: .host
    case .underlay, .sockets: .underlay
    default: PortIndex.uplinks.contains(number) ? .uplink : .container
    }
  }
}

extension PortReport {
  init(_ port: PortIndex, _ status: PortStatus, interface: String) {
    func value(_ counter: PortCounter) -> UInt64 { status.counters[counter.rawValue] }
    self.init(
      index: UInt32(port.number), interface: interface, kind: port.kind,
      mode: PortIOMode(status.mode), reason: status.reason, zeroCopy: status.zeroCopy,
      queues: UInt32(status.queueCount),
      receivedFrames: value(.receivedFrames), receivedBytes: value(.receivedBytes),
      sentFrames: value(.sentFrames), sentBytes: value(.sentBytes),
      kernelDrops: KernelDropReport(status.kernelDrops),
      faults: status.faults.map(FaultInjectionReport.init))
    if !status.polledQueues.isEmpty {
      polledQueues = status.polledQueues.map(PolledQueueReport.init)
    }
  }
}

extension PolledQueueReport {
  init(_ queue: PolledQueueStatus) {
    self.init(
      queue: queue.number, worker: UInt32(queue.worker), loadPercent: queue.load * 100,
      isMovable: queue.isMovable)
  }
}

extension WorkerReport {
  init(_ index: Int, _ worker: WorkerStatus, loads: WorkerLoads) {
    func value(_ counter: WorkerCounter) -> UInt64 { worker.counters[counter.rawValue] }
    self.init(
      index: UInt32(index), core: UInt32(worker.core),
      idle: worker.isSpinning ? .spin : .adaptive,
      state: worker.isSleeping ? .sleeping : .running, sharesCore: value(.sharesCore) != 0,
      breaths: value(.breaths), idleBreaths: value(.idleBreaths),
      loadPercent: loads.percent(of: index),
      framesFree: value(.framesFree), framesTotal: UInt64(worker.frameCount),
      frames: FrameAccountingReport(FrameAccounting(values: worker.counters)))
    isActive = worker.isActive
    congestionMarks = value(.congestionMarks)
    queues = QueueKind.allCases.map { kind in
      QueueReport(
        name: "\(kind)", packets: worker.counters[kind.packetsIndex],
        waitMicroseconds: worker.counters[kind.waitIndex],
        recentWaitMicroseconds: loads.wait(in: kind, of: index))
    }
  }
}

extension FrameAccountingReport {
  init(_ account: FrameAccounting) {
    self.init(
      received: account.received, generated: account.generated, copied: account.copied,
      sent: account.sent, punted: account.punted, dropped: account.dropped.reduce(0, +),
      merged: account.merged, held: account.held, takenOver: account.takenOver,
      handedOver: account.handedOver)
  }
}

extension FrameAccounting {
  static var none: FrameAccounting {
    FrameAccounting(values: Array(repeating: 0, count: WorkerCounter.blockCount))
  }
}

extension KernelDropReport {
  init(_ drops: KernelDrops) {
    self.init(
      rxDropped: drops.receiveDropped, rxRingFull: drops.receiveRingFull,
      fillRingEmpty: drops.fillRingEmpty, rxInvalid: drops.receiveInvalid,
      txInvalid: drops.transmitInvalid, missed: drops.missed, txDropped: drops.transmitDropped,
      txRefused: drops.transmitRefused)
  }
}

extension TransmitDrops {
  /// The counts by the identifier of their drop reason.
  var byReason: [String: UInt64] {
    Cause.allCases.reduce(into: [:]) { $0[$1.reason.identifier] = self[$1] }
  }
}

extension MemoryBudgetReport {
  init(_ budget: MemoryBudget) {
    let (frames, kernel, process) = (budget.frames, budget.kernel, budget.process)
    self.init(
      frames: Frames(
        perWorker: UInt64(frames.perWorker), fillRings: UInt64(frames.onFillRings),
        batch: UInt64(frames.inBatch), left: UInt64(frames.left)),
      kernel: Kernel(
        queues: UInt64(kernel.queueCount), bytes: UInt64(kernel.bytes),
        bytesPerQueue: UInt64(kernel.bytesPerQueue), bytesPerPort: UInt64(kernel.bytesOfNextPort),
        limit: UInt64(kernel.limit), portsLeft: UInt64(kernel.portsLeft)),
      process: Process(
        chunks: UInt64(process.chunkBytes), rings: UInt64(process.ringBytes),
        counters: UInt64(process.counterBytes), tables: UInt64(process.tableBytes),
        handOver: UInt64(process.handOverBytes), snapshots: UInt64(process.snapshotBytes)))
  }
}
