// SPDX-License-Identifier: Apache-2.0

public import Inet

/// An encapsulation for frames between peers. Raw values are the handshake names.
public enum OverlayKind: String, Sendable, Hashable, CaseIterable {
  /// VXLAN.
  case fastdp
  /// Weave Net's UDP encapsulation on the mesh port, optionally encrypted.
  case sleeve

  var other: OverlayKind { self == .fastdp ? .sleeve : .fastdp }
}

/// A heartbeat or probe received from a neighbour, recognised by its all-zero Ethernet header.
public struct OverlayControlFrame: Sendable, Equatable {
  public enum Content: Sendable, Equatable {
    /// `announcedLength` is the heartbeat's own length field over VXLAN, and 0 over sleeve.
    case heartbeat(connectionUID: UInt64, announcedLength: Int)
    /// A probe for IP fragment delivery.
    case fragmentationTest
    /// A fragmentation probe whose payload is not all zeros.
    case damagedFragmentationTest
    /// A path MTU probe.
    case lengthTest
  }

  public var overlay: OverlayKind
  public var peer: PeerName
  /// The outer source address.
  public var source: UnderlaySocketAddress
  /// The inner frame size in bytes, including the Ethernet header.
  public var frameLength: Int
  public var content: Content
  /// Whether the outer header has the congestion mark CE; sleeve only.
  public var isMarked: Bool = false

  public init(
    overlay: OverlayKind, peer: PeerName, source: UnderlaySocketAddress, frameLength: Int,
    content: Content
  ) {
    self.overlay = overlay
    self.peer = peer
    self.source = source
    self.frameLength = frameLength
    self.content = content
  }
}

/// A heartbeat or probe for the data plane to send to a neighbour.
public struct OverlayProbe: Sendable, Equatable {
  public var overlay: OverlayKind
  public var peer: PeerName
  /// The inner frame size in bytes, including the Ethernet header.
  public var frameLength: Int
  /// The connection UID for a heartbeat; nil for an all-zero probe.
  public var connectionUID: UInt64?
  public var isFragmentable: Bool
  /// The index of the UDP source port, modulo the number of lanes; nil for the mesh port.
  public var lane: UInt8?
  /// Whether the probe leaves from the mesh port even while that port is avoided.
  var testsMeshPort: Bool = false
  /// The remote address and local port of a NAT traversal path; nil for the session's own path.
  public var route: PathRoute?
  /// A low IPv4 TTL, which opens NATs without reaching the peer; nil for the default.
  public var timeToLive: UInt8?
  /// The ECN field of the outer header; sleeve only.
  public var ecn: UInt8 = 0

  public init(
    overlay: OverlayKind, peer: PeerName, frameLength: Int, connectionUID: UInt64? = nil,
    isFragmentable: Bool = false
  ) {
    self.overlay = overlay
    self.peer = peer
    self.frameLength = frameLength
    self.connectionUID = connectionUID
    self.isFragmentable = isFragmentable
  }
}

/// An action requested by the overlays of a connection.
public enum OverlayEffect: Sendable, Equatable {
  case probe(OverlayProbe)
  /// Send an overlay control message: index, sub-tag, data.
  case control([UInt8])
  /// Send a key exchange message once the data plane has the key, which the peer may use at once.
  case keyControl([UInt8])
  /// A key offer timed out and is being replaced.
  case keyUnconfirmed(OverlayKind)
  /// The active overlay changed. If `from` is nil, the connection has just been established.
  case chosen(OverlayKind, from: OverlayKind?, reason: String)
  /// No overlay is left: close the connection.
  case failed(String)
}

/// The message type that follows the overlay index in a control message. Weft extensions are sent
/// only to peers that advertise them.
enum OverlayControlMessageType {
  /// VXLAN: a heartbeat arrived.
  static let fastdpAcknowledged: UInt8 = 0
  /// VXLAN: a key for ESP (`FrameKeyOffer`).
  static let fastdpSecurity: UInt8 = 1
  /// Sleeve: a heartbeat arrived.
  static let sleeveAcknowledged: UInt8 = 1
  /// Sleeve: a fragmentation probe arrived.
  static let fragmentationReceived: UInt8 = 2
  /// Sleeve: an MTU probe of the given length arrived.
  static let lengthVerified: UInt8 = 3
  /// Weft, both overlays: heartbeats have stopped arriving.
  static let retracted: UInt8 = 0x80
  /// Weft, sleeve: a key (`FrameKeyOffer`).
  static let sleeveSecurity: UInt8 = 0x81
  /// Weft, both overlays: the sender has switched to the given key ID.
  static let keyConfirmed: UInt8 = 0x82
  /// Weft, the standby overlay: heartbeats may be slow, because the other overlay works.
  static let slowHeartbeats: UInt8 = 0xA2
  /// Weft, the standby overlay: heartbeats are needed at the usual rate again.
  static let usualHeartbeats: UInt8 = 0xA3
  /// Weft, sleeve: probes from the lanes' source ports arrive.
  static let lanePortsOpen: UInt8 = 0xA0
  /// Weft, sleeve: probes from the lanes' source ports have stopped arriving.
  static let lanePortsBlocked: UInt8 = 0xA1
}
