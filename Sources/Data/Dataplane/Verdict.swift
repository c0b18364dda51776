// SPDX-License-Identifier: Apache-2.0

public import Forwarding

/// A stage's decision about a frame, which the worker then executes.
///
/// Packed into one word so that each test is a single comparison. A forward verdict equals the bits
/// of its `Location`; the others use bits that no location has.
public struct Verdict: BitwiseCopyable, Sendable, Equatable {
  /// The destination's `Location` for a forward verdict; otherwise bits that no location uses.
  let bits: UInt32

  @inline(__always)
  private init(bits: UInt32) { self.bits = bits }

  private static var undecidedBit: UInt32 { 1 << 30 }
  private static var floodBit: UInt32 { 1 << 29 }
  private static var dropBit: UInt32 { 1 << 28 }
  private static var relayBit: UInt32 { 1 << 27 }
  private static var packBit: UInt32 { 1 << 26 }
  private static var unpackBit: UInt32 { 1 << 25 }
  private static var tooLongBit: UInt32 { 1 << 24 }

  /// Continue with the next stage.
  public static var undecided: Verdict {
    @inline(__always) get { Verdict(bits: undecidedBit) }
  }

  /// Flood to every destination except the origin.
  public static var flood: Verdict {
    @inline(__always) get { Verdict(bits: floodBit) }
  }

  /// Flood to the other ports of this uplink's VLAN, but not to the overlay.
  static func flood(on uplink: PortIndex) -> Verdict {
    Verdict(bits: floodBit | vlanBit | UInt32(uplink.number))
  }

  private static var vlanBit: UInt32 { 1 << 16 }

  /// Whether the frame is flooded, on the overlay or a VLAN.
  @inline(__always)
  var isFlood: Bool { bits & Verdict.floodBit != 0 }

  /// The uplink of a VLAN flood, or nil for an overlay flood.
  var floodedUplink: PortIndex? {
    bits & Verdict.vlanBit != 0 ? PortIndex(UInt16(truncatingIfNeeded: bits)) : nil
  }

  /// Forward to one port or endpoint.
  @inline(__always)
  public static func forward(_ location: Location) -> Verdict { Verdict(bits: location.bits) }

  /// Relay unchanged towards another peer.
  @inline(__always)
  public static func relay(_ peer: EndpointIndex) -> Verdict {
    Verdict(bits: relayBit | UInt32(peer.number))
  }

  /// Send to an endpoint as a sleeve record or an ESP packet.
  @inline(__always)
  public static func pack(_ endpoint: EndpointIndex) -> Verdict {
    Verdict(bits: packBit | UInt32(endpoint.number))
  }

  /// Extract the records of this sleeve datagram.
  public static var unpack: Verdict {
    @inline(__always) get { Verdict(bits: unpackBit) }
  }

  /// Decrypt this ESP packet.
  public static var decrypt: Verdict {
    @inline(__always) get { Verdict(bits: unpackBit | 1) }
  }

  /// Report this heartbeat to the control plane.
  public static var punt: Verdict {
    @inline(__always) get { Verdict(bits: unpackBit | 2) }
  }

  /// The frame exceeds the path MTU to this endpoint.
  @inline(__always)
  public static func tooLong(_ endpoint: EndpointIndex) -> Verdict {
    Verdict(bits: tooLongBit | UInt32(endpoint.number))
  }

  @inline(__always)
  public static func drop(_ reason: DropReason) -> Verdict {
    Verdict(bits: dropBit | UInt32(reason.rawValue))
  }

  /// Drop because the given policy rule denies the frame.
  static func refuse(by rule: UInt16) -> Verdict {
    Verdict(bits: drop(.policyRefused).bits | UInt32(rule) << 8)
  }

  /// The ID of the denying policy rule, or 0.
  var rule: UInt16 { isAlive ? 0 : UInt16(truncatingIfNeeded: bits >> 8) }

  /// The destination of a `forward` verdict.
  @inline(__always)
  public var location: Location? {
    bits & Verdict.othersMask == 0 ? Location(bits: bits) : nil
  }

  /// Bits that no location has.
  private static var othersMask: UInt32 { 0x7F00_0000 }

  @inline(__always)
  public var packEndpoint: EndpointIndex? {
    bits & Verdict.packBit != 0 ? EndpointIndex(UInt16(truncatingIfNeeded: bits)) : nil
  }

  @inline(__always)
  public var tooLongEndpoint: EndpointIndex? {
    bits & Verdict.tooLongBit != 0 ? EndpointIndex(UInt16(truncatingIfNeeded: bits)) : nil
  }

  @inline(__always)
  public var relayed: EndpointIndex? {
    bits & Verdict.relayBit != 0 ? EndpointIndex(UInt16(truncatingIfNeeded: bits)) : nil
  }

  @inline(__always)
  public var dropReason: DropReason? {
    isAlive ? nil : DropReason(rawValue: UInt8(truncatingIfNeeded: bits))
  }

  /// Whether the frame has not been dropped.
  @inline(__always)
  var isAlive: Bool { bits & Verdict.dropBit == 0 }

  /// False for `unpack`, `decrypt` and `punt`, which do not apply to ordinary frames.
  @inline(__always)
  var isFrame: Bool { bits & Verdict.unpackBit == 0 }

  /// Whether the verdict is `undecided` or a flood, so that stages that use MAC addresses apply.
  @inline(__always)
  var isByAddress: Bool { bits & (Verdict.undecidedBit | Verdict.floodBit) != 0 }

  /// Whether the frame is forwarded to a remote endpoint.
  @inline(__always)
  var isForEndpoint: Bool { Location(bits: bits).isEndpoint }

  /// Whether the frame is ready to be sent through a port.
  @inline(__always)
  var isForPort: Bool { bits <= UInt16.max }
}
