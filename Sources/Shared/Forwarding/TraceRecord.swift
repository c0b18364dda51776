// SPDX-License-Identifier: Apache-2.0

public import Inet

/// Selects the frames to trace. Nil fields match everything.
public struct TraceFilter: BitwiseCopyable, Sendable, Equatable {
  /// The ingress port to match; nil for any.
  public var port: PortIndex?
  /// The inner frame's source or destination MAC address to match; nil for any.
  public var mac: MACAddress?

  public init(port: PortIndex? = nil, mac: MACAddress? = nil) {
    self.port = port
    self.mac = mac
  }
}

/// The pipeline stages in order, for reporting where a frame was dropped.
public enum TraceStage: UInt8, CaseIterable, BitwiseCopyable, Sendable {
  /// Decapsulation and decryption.
  case open
  /// Parsing the Ethernet header.
  case parse
  /// MAC learning.
  case learn
  /// The destination lookup.
  case lookUp
  case encapsulate
  /// Transmission.
  case end
}

/// The path of one traced frame through a worker.
///
/// Fixed at 192 bytes, with fields ordered by size, so that it can pass through a ring. Fields of
/// stages that the frame did not reach keep their defaults.
public struct TraceRecord: BitwiseCopyable, Sendable {
  /// The result of looking up the source MAC address.
  public enum LearnResult: UInt8, BitwiseCopyable, Sendable {
    /// The frame did not reach this stage.
    case notAsked
    /// The address is known at the frame's origin.
    case inPlace
    /// The address is new and raises a learning event.
    case unknown
    /// The address has moved from `learnedLocation` and raises a learning event.
    case elsewhere
  }

  /// The result of looking up the destination MAC address.
  public enum LookupResult: UInt8, BitwiseCopyable, Sendable {
    /// The frame did not reach this stage.
    case notAsked
    /// Known unicast, forwarded to `destination`.
    case station
    /// Broadcast or multicast, flooded.
    case group
    /// Unknown unicast, flooded.
    case unknown
    /// Relayed to the peer at `destination`.
    case relay
  }

  /// The capacity of `bytes`.
  public static var byteCountMax: Int { 128 }

  /// The receive time, on the clock of `WorkerCounter.busyTicks`.
  public var ticks: UInt64 = 0
  /// Bytes of the frame as received, outer headers included.
  public var receivedLength: UInt32 = 0
  /// The offset of the inner frame in the received packet.
  public var innerOffset: UInt32 = 0
  public var innerLength: UInt32 = 0
  /// The transmitted length. Includes outer headers unless the frame was flooded.
  public var sentLength: UInt32 = 0
  /// The port or endpoint that the frame came from.
  public var origin = Location(bits: 0)
  /// The source's location in the MAC table, if `learnResult` is `elsewhere`.
  public var learnedLocation = Location(bits: 0)
  /// The port or endpoint that the lookup found. Valid if `finding` is `station` or `relay`.
  public var destination = Location(bits: 0)
  /// The number of recipients, which is 1 unless the frame was flooded.
  public var receiverCount: UInt32 = 0
  /// The number of copies transmitted.
  public var sentCount: UInt32 = 0
  /// The service replica chosen by load balancing, or 0.0.0.0.
  public var replica = IPv4Address(bits: 0)
  /// The ID of the denying policy rule, or 0.
  public var rule: UInt16 = 0
  public var worker: UInt16 = 0
  /// The ingress port.
  public var port = PortIndex(0)
  /// The egress port. Not set for flooded frames.
  public var exit = PortIndex(0)
  /// Whether the frame arrived on an underlay port.
  public var isUnderlay = false
  public var learnResult = LearnResult.notAsked
  public var finding = LookupResult.notAsked
  /// Whether the frame was destined for a remote endpoint.
  public var isForEndpoint = false
  /// Why the frame, or one of its copies, was dropped. Nil if all were sent.
  public var drop: DropReason?
  /// The stage that dropped the frame. Valid only if `drop` is set.
  public var dropStage = TraceStage.open
  /// The number of valid bytes in `bytes`.
  public var byteCount: UInt8 = 0
  /// The frame's beginning as received.
  public var bytes = [128 of UInt8](repeating: 0)

  public init() {}

  public var isFlood: Bool { finding == .group || finding == .unknown }
}
