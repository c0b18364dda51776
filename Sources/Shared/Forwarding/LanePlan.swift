// SPDX-License-Identifier: Apache-2.0

/// Divides the lanes among the workers, and each worker's lanes into two groups.
///
/// Flows of long frames are spread over most lanes, so that the network and the receiver can tell
/// them apart. Flows of short frames share the last lanes, and therefore also datagrams.
public struct LanePlan: BitwiseCopyable, Sendable, Equatable {
  /// 0 if all workers share lane 0.
  public let lanesPerWorker: UInt8
  /// `sharedCount`, `sharesBySender` and a bit for open ports. `EndpointRecord` has no third byte.
  @usableFromInline let bits: UInt8

  /// For a peer without lanes.
  public static var single: LanePlan { LanePlan(lanesPerWorker: 0) }
  /// One unmarked lane for each worker.
  public static var perWorker: LanePlan { LanePlan(lanesPerWorker: 1) }

  private init(lanesPerWorker: UInt8) { (self.lanesPerWorker, bits) = (lanesPerWorker, 0) }

  /// Plans up to 16 shared lanes for each worker. More lanes would balance an unknown RSS hash
  /// better, but fewer short frames would share a datagram. Workers that follow the load count as
  /// one, so that a flow keeps its lane when it changes its worker.
  public init(workerCount: Int, remoteWorkerCount: Int, arePortsOpen: Bool) {
    let count: Int = max(Lane.count / max(workerCount, 1), 1)
    let shared: Int = remoteWorkerCount > 1 ? min(count / 2, 16) : count / 4
    let flags: Int = (remoteWorkerCount > 1 ? 0 : 2) | (arePortsOpen ? 1 : 0)
    (lanesPerWorker, bits) = (UInt8(count), UInt8(max(shared, 1) << 2 | flags))
  }

  /// The marking of the lanes for long frames.
  @inlinable
  public var marking: Lane.Marking {
    bits == 0 ? .unmarked : bits & 1 != 0 ? .sourcePort : .timeToLive
  }

  @inlinable var sharedCount: Int { Int(bits >> 2) }
  /// Whether the receiver has one worker, so that short frames need not be spread by flow.
  @inlinable var sharesBySender: Bool { bits & 2 != 0 }
  @inlinable var firstShared: Int { Int(lanesPerWorker) &- sharedCount }

  /// Returns a worker's lane number `offset`, which must be less than `lanesPerWorker`, or 0.
  @inlinable
  @inline(__always)
  public func lane(worker: Int, offset: Int) -> Lane {
    // These lanes need no RSS, and from the mesh port they pass wherever heartbeats do.
    let keepsPort: Bool = sharesBySender && offset >= firstShared
    return Lane(worker &* Int(lanesPerWorker) &+ offset, marking: keepsPort ? .timeToLive : marking)
  }

  /// Returns the lane for a flow of long frames. Lane 0 is left to control frames if possible.
  @inlinable
  @inline(__always)
  public func lane(worker: Int, flowHash: UInt16) -> Lane {
    let first: Int = worker == 0 && firstShared > 1 ? 1 : 0
    return lane(worker: worker, offset: first &+ Self.reduce(flowHash, to: firstShared &- first))
  }

  /// Returns the lane for a flow of short frames. UDP is kept apart, since a UDP flow keeps its
  /// lane even if it turns into a flood.
  @inlinable
  @inline(__always)
  public func sharedLane(worker: Int, flowHash: UInt16, senderHash: UInt16, isUDP: Bool) -> Lane {
    let half: Int = sharedCount / 2
    let offset: Int =
      sharesBySender
      ? Self.reduce(senderHash, to: half) &+ (isUDP ? 0 : half)
      : Self.reduce(flowHash, to: sharedCount)
    return lane(worker: worker, offset: firstShared &+ offset)
  }

  /// Returns the lane for the frames of another plan's lane, in the same group.
  @inlinable
  public func lane(worker: Int, continuing number: UInt8, isShared: Bool) -> Lane {
    guard isShared, sharedCount > 0 else { return lane(worker: worker, flowHash: UInt16(number)) }
    return lane(worker: worker, offset: firstShared &+ Int(number) % sharedCount)
  }

  @inlinable
  public func isShared(_ lane: Lane) -> Bool {
    sharedCount > 0 && Int(lane.number % lanesPerWorker) >= firstShared
  }

  /// The multiplication makes the result independent of the bits that selected the worker.
  @inlinable
  @inline(__always)
  static func reduce(_ hash: UInt16, to count: Int) -> Int { (Int(hash &* 0x9E37) &* count) >> 16 }
}
