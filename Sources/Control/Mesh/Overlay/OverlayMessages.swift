// SPDX-License-Identifier: Apache-2.0

public import Inet

/// An overlay, as both ends call it.
public enum OverlayKind: String, Sendable, Hashable, CaseIterable {
  /// VXLAN.
  case fastdp
  /// UDP datagrams at the mesh's own port, which may be sealed.
  case sleeve
}

/// What came from a neighbour in place of a container's frame: its Ethernet header is all zero.
public struct OverlayControlFrame: Sendable, Equatable {
  /// What it says.
  public enum Content: Sendable, Equatable {
    /// The path works; by VXLAN it also says how long it is, by sleeve `announcedLength` is 0.
    case heartbeat(connectionUID: UInt64, announcedLength: Int)
    /// The underlay carries fragments.
    case fragmentationTest
    /// A fragmentation test with something else than zeros in it.
    case damagedFragmentationTest
    /// The underlay carries frames of this length.
    case lengthTest
  }

  /// How it came.
  public var overlay: OverlayKind
  /// From whom.
  public var peer: PeerName
  /// What its outer headers call the sender.
  public var source: UnderlaySocketAddress
  /// Bytes of the inner frame with its Ethernet header.
  public var frameLength: Int
  /// What it says.
  public var content: Content

  /// Describes what came.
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

/// A frame to be sent over a link in place of a container's.
public struct OverlayProbe: Sendable, Equatable {
  /// By which overlay.
  public var overlay: OverlayKind
  /// To whom.
  public var peer: PeerName
  /// Bytes of the inner frame with its Ethernet header.
  public var frameLength: Int
  /// The connection that it is a heartbeat of; nil: all bytes are zero.
  public var connectionUID: UInt64?
  /// Whether the underlay may fragment it.
  public var isFragmentable: Bool

  /// Describes a frame.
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

/// What the overlays of a connection want done.
public enum OverlayEffect: Sendable, Equatable {
  /// Send a special frame.
  case probe(OverlayProbe)
  /// Send an overlay control message: index, sub-tag, data.
  case control([UInt8])
  /// Send an overlay control message about keys, once the data plane uses them: what is sealed with
  /// a key may come as soon as the other end knows of it.
  case keyControl([UInt8])
  /// The other end did not take a key, so that another one is offered.
  case keyUnconfirmed(OverlayKind)
  /// An overlay carries frames from now on instead of another one, or of none: then the connection
  /// is established.
  case chosen(OverlayKind, from: OverlayKind?, reason: String)
  /// No overlay is left: close the connection.
  case failed(String)
}

/// What an overlay control message says, after the overlay's number; those of Weft only are sent to
/// peers that said they know them.
enum OverlaySubTag {
  /// VXLAN: a heartbeat arrived.
  static let fastdpAcknowledged: UInt8 = 0
  /// VXLAN: a key for ESP (`KeyOffer`).
  static let fastdpSecurity: UInt8 = 1
  /// Sleeve: a heartbeat arrived.
  static let sleeveAcknowledged: UInt8 = 1
  /// Sleeve: a test of fragmentation arrived.
  static let fragmentationReceived: UInt8 = 2
  /// Sleeve: a frame of this length arrived.
  static let lengthVerified: UInt8 = 3
  /// Weft, either: heartbeats arrive no more.
  static let retracted: UInt8 = 0x80
  /// Weft, sleeve: a key (`KeyOffer`).
  static let sleeveSecurity: UInt8 = 0x81
  /// Weft, either: the key with this identifier is used from now on.
  static let keyConfirmed: UInt8 = 0x82
}
