// SPDX-License-Identifier: Apache-2.0

internal import CWatch
public import Forwarding
public import Inet

/// Why a frame was dropped.
public struct DropCause: BitwiseCopyable, Sendable, Hashable {
  /// Its counter.
  public let reason: DropReason
  /// The number of the rule that refused it; 0 if none did.
  public let rule: UInt16

  /// Pairs them.
  public init(_ reason: DropReason, rule: UInt16 = 0) {
    self.reason = reason
    self.rule = rule
  }

  /// Nil for a frame that was not dropped.
  init?(word: UInt32) {
    guard let reason = DropReason(rawValue: UInt8(truncatingIfNeeded: word &- 1)) else {
      return nil
    }
    self.init(reason, rule: UInt16(truncatingIfNeeded: word >> 8))
  }

  /// As `cwatch_records.h` has it.
  public var word: UInt32 { UInt32(rule) << 8 | (UInt32(reason.rawValue) &+ 1) }
}

/// A connection as it was read from the `FlowTable`.
public struct Flow: BitwiseCopyable, Sendable {
  /// One of its ends.
  public struct Endpoint: BitwiseCopyable, Sendable {
    /// As between the two containers; for an echo the port is its identifier.
    public let address: SocketAddress
    /// Nil for IPv4; else `address` has its last 32 bits.
    public let ipv6: IPv6Address?
    /// Nil if no frame came from it, and none went to it alone.
    public let location: Location?
    /// What it has sent, with what was dropped.
    public let frames: UInt64
    /// The bytes of those frames, without outer headers.
    public let bytes: UInt64
    /// What became of the last one; nil if it went on.
    public let drop: DropCause?
  }

  /// How far it has come.
  public enum ConnectionState: BitwiseCopyable, Sendable {
    /// Nothing has come back.
    case unanswered
    /// The server has reset it before it was established.
    case rejected
    /// The server has answered.
    case open
    /// Both ends have sent a FIN.
    case closed
    /// One has reset it later.
    case reset
  }

  /// Who opened it.
  public let client: Endpoint
  /// Who was asked; the replica, if it went to a service.
  public let server: Endpoint
  /// What the client had asked for, if that is not the server.
  public let service: SocketAddress?
  /// As `Endpoint.ipv6`.
  public let ipv6Service: IPv6Address?
  /// The protocol's number.
  public let transport: UInt8
  /// When its first frame was seen, in nanoseconds of CLOCK_MONOTONIC.
  public let started: UInt64
  /// When a sweep last found new frames, by the same clock.
  public let active: UInt64
  /// Frames of both ends that were dropped.
  public let droppedCount: UInt64
  /// Its place in the table, which no other flow has until it has ended.
  public let slot: UInt32
  /// Whether this is the last that is seen of it.
  public let hasEnded: Bool
  private let marks: UInt32

  init(_ flow: cwatch_flow, slot: UInt32, hasEnded: Bool) {
    func address(_ end: UInt64) -> SocketAddress {
      SocketAddress(
        IPv4Address(bits: UInt32(truncatingIfNeeded: end >> 16)),
        port: UInt16(truncatingIfNeeded: end))
    }
    func ipv6(_ end: UInt64, _ prefix: cwatch_prefix) -> IPv6Address? {
      guard end >> 48 != 0 else { return nil }
      return IPv6Address(
        high: UInt64(prefix.words.0) << 32 | UInt64(prefix.words.1),
        low: UInt64(prefix.words.2) << 32 | end >> 16 & 0xFFFF_FFFF)
    }
    func location(_ place: UInt32) -> Location? { place == .max ? nil : Location(bits: place) }
    let low = Endpoint(
      address: address(flow.ends.0), ipv6: ipv6(flow.ends.0, flow.prefixes.0),
      location: location(flow.places.0), frames: flow.frames.0,
      bytes: flow.bytes.0, drop: DropCause(word: flow.drops.0))
    let high = Endpoint(
      address: address(flow.ends.1), ipv6: ipv6(flow.ends.1, flow.prefixes.1),
      location: location(flow.places.1), frames: flow.frames.1,
      bytes: flow.bytes.1, drop: DropCause(word: flow.drops.1))
    (client, server) = flow.client == 0 ? (low, high) : (high, low)
    service = flow.service == 0 ? nil : address(flow.service)
    ipv6Service = ipv6(flow.service, flow.service_prefix)
    (transport, marks, droppedCount) = (flow.protocol, flow.marks, flow.dropped)
    (started, active) = (flow.started, max(flow.started, flow.active))
    (self.slot, self.hasEnded) = (slot, hasEnded)
  }

  private func has(_ bits: Int) -> Bool { Int(marks) & bits == bits }

  /// False for a connection of TCP that began before it was seen; its client is then a guess.
  public var isSeenFromStart: Bool { has(CWATCH_OPENED) }
  /// Whether a worker has had a frame of it.
  public var isByWorker: Bool { has(CWATCH_BY_WORKER) }
  /// Whether the kernel has carried one.
  public var isByKernel: Bool { has(CWATCH_BY_KERNEL) }
  /// What keeps its frames from passing now; nil if nothing does.
  public var drop: DropCause? { client.drop ?? server.drop }

  /// How far it has come.
  public var progress: ConnectionState {
    if has(3 * CWATCH_FINISHED) { return .closed }
    if has(CWATCH_RESET) {
      return isSeenFromStart && Int(marks) & (3 * CWATCH_ACKNOWLEDGED) == 0 ? .rejected : .reset
    }
    return server.frames == 0 ? .unanswered : .open
  }
}
