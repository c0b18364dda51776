// SPDX-License-Identifier: Apache-2.0

/// What the data plane holds and may hold, added up from its options and the ports that are open.
public struct MemoryBudget: Sendable, Equatable {
  /// Where the chunks of the worker with the most queues can be.
  public struct Frames: Sendable, Equatable {
    /// Chunks of each worker.
    public var perWorker = 0
    /// On fill rings while nothing happens.
    public var onFillRings = 0
    /// In the hands of a breath at most.
    public var inBatch = 0
    /// Left for fill rings that grow, for what is sent, and for copies.
    public var left = 0
  }

  /// The kernel's memory for the ports, in bytes.
  public struct Kernel: Sendable, Equatable {
    /// Queues that are bound.
    public var queueCount = 0
    /// For all ports, about.
    public var bytes = 0
    /// For each queue.
    public var bytesPerQueue = 0
    /// For one more port with all its queues.
    public var bytesOfNextPort = 0
    /// What all ports together should fit into.
    public var limit = 0
    /// Ports that still fit, into `limit` and into the workers' tables and chunks.
    public var portsLeft = 0
  }

  /// What this process maps or allocates, in bytes.
  ///
  /// All but the tables of ports is mapped and takes memory only where it was used.
  public struct Process: Sendable, Equatable {
    /// Frames: chunks of 4 KiB, of all workers.
    public var chunkBytes = 0
    /// Rings of sockets: the kernel's pages, which this process sees as well.
    public var ringBytes = 0
    /// Counters of workers and of their queues.
    public var counterBytes = 0
    /// Tables of ports, by slot and by port.
    public var tableBytes = 0
    /// Rings by which workers hand frames to each other.
    public var handOverBytes = 0
    /// Snapshots and seen marks.
    public var snapshotBytes = 0

    /// Nothing.
    public init() {}

    /// When all of it was used.
    public var bytes: Int {
      chunkBytes + ringBytes + counterBytes + tableBytes + handOverBytes + snapshotBytes
    }
  }

  /// Where a worker's chunks can be.
  public var frames = Frames()
  /// What the kernel keeps.
  public var kernel = Kernel()
  /// What this process has.
  public var process = Process()

  /// Nothing.
  public init() {}
}
