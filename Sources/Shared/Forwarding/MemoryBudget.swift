// SPDX-License-Identifier: Apache-2.0

/// The data plane's estimated memory use and remaining capacity.
public struct MemoryBudget: Sendable, Equatable {
  /// The maximum number of AF_XDP queues of a container's port. Each queue takes megabytes of
  /// kernel memory, so one per worker would leave room for few ports on a large host.
  public static var containerQueueCountMax: Int { 4 }

  /// The chunk (packet buffer) budget of the worker with the most queues.
  public struct Frames: Sendable, Equatable {
    /// The number of chunks (packet buffers) in each worker's pool.
    public var perWorker = 0
    /// Chunks on fill rings when idle.
    public var onFillRings = 0
    /// The maximum number of chunks in the current batch.
    public var inBatch = 0
    /// Chunks available for fill ring growth, transmission and copies.
    public var left = 0
  }

  /// The kernel's memory for the ports, in bytes.
  public struct Kernel: Sendable, Equatable {
    public var queueCount = 0
    /// The estimated kernel memory of all ports.
    public var bytes = 0
    public var bytesPerQueue = 0
    /// The kernel memory that one more port and its queues would need.
    public var bytesOfNextPort = 0
    /// The kernel memory limit for all ports together, in bytes.
    public var limit = 0
    /// How many more ports fit within `limit` and the workers' slots and chunks.
    public var portsLeft = 0
  }

  /// The data plane's process memory, in bytes.
  ///
  /// Except for the port tables, pages are committed only when used.
  public struct Process: Sendable, Equatable {
    /// The packet buffers of all workers.
    public var chunkBytes = 0
    /// AF_XDP rings, which are kernel pages mapped into this process.
    public var ringBytes = 0
    public var counterBytes = 0
    /// The workers' port tables.
    public var tableBytes = 0
    /// The handoff rings between workers.
    public var handOverBytes = 0
    /// Snapshots and MAC ageing marks.
    public var snapshotBytes = 0

    public init() {}

    /// The total if all pages are committed.
    public var bytes: Int {
      chunkBytes + ringBytes + counterBytes + tableBytes + handOverBytes + snapshotBytes
    }
  }

  public var frames = Frames()
  public var kernel = Kernel()
  public var process = Process()

  public init() {}
}
