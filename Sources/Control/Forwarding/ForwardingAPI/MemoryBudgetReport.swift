// SPDX-License-Identifier: Apache-2.0

/// The data plane's memory use and limits, computed from its options and open ports.
package struct MemoryBudgetReport: Codable, Sendable, Equatable {
  /// The frame buffer budget of the worker with the most queues.
  package struct Frames: Codable, Sendable, Equatable {
    /// The number of frame buffers per worker.
    package var perWorker: UInt64
    /// Buffers on fill rings when idle.
    package var fillRings: UInt64
    /// Buffers in use by one loop iteration.
    package var batch: UInt64
    /// Buffers available for fill ring growth, transmission and copies.
    package var left: UInt64

    package init(
      perWorker: UInt64, fillRings: UInt64, batch: UInt64, left: UInt64
    ) {
      self.perWorker = perWorker
      self.fillRings = fillRings
      self.batch = batch
      self.left = left
    }

    private enum CodingKeys: String, CodingKey {
      case batch, left
      case perWorker = "per_worker"
      case fillRings = "fill_rings"
    }
  }

  /// Kernel memory used by ports.
  package struct Kernel: Codable, Sendable, Equatable {
    /// The number of bound queues.
    package var queues: UInt64
    /// The estimated total for all ports.
    package var bytes: UInt64
    package var bytesPerQueue: UInt64
    /// The bytes needed for one more port with all its queues.
    package var bytesPerPort: UInt64
    /// The target limit for all ports, in bytes.
    package var limit: UInt64
    /// How many more ports fit within `limit` and the workers' port tables.
    package var portsLeft: UInt64

    package init(
      queues: UInt64, bytes: UInt64, bytesPerQueue: UInt64, bytesPerPort: UInt64, limit: UInt64,
      portsLeft: UInt64
    ) {
      self.queues = queues
      self.bytes = bytes
      self.bytesPerQueue = bytesPerQueue
      self.bytesPerPort = bytesPerPort
      self.limit = limit
      self.portsLeft = portsLeft
    }

    private enum CodingKeys: String, CodingKey {
      case queues, bytes, limit
      case bytesPerQueue = "bytes_per_queue"
      case bytesPerPort = "bytes_per_port"
      case portsLeft = "ports_left"
    }
  }

  /// The data plane's maximum user-space memory, in bytes.
  package struct Process: Codable, Sendable, Equatable {
    /// Frame buffers.
    package var chunks: UInt64
    /// Socket rings, which are kernel pages mapped into the daemon.
    package var rings: UInt64
    package var counters: UInt64
    /// Port tables.
    package var tables: UInt64
    /// Handoff rings between workers.
    package var handOver: UInt64
    /// Forwarding snapshots and MAC activity flags.
    package var snapshots: UInt64

    package init(
      chunks: UInt64, rings: UInt64, counters: UInt64, tables: UInt64, handOver: UInt64,
      snapshots: UInt64
    ) {
      self.chunks = chunks
      self.rings = rings
      self.counters = counters
      self.tables = tables
      self.handOver = handOver
      self.snapshots = snapshots
    }

    private enum CodingKeys: String, CodingKey {
      case chunks, rings, counters, tables, snapshots
      case handOver = "hand_over"
    }
  }

  package var frames: Frames
  package var kernel: Kernel
  /// The data plane's maximum user-space memory, in bytes.
  package var process: Process

  package init(frames: Frames, kernel: Kernel, process: Process) {
    self.frames = frames
    self.kernel = kernel
    self.process = process
  }
}
