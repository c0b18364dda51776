// SPDX-License-Identifier: Apache-2.0

public import Inet

/// A data plane error with a user-facing message.
public struct EngineFailure: Error, Equatable, CustomStringConvertible {
  public let description: String
  /// Whether a program may have been attached before it failed, which resets some NICs.
  public let mayFollowAttach: Bool

  public init(_ description: String, mayFollowAttach: Bool = false) {
    self.description = description
    self.mayFollowAttach = mayFollowAttach
  }
}

/// The state and counters of an open port.
public struct PortStatus: Sendable, Equatable {
  /// The port's packet I/O mechanism, such as native XDP or memif.
  public var mode: PortMode
  /// A human-readable explanation of the mode.
  public var reason: String
  /// The kernel's ID of the XDP program, or 0.
  public var programIdentifier: UInt32
  /// Whether the driver reads and writes frames in place.
  public var zeroCopy: Bool
  /// The number of RX queues.
  public var queueCount: Int
  /// The queues that workers poll, by number.
  public var polledQueues: [PolledQueueStatus] = []
  /// The interface's TX queue count when the port was opened. Nil without an interface.
  public var transmitQueueCount: Int?
  /// The value of each `PortCounter`, in case order, summed over the queues.
  public var counters: [UInt64]
  public var kernelDrops: KernelDrops
  public var transmitDrops = TransmitDrops()
  /// Nil unless fault injection is enabled.
  public var faults: FaultInjectionRates?
  /// False while the port has no carrier, for example before a memif client connects.
  public var isLinkUp: Bool = true
  /// The MAC address of a kernel-bypass NIC.
  public var mac: MACAddress?
  /// Empty unless the port is a bond.
  public var members: [BondMemberStatus] = []

  public init(
    mode: PortMode, reason: String, programIdentifier: UInt32, zeroCopy: Bool, queueCount: Int,
    counters: [UInt64] = PortCounter.allCases.map { _ in 0 },
    kernelDrops: KernelDrops = KernelDrops(), faults: FaultInjectionRates? = nil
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

  /// The interface's queue counts when the port was opened. Nil without an interface.
  public var queues: QueueCounts? {
    transmitQueueCount.map { QueueCounts(receive: queueCount, transmit: $0) }
  }

  /// Whether the port still has its program, given the ID of its interface's XDP program. A tc
  /// program works behind any of those.
  public func hasProgram(xdp identifier: UInt32?) -> Bool {
    programIdentifier == (mode == .segments ? 0 : identifier ?? 0)
  }
}

/// Where a port's queue is served, and what it costs there.
public struct PolledQueueStatus: Sendable, Equatable {
  public var number: UInt32
  public var worker: Int
  /// The share of the worker's time in about the last second, from 0 to 1.
  public var load: Double
  /// False if the queue is bound to its worker.
  public var isMovable: Bool

  public init(number: UInt32, worker: Int, load: Double, isMovable: Bool) {
    self.number = number
    self.worker = worker
    self.load = load
    self.isMovable = isMovable
  }
}

/// A port's drops outside the workers, from its sockets (`XDP_STATISTICS`), XDP program and
/// interface.
public struct KernelDrops: Equatable, Sendable {
  /// RX drops for reasons other than a full ring.
  public var receiveDropped: UInt64 = 0
  public var receiveRingFull: UInt64 = 0
  /// How often the fill ring was empty. In copy mode each occurrence is a drop.
  public var fillRingEmpty: UInt64 = 0
  /// Invalid RX descriptors (`rx_invalid_descs`). In tests, out-of-bounds fill ring entries were
  /// counted in `fillRingEmpty` and `receiveDropped` instead.
  public var receiveInvalid: UInt64 = 0
  /// Out-of-bounds TX descriptors or, for UDP sockets, malformed datagrams.
  public var transmitInvalid: UInt64 = 0
  /// Datagrams that the host's routes or firewall did not let a UDP socket send.
  public var transmitRefused: UInt64 = 0
  /// Frames that the interface dropped on transmit.
  public var transmitDropped: UInt64 = 0
  /// Frames that found no socket on an access port, or no buffer on a zero-copy NIC.
  public var missed: UInt64 = 0

  public init() {}

  public mutating func add(_ other: KernelDrops) {
    receiveDropped += other.receiveDropped
    receiveRingFull += other.receiveRingFull
    fillRingEmpty += other.fillRingEmpty
    receiveInvalid += other.receiveInvalid
    transmitInvalid += other.transmitInvalid
    transmitDropped += other.transmitDropped
    transmitRefused += other.transmitRefused
    missed += other.missed
  }
}

/// How a worker waits for traffic.
public enum IdleMode: String, Sendable, CaseIterable, Codable {
  /// Spin briefly, then sleep until a frame arrives.
  case adaptive
  /// Never sleep. Uses a full core for the lowest latency.
  case spin
}

/// How an engine's number of workers follows the load.
public struct WorkerScalingStatus: Sendable, Equatable {
  /// The most workers that can be active.
  public var ceiling: Int
  /// False if the number is fixed.
  public var isElastic: Bool = false
  /// How often flows have moved between workers.
  public var moveCount: UInt64 = 0
  /// How often a polled queue has moved between workers.
  public var queueMoveCount: UInt64 = 0
  /// Why the last attempt to start a worker failed.
  public var failure: String?

  public init(ceiling: Int) { self.ceiling = ceiling }
}

/// The state and counters of a worker.
public struct WorkerStatus: Sendable, Equatable {
  public var core: Int
  /// The value of each `WorkerCounter` in case order, then the count of each `DropReason`.
  public var counters: [UInt64]
  /// The number of chunks in the worker's pool.
  public var frameCount: Int
  /// Whether the idle mode is `spin`.
  public var isSpinning: Bool
  public var isSleeping: Bool
  /// False while the load does not need this worker, which then has no thread.
  public var isActive: Bool = true
  /// The current value of the clock used for `busyTicks`.
  public var ticks: UInt64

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
