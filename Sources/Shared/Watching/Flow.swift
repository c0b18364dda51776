// SPDX-License-Identifier: Apache-2.0

internal import CWatch
public import Forwarding
public import Inet

/// Why a frame was dropped.
public struct DropCause: BitwiseCopyable, Sendable, Hashable {
  public let reason: DropReason
  /// The ID of the denying policy rule, or 0.
  public let rule: UInt16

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

  /// The encoding defined in `cwatch_records.h`.
  public var word: UInt32 { UInt32(rule) << 8 | (UInt32(reason.rawValue) &+ 1) }
}

/// A connection as it was read from the `FlowTable`.
public struct Flow: BitwiseCopyable, Sendable {
  public struct Endpoint: BitwiseCopyable, Sendable {
    /// The address after service translation. For ICMP echo, the port is the identifier.
    public let address: SocketAddress
    /// The full address of an IPv6 flow, of which `address` holds the low 32 bits.
    public let ipv6: IPv6Address?
    /// The port or tunnel that this end is behind; nil until it sends a frame or is sent unicast.
    public let location: Location?
    /// Frames sent by this end, including dropped ones.
    public let frames: UInt64
    /// Bytes sent by this end, excluding outer headers.
    public let bytes: UInt64
    /// Why this end's last frame was dropped, or nil if it was forwarded.
    public let drop: DropCause?
  }

  public enum ConnectionState: BitwiseCopyable, Sendable {
    /// The server has sent nothing.
    case unanswered
    /// The connection was reset before it was established.
    case rejected
    /// The server has answered.
    case open
    /// Both ends have sent a FIN.
    case closed
    /// The connection was reset after it was established.
    case reset
  }

  /// The end that opened the connection.
  public let client: Endpoint
  /// The accepting end. For a service, the selected replica.
  public let server: Endpoint
  /// The service address that the client used, if it was translated.
  public let service: SocketAddress?
  /// The full IPv6 address of `service`.
  public let ipv6Service: IPv6Address?
  /// The IP protocol number.
  public let transport: UInt8
  /// When its first frame was seen, in nanoseconds of CLOCK_MONOTONIC.
  public let started: UInt64
  /// When a sweep last found new frames, in nanoseconds of CLOCK_MONOTONIC.
  public let active: UInt64
  /// Frames of both ends that were dropped.
  public let droppedCount: UInt64
  /// The table index, unique until the flow ends.
  public let slot: UInt32
  /// Whether this is the flow's final report.
  public let hasEnded: Bool
  /// `CWATCH_` bits that record what the flow has shown, such as an ACK, FIN or reset.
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

  /// An ended flow outside of the data plane, with one frame from each end that has sent any.
  public init(
    from client: UnderlaySocketAddress, to server: UnderlaySocketAddress, transport: UInt8,
    isRefused: Bool, isAnswered: Bool, at time: UInt64, slot: UInt32
  ) {
    func end(_ place: UnderlaySocketAddress, frames: UInt64, drop: DropCause?) -> Endpoint {
      let low = IPv4Address(bits: UInt32(truncatingIfNeeded: place.address.mapped.low))
      return Endpoint(
        address: SocketAddress(low, port: place.port),
        ipv6: place.address.isIPv6 ? place.address.mapped : nil, location: nil, frames: frames,
        bytes: 0, drop: drop)
    }
    self.client = end(client, frames: 1, drop: isRefused ? DropCause(.policyRefused) : nil)
    self.server = end(server, frames: isAnswered ? 1 : 0, drop: nil)
    (service, ipv6Service, self.transport, marks) = (nil, nil, transport, UInt32(CWATCH_OPENED))
    (started, active, self.slot, hasEnded) = (time, time, slot, true)
    droppedCount = isRefused ? 1 : 0
  }

  private func has(_ bits: Int) -> Bool { Int(marks) & bits == bits }

  /// False for a TCP connection picked up mid-stream, whose client is then a guess.
  public var isSeenFromStart: Bool { has(CWATCH_OPENED) }
  /// Whether a worker has processed any of the flow's frames.
  public var isByWorker: Bool { has(CWATCH_BY_WORKER) }
  /// Whether the kernel fast path has forwarded any of the flow's frames.
  public var isByKernel: Bool { has(CWATCH_BY_KERNEL) }
  /// Why the flow's frames are currently dropped, if they are.
  public var drop: DropCause? { client.drop ?? server.drop }

  public var progress: ConnectionState {
    if has(3 * CWATCH_FINISHED) { return .closed }
    if has(CWATCH_RESET) {
      return isSeenFromStart && Int(marks) & (3 * CWATCH_ACKNOWLEDGED) == 0 ? .rejected : .reset
    }
    return server.frames == 0 ? .unanswered : .open
  }
}
