// SPDX-License-Identifier: Apache-2.0

/// One of the independent packet sequences of an encrypted sleeve link (docs/internals/wire.md).
///
/// One worker sends on a lane, and the outer headers steer the lane to one receiving worker.
public struct Lane: BitwiseCopyable, Sendable, Equatable {
  /// The outer header field that differs between lanes.
  public enum Marking: UInt8, BitwiseCopyable, Sendable {
    case unmarked
    /// The UDP source port, which RSS, ECMP and all sockets hash.
    case sourcePort
    /// The TTL or hop limit, for paths that admit only the mesh port. GRO keeps packets with
    /// different TTLs apart, and the receiver's packet sockets are selected by the TTL.
    case timeToLive
  }

  @inlinable public static var count: Int { 64 }
  /// The lane of control frames, fragmentable datagrams and peers without lanes.
  @inlinable public static var first: Lane { Lane(0, marking: .unmarked) }

  /// The source port of lane 0, above Linux's ephemeral ports. Its distance from the default mesh
  /// port is divisible by 1 to 12, so that a change of marking rarely moves a lane to another
  /// packet socket.
  @inlinable public static var firstPort: UInt16 { 62_223 }

  public let number: UInt8
  public let marking: Marking

  /// `number` is taken modulo `count`.
  @inlinable
  public init(_ number: Int, marking: Marking) {
    self.number = UInt8(truncatingIfNeeded: number & (Lane.count &- 1))
    self.marking = marking
  }

  @inlinable
  public func sourcePort(meshPort: UInt16) -> UInt16 {
    marking == .sourcePort ? Lane.firstPort &+ UInt16(number) : meshPort
  }

  /// The amount by which the outer TTL is raised.
  @inlinable public var extraHops: UInt8 { marking == .timeToLive ? number : 0 }
}

/// Assigns the flows of each worker to that worker's own lanes.
public struct LanePlan: BitwiseCopyable, Sendable, Equatable {
  /// 0 if all workers share lane 0.
  public let lanesPerWorker: UInt8
  public let marking: Lane.Marking

  /// For a peer without lanes.
  public static var single: LanePlan { LanePlan(lanesPerWorker: 0, marking: .unmarked) }
  /// For a link whose datagrams all reach one worker.
  public static var perWorker: LanePlan { LanePlan(lanesPerWorker: 1, marking: .unmarked) }

  private init(lanesPerWorker: UInt8, marking: Lane.Marking) {
    (self.lanesPerWorker, self.marking) = (lanesPerWorker, marking)
  }

  /// Plans up to eight lanes for each pair of workers. More lanes balance an unknown RSS hash
  /// better, but fewer small frames share a datagram.
  public init(workerCount: Int, remoteWorkerCount: Int, arePortsOpen: Bool) {
    guard remoteWorkerCount > 1 else {
      self = .perWorker
      return
    }
    let count: Int = min(Lane.count / max(workerCount, 1), 8 * remoteWorkerCount)
    self.init(
      lanesPerWorker: UInt8(max(count, 1)), marking: arePortsOpen ? .sourcePort : .timeToLive)
  }

  @inlinable
  @inline(__always)
  public func lane(worker: Int, flowHash: UInt16) -> Lane {
    // The multiplication makes the lane independent of the bits that selected the worker.
    let offset: Int = (Int(flowHash &* 0x9E37) &* Int(lanesPerWorker)) >> 16
    return Lane(worker &* Int(lanesPerWorker) &+ offset, marking: marking)
  }
}
