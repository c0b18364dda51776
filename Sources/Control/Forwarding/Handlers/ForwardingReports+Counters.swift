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
  }
}

extension WorkerReport {
  init(_ index: Int, _ worker: WorkerStatus, loadPercent: Double) {
    func value(_ counter: WorkerCounter) -> UInt64 { worker.counters[counter.rawValue] }
    self.init(
      index: UInt32(index), core: UInt32(worker.core),
      idle: worker.isSpinning ? .spin : .adaptive,
      state: worker.isSleeping ? .sleeping : .running, sharesCore: value(.sharesCore) != 0,
      breaths: value(.breaths), idleBreaths: value(.idleBreaths), loadPercent: loadPercent,
      framesFree: value(.framesFree), framesTotal: UInt64(worker.frameCount),
      frames: FrameAccountingReport(FrameAccounting(values: worker.counters)))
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

/// Each worker's utilisation between the last two samples, taken a second apart.
struct WorkerLoads {
  private struct Load {
    var busyTicks: UInt64 = 0
    /// The timestamp counter at the last sample; `busyTicks` uses the same clock.
    var ticks: UInt64 = 0
    var percent = 0.0
  }

  private var loads: [Load] = []

  mutating func measure(_ workers: [WorkerStatus]) {
    if loads.count != workers.count { loads = workers.map { _ in Load() } }
    for (index, worker) in workers.enumerated() {
      let busy = worker.counters[WorkerCounter.busyTicks.rawValue]
      let passed = worker.ticks &- loads[index].ticks
      if loads[index].ticks != 0, passed > 0 {
        loads[index].percent = Double(busy &- loads[index].busyTicks) * 100 / Double(passed)
      }
      loads[index].busyTicks = busy
      loads[index].ticks = worker.ticks
    }
  }

  /// Returns a worker's utilisation, or 0 before it has been sampled.
  func percent(of worker: Int) -> Double { worker < loads.count ? loads[worker].percent : 0 }
}
