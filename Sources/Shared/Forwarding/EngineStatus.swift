// SPDX-License-Identifier: Apache-2.0

public import Inet

/// The data plane refused something; the text says what to do.
public struct EngineFailure: Error, Equatable, CustomStringConvertible {
  /// One sentence: what failed and what is accepted.
  public let description: String
  /// Whether a program may have been attached before it failed, which resets some NICs.
  public let mayFollowAttach: Bool

  /// Keeps a sentence.
  public init(_ description: String, mayFollowAttach: Bool = false) {
    self.description = description
    self.mayFollowAttach = mayFollowAttach
  }
}

/// What the data plane knows of an open port.
public struct PortStatus: Sendable, Equatable {
  /// How its frames come to us.
  public var mode: PortMode
  /// Why so, in a sentence.
  public var reason: String
  /// The kernel's number of the program; 0 if it has none.
  public var programIdentifier: UInt32
  /// Whether the driver reads and writes frames in place.
  public var zeroCopy: Bool
  /// Its receive queues, all of them bound.
  public var queueCount: Int
  /// The queues that its interface could send by when it was opened; nil if it has no interface.
  public var transmitQueueCount: Int?
  /// Summed over queues, in the order of `PortCounter`.
  public var counters: [UInt64]
  /// What the kernel lost.
  public var kernelDrops: KernelDrops
  /// What is done to its frames on purpose; nil if nothing.
  public var faults: FaultSettings?
  /// False while nobody is at its other end, as before a client of memif has connected.
  public var isLinkUp: Bool = true
  /// The address that a NIC which the kernel does not see receives at.
  public var mac: MACAddress?

  /// Describes a port.
  public init(
    mode: PortMode, reason: String, programIdentifier: UInt32, zeroCopy: Bool, queueCount: Int,
    counters: [UInt64] = PortCounter.allCases.map { _ in 0 },
    kernelDrops: KernelDrops = KernelDrops(), faults: FaultSettings? = nil
  ) {
    self.mode = mode
    self.reason = reason
    self.programIdentifier = programIdentifier
    self.zeroCopy = zeroCopy
    self.queueCount = queueCount
    self.counters = counters
    self.kernelDrops = kernelDrops
    self.faults = faults
  }

  /// The queues of its interface when it was opened; nil if it has none.
  public var queues: QueueCounts? {
    transmitQueueCount.map { QueueCounts(receive: queueCount, transmit: $0) }
  }
}

/// What the kernel lost of a port's frames: the counters of its sockets (`XDP_STATISTICS`), of its
/// program and of its interface.
public struct KernelDrops: Equatable, Sendable {
  /// Frames dropped for other reasons than a full ring.
  public var receiveDropped: UInt64 = 0
  /// Frames dropped because RX was full.
  public var receiveRingFull: UInt64 = 0
  /// Times the fill ring had no chunk; with a copying driver each is a lost frame.
  public var fillRingEmpty: UInt64 = 0
  /// What the kernel calls invalid descriptors of RX.
  ///
  /// Entries of the fill ring that point outside the UMEM were measured not to count here but, as
  /// if there were none, in `fillRingEmpty` and `receiveDropped`.
  public var receiveInvalid: UInt64 = 0
  /// Descriptors on the TX ring that pointed outside the UMEM; of UDP sockets the datagrams that
  /// the kernel would not send.
  public var transmitInvalid: UInt64 = 0
  /// Frames that the interface dropped after it was given them.
  public var transmitDropped: UInt64 = 0
  /// Frames that the program of a station's port dropped because no socket was there.
  public var missed: UInt64 = 0

  /// All zeros.
  public init() {}

  /// Adds what was lost elsewhere.
  public mutating func add(_ other: KernelDrops) {
    receiveDropped += other.receiveDropped
    receiveRingFull += other.receiveRingFull
    fillRingEmpty += other.fillRingEmpty
    receiveInvalid += other.receiveInvalid
    transmitInvalid += other.transmitInvalid
    transmitDropped += other.transmitDropped
    missed += other.missed
  }
}

/// What a worker does while no frames come.
public enum IdleMode: String, Sendable, CaseIterable, Codable {
  /// Spin for a moment, then sleep until the kernel has a frame.
  case adaptive
  /// Never sleep: a core at full load for the shortest delay.
  case spin
}

/// What the data plane knows of a worker.
public struct WorkerStatus: Sendable, Equatable {
  /// The core it is pinned to.
  public var core: Int
  /// In the order of `WorkerCounter`, then drops.
  public var counters: [UInt64]
  /// Chunks of its memory.
  public var frameCount: Int
  /// Whether it never sleeps.
  public var isSpinning: Bool
  /// Whether it sleeps until something arrives.
  public var isSleeping: Bool
  /// The clock that `busyTicks` is counted with, now.
  public var ticks: UInt64

  /// Describes a worker.
  public init(
    core: Int, counters: [UInt64], frameCount: Int, isSpinning: Bool, isSleeping: Bool,
    ticks: UInt64
  ) {
    self.core = core
    self.counters = counters
    self.frameCount = frameCount
    self.isSpinning = isSpinning
    self.isSleeping = isSleeping
    self.ticks = ticks
  }
}
