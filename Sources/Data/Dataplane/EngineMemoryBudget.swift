// SPDX-License-Identifier: Apache-2.0

public import Forwarding
internal import Synchronization
internal import Tables
internal import Telemetry
internal import XDP

// Estimates of the engine's use of chunks, kernel memory and process memory. `Engine.budget`
// computes them on demand from the open ports.

/// How one worker's chunks (4 KiB packet buffers) are divided between fill rings, the current batch
/// and the free list.
public struct PacketBufferBudget: Sendable, Equatable {
  public var chunkCount: Int
  public var underlayQueueCount: Int
  /// The worker's access port queues.
  public var stationQueueCount: Int
  /// Extra fill ring chunks for multi-buffer frames, summed over the worker's queues.
  public var longFrameFill: Int
  /// Whether the RX rings of the underlay's NIC hold chunks too.
  public var isZeroCopy: Bool = false

  /// Returns the extra fill ring chunks for two maximum-length frames, or 0 if a frame fits one
  /// chunk.
  public static func longFrameFill(frameLengthMax: Int) -> Int {
    let longest = Frame(address: UInt32(UMEM.headroom), length: UInt32(clamping: frameLengthMax))
    return longest.isChained ? 2 * longest.pieceCount : 0
  }

  /// Returns an underlay queue's initial fill target: up to 512 chunks, with all underlay queues
  /// sharing a quarter of `all`.
  public static func underlayFill(queueCount: Int, of all: Int) -> Int {
    max(8, min(512, all / 4 / max(1, queueCount)))
  }

  /// Returns the limit on a zero-copy queue's receive chunks. All queues share half of `all`.
  public static func zeroCopyShare(queueCount: Int, of all: Int) -> Int {
    max(8, all / 2 / max(1, queueCount))
  }

  /// Returns an access port queue's initial fill target. It shrinks with the number of free chunks,
  /// since there may be a thousand mostly idle queues.
  public static func stationFill(free: Int, of all: Int) -> Int {
    switch free * 4 / all {
    case 3...: 128
    case 2: 32
    case 1: 8
    default: 4
    }
  }

  /// A fill target grows only if this multiple of the new target is free.
  public static let reserve = 4

  public init(
    chunkCount: Int, underlayQueueCount: Int, stationQueueCount: Int, longFrameFill: Int = 0
  ) {
    self.longFrameFill = longFrameFill
    self.chunkCount = chunkCount
    self.underlayQueueCount = underlayQueueCount
    self.stationQueueCount = stationQueueCount
  }

  /// The number of chunks on fill rings when idle.
  public var onFillRings: Int {
    var free = chunkCount - underlayChunkCount
    for _ in 0..<stationQueueCount {
      free = max(0, free - PacketBufferBudget.stationFill(free: free, of: chunkCount))
    }
    return chunkCount - free
  }

  private var underlayChunkCount: Int {
    let each: Int =
      isZeroCopy
      ? PacketBufferBudget.zeroCopyShare(queueCount: underlayQueueCount, of: chunkCount)
      : PacketBufferBudget.underlayFill(queueCount: underlayQueueCount, of: chunkCount)
    return min(chunkCount, underlayQueueCount * each + longFrameFill)
  }

  /// Returns the number of chunks withheld from fill rings so that flooding can make copies.
  public static func floor(of all: Int) -> Int { max(2 * Batch.capacity, all / 16) }

  /// Whether at least `floor(of:)` chunks remain free.
  public var isSound: Bool { left >= PacketBufferBudget.floor(of: chunkCount) }

  /// How many more access port queues fit the budget.
  public var stationQueuesLeft: Int {
    var free = chunkCount - onFillRings - inBatch
    var count = 0
    while count < PortTable.capacity {
      free -= PacketBufferBudget.stationFill(free: max(0, free + inBatch), of: chunkCount)
      guard free >= PacketBufferBudget.floor(of: chunkCount) else { break }
      count += 1
    }
    return count
  }

  /// The maximum number of chunks in the current batch.
  public var inBatch: Int { min(Batch.capacity, chunkCount - onFillRings) }

  /// Chunks available for fill ring growth, transmission and copies.
  public var left: Int { chunkCount - onFillRings - inBatch }
}

/// An estimate of the kernel memory used by AF_XDP ports.
///
/// The large terms follow from kernel structures. `bytesPerPort` and `bytesPerQueueItself` were
/// measured and vary by a few KiB with the kernel configuration; see docs/internals/drivers.md.
public struct KernelMemoryBudget: Sendable, Equatable {
  /// Chunks per worker. The kernel allocates metadata for all of them for every queue.
  public var chunkCount: Int
  public var workerCount: Int
  public var portCount: Int
  public var queueCount: Int

  /// The size of a `struct xdp_buff_xsk`, allocated per chunk and queue.
  public static let bytesPerChunk = 128
  /// The per-port cost excluding queues: the veth pair, the XDP program and its maps.
  public static let bytesPerPort = 88 << 10
  /// The 64 pages that a veth queue's page pool allocates for its first packet and keeps.
  ///
  /// A very busy queue can hold up to 384.
  public static let bytesOfPackets = 64 << 12
  /// The remaining per-queue cost: socket structures, and veth's RX ring and page pool (256 entries
  /// each).
  public static let bytesPerQueueItself = 16 << 10
  /// The kernel memory limit for all ports together: 2.5 GiB.
  public static let limit = 5 << 29

  public init(chunkCount: Int, workerCount: Int, portCount: Int, queueCount: Int) {
    self.chunkCount = chunkCount
    self.workerCount = workerCount
    self.portCount = portCount
    self.queueCount = queueCount
  }

  /// The size of a queue's four rings, each with a header and rounded up to pages.
  public static var ringBytes: Int {
    let entries = Int(UMEM.ringCapacity)
    let sizes = [
      entries * 8,  // fill
      entries * 8,  // completion
      entries * 16,  // RX
      entries * 16,  // TX
    ]
    return sizes.reduce(0) { $0 + wholePages($1 + ringHeaderBytes) }
  }

  /// The size of the kernel's copy of the TX descriptors.
  public static var sendingBytes: Int { Int(UMEM.ringCapacity) * 16 }

  public var bytesPerQueue: Int {
    var sum = chunkCount * KernelMemoryBudget.bytesPerChunk
    sum += KernelMemoryBudget.ringBytes
    sum += KernelMemoryBudget.sendingBytes
    sum += KernelMemoryBudget.bytesOfPackets
    sum += KernelMemoryBudget.bytesPerQueueItself
    return sum
  }

  public var bytes: Int {
    portCount * KernelMemoryBudget.bytesPerPort + queueCount * bytesPerQueue
  }

  /// The cost of one more container's port.
  public var bytesOfNextPort: Int {
    KernelMemoryBudget.bytesPerPort + min(workerCount, MemoryBudget.containerQueueCountMax)
      * bytesPerQueue
  }

  /// Returns how many more ports fit within `limit` bytes.
  public func portsLeft(in limit: Int = KernelMemoryBudget.limit) -> Int {
    max(0, limit - bytes) / bytesOfNextPort
  }

  private static var ringHeaderBytes: Int { 320 }
}

extension MemoryBudget.Process {
  /// Estimates the process memory used by workers and queues.
  public init(workerCount: Int, chunkCount: Int, queueCount: Int, snapshotBytes: Int) {
    self.init()
    chunkBytes = workerCount * chunkCount * UMEM.chunkLength
    ringBytes = queueCount * KernelMemoryBudget.ringBytes
    let words =
      CounterBlock.wordCount(for: WorkerCounter.blockCount) + CounterBlock.wordCount(for: 1)
      + PortTable.capacity * CounterBlock.wordCount(for: PortCounter.allCases.count)
      + CounterBlock.wordCount(for: TransmitDropTable.counterCount)
    counterBytes = workerCount * wholePages(words * 8)
    let slotBytes =
      MemoryLayout<PortQueue>.stride + 3 * MemoryLayout<UInt16>.stride
      + MemoryLayout<FaultInjector>.stride + MemoryLayout<FaultInjectionRates>.stride
    tableBytes = workerCount * (PortTable.capacity * slotBytes + (Int(UInt16.max) + 1) * 2)
    handOverBytes = workerCount > 1 ? HandoffMemory.length(workerCount: workerCount) : 0
    self.snapshotBytes = snapshotBytes
  }
}

/// The engine's current memory use and remaining capacity.
public struct EngineMemoryBudget: Sendable, Equatable {
  /// The chunk budget of the worker with the most queues.
  public var frames: PacketBufferBudget
  public var kernel: KernelMemoryBudget
  public var process: MemoryBudget.Process
  /// Free `PortTable` slots of the worker with the most queues.
  public var slotsLeft: Int

  /// Returns how many more ports fit within the kernel memory limit and the workers' slots and
  /// chunks.
  public func portsLeft(in limit: Int = KernelMemoryBudget.limit) -> Int {
    min(kernel.portsLeft(in: limit), slotsLeft, frames.stationQueuesLeft)
  }

  /// Computes the budget of the open ports. `longFrameFill`
  /// applies to the worker with the most queues.
  public init(
    options: Engine.Options, ports: [(kind: PortKind, queueCount: Int)], snapshotBytes: Int,
    longFrameFill: Int = 0
  ) {
    let workers = max(1, options.cores.count)
    let queueCount = ports.reduce(0) { $0 + $1.queueCount }
    // In the worst case, one worker has the most queues of every port.
    let first = { (kind: PortKind) in
      ports.filter { $0.kind == kind }.reduce(0) { $0 + ($1.queueCount + workers - 1) / workers }
    }
    frames = PacketBufferBudget(
      chunkCount: options.frameCount, underlayQueueCount: first(.underlay),
      stationQueueCount: first(.station), longFrameFill: longFrameFill)
    kernel = KernelMemoryBudget(
      chunkCount: options.frameCount, workerCount: workers, portCount: ports.count,
      queueCount: queueCount)
    process = MemoryBudget.Process(
      workerCount: workers, chunkCount: options.frameCount, queueCount: queueCount,
      snapshotBytes: snapshotBytes)
    slotsLeft = max(
      0, PortTable.capacity - frames.underlayQueueCount - frames.stationQueueCount)
  }
}

extension EngineMemoryBudget {
  /// The figures reported to the control plane.
  var told: MemoryBudget {
    var told = MemoryBudget()
    told.frames.perWorker = frames.chunkCount
    told.frames.onFillRings = frames.onFillRings
    told.frames.inBatch = frames.inBatch
    told.frames.left = frames.left
    told.kernel.queueCount = kernel.queueCount
    told.kernel.bytes = kernel.bytes
    told.kernel.bytesPerQueue = kernel.bytesPerQueue
    told.kernel.bytesOfNextPort = kernel.bytesOfNextPort
    told.kernel.limit = KernelMemoryBudget.limit
    told.kernel.portsLeft = portsLeft()
    told.process = process
    return told
  }
}

extension Engine {
  /// Returns the current memory use and remaining capacity.
  public func budget() -> MemoryBudget {
    fillRingBudget(snapshotBytes: snapshot.pages.length + wholePages(snapshot.entryCountMax)).told
  }
}

private func wholePages(_ bytes: Int) -> Int { (bytes + 4095) & ~4095 }
