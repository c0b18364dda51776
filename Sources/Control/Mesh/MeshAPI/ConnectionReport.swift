// SPDX-License-Identifier: Apache-2.0

/// The state of a peer connection, a dial target, or a peer with no direct connection.
package struct ConnectionReport: Codable, Sendable, Equatable {
  package enum Direction: String, Codable, Sendable {
    case inbound, outbound
  }

  package enum State: String, Codable, Sendable {
    /// The TCP session is up, but the data path is not yet.
    case pending
    /// The data path is up.
    case established
    /// The last attempt failed and will be retried after a delay.
    case failed
    /// A repeated connection attempt is in progress.
    case retrying
    /// The first connection attempt is in progress.
    case connecting
    /// A connection attempt is scheduled.
    case waiting
    /// Not dialled, because the connection limit is reached or the peer is already connected.
    case suspended
    /// The daemon at one end is restarting. Unencrypted traffic still flows.
    case restarting
    /// Not directly connected; traffic goes through another peer.
    case relayed
    /// Neither connected nor reachable through other peers.
    case unreachable
  }

  /// Whether this host dialled or accepted; nil for a peer without a connection.
  package var direction: Direction?
  /// The remote address; nil for a peer without a connection.
  package var address: String?
  package var state: State
  /// The remote peer; nil if not identified yet.
  package var peer: PeerReference?
  /// The encapsulation in use, such as `sleeve`; nil without a data path.
  package var overlay: String?
  /// Why this encapsulation was selected; may be empty.
  package var overlayReason: String
  /// How outer packets are sent, such as `xdp` or `socket`; nil without a data path.
  package var underlay: String?
  /// Why a slower send method is used; otherwise empty.
  package var underlayReason: String
  /// Whether the data path (until it is up, the TCP session) is encrypted; nil without a session.
  package var encrypted: Bool?
  /// The data path's cipher and counters; nil unless an encrypted data path is up.
  package var security: EncryptionReport?
  /// The overlay MTU to this peer in bytes; nil if unknown.
  package var mtu: Int?
  /// The relaying peer, if any.
  package var via: PeerReference?
  /// The connection error with a suggested fix; may be empty.
  package var problem: String
  /// Seconds until the next attempt; nil if none is planned.
  package var retrySeconds: UInt64?
  /// True if heartbeats are overdue (TCP heartbeats for a pending connection); otherwise nil.
  package var silent: Bool?
  /// True if the target is this host itself; otherwise nil, as from daemons before 0.6.0.
  package var isSelf: Bool?
  /// How the peer is authenticated: `key`, `password` or `unauthenticated`. Nil in an open mesh.
  package var authentication: String?
  /// How unicast frames to the peer travel: `encrypted`, `end_to_end` or `hop_by_hop` through
  /// relays, `clear` or `blocked`. Nil in an open mesh.
  package var protection: String?
  /// How frames reach the peer; nil if the peer is unknown.
  package var path: PathReport?

  package init(
    direction: Direction? = nil, address: String? = nil, state: State, peer: PeerReference? = nil,
    overlay: String? = nil, overlayReason: String = "", underlay: String? = nil,
    underlayReason: String = "", encrypted: Bool? = nil, security: EncryptionReport? = nil,
    mtu: Int? = nil, via: PeerReference? = nil, problem: String = "", retrySeconds: UInt64? = nil
  ) {
    self.direction = direction
    self.address = address
    self.state = state
    self.peer = peer
    self.overlay = overlay
    self.overlayReason = overlayReason
    self.underlay = underlay
    self.underlayReason = underlayReason
    self.encrypted = encrypted
    self.security = security
    self.mtu = mtu
    self.via = via
    self.problem = problem
    self.retrySeconds = retrySeconds
  }

  private enum CodingKeys: String, CodingKey {
    case direction, address, state, peer, overlay, underlay, encrypted, security, mtu, via, problem
    case silent, authentication, protection, path
    case isSelf = "is_self"
    case overlayReason = "overlay_reason"
    case underlayReason = "underlay_reason"
    case retrySeconds = "retry_seconds"
  }
}

/// The encryption state and counters of a peer's data path.
package struct EncryptionReport: Codable, Sendable, Equatable {
  /// The wire format of encrypted packets.
  package enum PacketFormat: String, Codable, Sendable, CaseIterable {
    /// VXLAN in ESP.
    case esp
    /// Weave Net's sleeve UDP format.
    case sleeve
  }

  /// Encrypted packets that were rejected, by reason.
  package struct RejectedCounts: Codable, Sendable, Equatable {
    /// Failed authentication: modified in transit or encrypted with another key.
    package var notAuthentic: UInt64
    /// Duplicates, or older than the replay window.
    package var replayed: UInt64

    package init(notAuthentic: UInt64 = 0, replayed: UInt64 = 0) {
      self.notAuthentic = notAuthentic
      self.replayed = replayed
    }

    package var total: UInt64 { notAuthentic &+ replayed }

    private enum CodingKeys: String, CodingKey {
      case replayed
      case notAuthentic = "not_authentic"
    }
  }

  /// The cipher suite, such as `aes256gcm`.
  package var suite: String
  package var packets: PacketFormat
  /// The age of the current encryption key.
  package var keyAgeSeconds: Int
  /// Packets encrypted over the connection's lifetime.
  package var sealed: UInt64
  /// Packets decrypted over the connection's lifetime.
  package var opened: UInt64
  /// Packets rejected over the connection's lifetime.
  package var refused: RejectedCounts

  package init(
    suite: String, packets: PacketFormat, keyAgeSeconds: Int, sealed: UInt64 = 0,
    opened: UInt64 = 0,
    refused: RejectedCounts = RejectedCounts()
  ) {
    self.suite = suite
    self.packets = packets
    self.keyAgeSeconds = max(0, keyAgeSeconds)
    self.sealed = sealed
    self.opened = opened
    self.refused = refused
  }

  private enum CodingKeys: String, CodingKey {
    case suite, sealed, opened, refused
    case packets = "protocol"
    case keyAgeSeconds = "key_age_seconds"
  }
}

extension ConnectionReport {
  /// The `overlayReason` while the problem `source_ports_avoided` keeps frames off VXLAN.
  package static let avoidedPortsReason: String =
    "fastdp cannot avoid the source ports that the network drops"
}
