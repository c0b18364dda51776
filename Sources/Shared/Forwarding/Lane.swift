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

  /// The source port of lane 0, above Linux's ephemeral ports.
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

  /// Replaces `sourcePort` and `extraHops` while ports are avoided. `avoided` has a bit for each
  /// lane's port. A lane on another's port makes up the difference in the TTL, since the receiver
  /// selects a worker by the sum.
  @inline(never)
  public func detour(
    avoiding avoided: UInt64, meshPort: UInt16, avoidsMeshPort: Bool
  ) -> (sourcePort: UInt16, extraHops: UInt8) {
    guard marking == .sourcePort || avoidsMeshPort, avoided != .max else {
      return (meshPort, number)
    }
    let mask = UInt8(truncatingIfNeeded: Lane.count &- 1)
    var port: UInt8 = number
    // An odd stride visits every port. Each lane has its own, so that the lanes stay spread.
    let stride: UInt8 = (number &>> 2 &+ number) | 1
    while avoided &>> UInt64(port) & 1 != 0 { port = (port &+ stride) & mask }
    return (Lane.firstPort &+ UInt16(port), (number &- port) & mask)
  }
}
