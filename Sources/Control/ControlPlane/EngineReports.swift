// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Reports

// What the engine tells, in the words of reports.

extension ProgramMode {
  init(_ mode: PortMode) {
    self =
      switch mode {
      case .native: .native
      case .generic: .generic
      case .sockets: .sockets
      case .segments: .segments
      case .memif: .memif
      case .dpdk: .dpdk
      }
  }
}

extension KernelDropReport {
  init(_ drops: KernelDrops) {
    self.init(
      rxDropped: drops.receiveDropped, rxRingFull: drops.receiveRingFull,
      fillRingEmpty: drops.fillRingEmpty, rxInvalid: drops.receiveInvalid,
      txInvalid: drops.transmitInvalid, missed: drops.missed, txDropped: drops.transmitDropped)
  }
}

extension BudgetReport {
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
