// SPDX-License-Identifier: Apache-2.0

/// A worker's counters in block order, followed by one per `DropReason`.
///
/// Every consistent read satisfies `received + generated + copied + takenOver = sent + punted + Σ
/// dropped + merged + held + handedOver`.
public enum WorkerCounter: Int, CaseIterable, Sendable {
  /// Frames taken from RX rings.
  case received
  /// Frames created by the worker: control frames and ICMP errors.
  case generated
  /// Copies made for flooding, fragmenting, unpacking or faults, including failed attempts.
  case copied
  /// Frames appended to TX rings.
  case sent
  /// Frames handed to the control plane.
  case punted
  /// Frames appended to another frame's sleeve datagram.
  case merged
  /// Frames currently delayed by fault injection or by a MAC query.
  case held
  /// Frames received from another worker's handoff ring.
  case takenOver
  /// Frames handed off to the worker that owns the egress queue.
  case handedOver
  /// Loop iterations.
  case breaths
  /// Loop iterations without work.
  case idleBreaths
  case sleeps
  /// MAC learning events sent to the control plane.
  case learnEvents
  /// MAC learning events lost to a full ring. The next frame repeats them.
  case learnEventsLost
  /// Timestamp counter ticks spent in iterations with work.
  case busyTicks
  /// Free chunks after the last iteration with work.
  case framesFree
  /// Wakeup system calls for TX.
  case wakeups
  /// Bytes of frames in transit between two other peers.
  case relayedBytes
  /// 1 while other threads want the worker's core, otherwise 0.
  case sharesCore
  /// Frames marked with ECN instead of dropped as `queueTooLong`.
  case congestionMarks
  /// The packets that have passed each `QueueKind`, and their total wait in microseconds.
  case sparsePackets, sparseWait, bulkPackets, bulkWait, transmitPackets, transmitWait

  public static var blockCount: Int { allCases.count + DropReason.allCases.count }

  @inlinable
  public static func index(of reason: DropReason) -> Int {
    dropBase &+ Int(reason.rawValue)
  }

  @usableFromInline static let dropBase = 26
}

/// The queues whose delay a worker measures.
public enum QueueKind: Int, CaseIterable, BitwiseCopyable, Sendable {
  /// The punt queues of flows that have no backlog, and those of the other flows.
  case sparse, bulk
  /// The qdiscs and TX rings of the interfaces on which the worker sends.
  case transmit

  /// The indices of the queue's two counters in a worker's block.
  @inlinable
  public var packetsIndex: Int { WorkerCounter.sparsePackets.rawValue &+ 2 &* rawValue }
  @inlinable
  public var waitIndex: Int { packetsIndex &+ 1 }
}

/// The counters of one port queue.
public enum PortCounter: Int, CaseIterable, Sendable {
  case receivedFrames
  case receivedBytes
  case sentFrames
  case sentBytes
  /// Sent frames that the interface then dropped.
  case droppedFrames
}

/// A consistent copy of a worker's frame counters, whose inputs and outputs must balance.
public struct FrameAccounting: Equatable, Sendable {
  public var received, generated, copied, sent, punted, merged, held: UInt64
  /// Frames handed off between workers.
  public var takenOver, handedOver: UInt64
  /// Drops in the order of `DropReason.allCases`.
  public var dropped: [UInt64]

  public init(values: [UInt64]) {
    precondition(values.count == WorkerCounter.blockCount, "a worker's block")
    func value(_ counter: WorkerCounter) -> UInt64 { values[counter.rawValue] }
    received = value(.received)
    generated = value(.generated)
    copied = value(.copied)
    sent = value(.sent)
    punted = value(.punted)
    merged = value(.merged)
    held = value(.held)
    takenOver = value(.takenOver)
    handedOver = value(.handedOver)
    dropped = DropReason.allCases.map { values[WorkerCounter.index(of: $0)] }
  }

  /// All frames that entered the worker or were created by it.
  public var sources: UInt64 { received + generated + copied + takenOver }

  /// All frames that were consumed or are held.
  public var ends: UInt64 {
    sent + punted + merged + held + handedOver + dropped.reduce(0, +)
  }

  /// Whether every frame is accounted for.
  public var isBalanced: Bool { sources == ends }

  public func dropped(_ reason: DropReason) -> UInt64 { dropped[Int(reason.rawValue)] }

  public static func + (left: FrameAccounting, right: FrameAccounting) -> FrameAccounting {
    var sum = left
    sum.received += right.received
    sum.generated += right.generated
    sum.copied += right.copied
    sum.sent += right.sent
    sum.punted += right.punted
    sum.merged += right.merged
    sum.held += right.held
    sum.takenOver += right.takenOver
    sum.handedOver += right.handedOver
    for index in sum.dropped.indices { sum.dropped[index] += right.dropped[index] }
    return sum
  }
}
