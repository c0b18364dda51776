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

/// Divides the lanes among the workers, and each worker's lanes into two groups.
///
/// Flows of long frames are spread over most lanes, so that the network and the receiver can tell
/// them apart. Flows of short frames share the last lanes, and therefore also datagrams.
public struct LanePlan: BitwiseCopyable, Sendable, Equatable {
  /// 0 if all workers share lane 0.
  public let lanesPerWorker: UInt8
  /// The number of shared lanes, above a bit for open ports. `EndpointRecord` has no third byte.
  @usableFromInline let bits: UInt8

  /// For a peer without lanes.
  public static var single: LanePlan { LanePlan(lanesPerWorker: 0) }
  /// One unmarked lane for each worker.
  public static var perWorker: LanePlan { LanePlan(lanesPerWorker: 1) }

  private init(lanesPerWorker: UInt8) { (self.lanesPerWorker, bits) = (lanesPerWorker, 0) }

  /// Plans up to eight shared lanes for each pair of workers. More lanes balance an unknown RSS
  /// hash better, but fewer short frames share a datagram.
  public init(workerCount: Int, remoteWorkerCount: Int, arePortsOpen: Bool) {
    let count: Int = max(Lane.count / max(workerCount, 1), 1)
    let shared: Int = max(min(count / 2, remoteWorkerCount > 1 ? 8 * remoteWorkerCount : 2), 1)
    (lanesPerWorker, bits) = (UInt8(count), UInt8(shared << 1 | (arePortsOpen ? 1 : 0)))
  }

  /// The marking of the lanes for long frames.
  @inlinable
  public var marking: Lane.Marking {
    bits == 0 ? .unmarked : bits & 1 != 0 ? .sourcePort : .timeToLive
  }

  @inlinable var sharedCount: Int { Int(bits >> 1) }
  @inlinable var firstShared: Int { Int(lanesPerWorker) &- sharedCount }

  /// Returns a worker's lane number `offset`, which must be less than `lanesPerWorker`, or 0.
  @inlinable
  @inline(__always)
  public func lane(worker: Int, offset: Int) -> Lane {
    // So few shared lanes need no RSS, and from the mesh port they pass wherever heartbeats do.
    let keepsPort: Bool = offset > 0 && offset >= firstShared && sharedCount <= 2
    return Lane(worker &* Int(lanesPerWorker) &+ offset, marking: keepsPort ? .timeToLive : marking)
  }

  /// Returns the lane for a flow of long frames.
  @inlinable
  @inline(__always)
  public func lane(worker: Int, flowHash: UInt16) -> Lane {
    lane(worker: worker, offset: Self.reduce(flowHash, to: firstShared))
  }

  /// Returns the lane for a flow of short frames. Of two shared lanes, UDP has one to itself, since
  /// a UDP flow keeps its lane even if it turns into a flood.
  @inlinable
  @inline(__always)
  public func sharedLane(worker: Int, flowHash: UInt16, isUDP: Bool) -> Lane {
    let offset: Int = sharedCount == 2 ? (isUDP ? 0 : 1) : Self.reduce(flowHash, to: sharedCount)
    return lane(worker: worker, offset: firstShared &+ offset)
  }

  /// The multiplication makes the result independent of the bits that selected the worker.
  @inlinable
  @inline(__always)
  static func reduce(_ hash: UInt16, to count: Int) -> Int { (Int(hash &* 0x9E37) &* count) >> 16 }
}
