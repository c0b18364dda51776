// SPDX-License-Identifier: Apache-2.0

package import Inet

/// A peer as reports name it.
package struct PeerReference: Codable, Sendable, Hashable {
  /// Its name.
  package var name: PeerName
  /// What its people call it; empty if that is not known.
  package var nickname: String

  /// Names a peer.
  package init(name: PeerName, nickname: String) {
    self.name = name
    self.nickname = nickname
  }
}

/// How one peer is reached, or why it is not: a connection, an address that is to become one, or a
/// peer without either.
package struct ConnectionReport: Codable, Sendable, Equatable {
  /// Who dialled.
  package enum Direction: String, Codable, Sendable {
    case inbound, outbound
  }

  /// How far it is.
  package enum State: String, Codable, Sendable {
    /// There is a session, and frames cannot pass yet.
    case pending
    /// Frames pass.
    case established
    /// The last attempt failed; another follows after a while.
    case failed
    /// Is being dialled, not for the first time.
    case retrying
    /// Is being dialled for the first time.
    case connecting
    /// Will be dialled after a while.
    case waiting
    /// Is not dialled as long as there are too many connections, or one with that peer.
    case suspended
    /// There is no connection, as a daemon has ended or just begun; frames in clear still pass.
    case restarting
    /// There is no connection; frames go through another peer.
    case relayed
    /// There is no connection and no way through other peers.
    case unreachable
  }

  /// Who dialled; nil for a peer without a connection.
  package var direction: Direction?
  /// The other end's address; nil for a peer without a connection.
  package var address: String?
  /// How far it is.
  package var state: State
  /// Who is there; nil if that is not known.
  package var peer: PeerReference?
  /// How frames travel, `sleeve` for one; nil if none do.
  package var overlay: String?
  /// Why it is this overlay; empty if there is none.
  package var overlayReason: String
  /// How outer packets leave this host, `xdp` or `socket`; nil as long as none do.
  package var underlay: String?
  /// Why by sockets; empty if not so.
  package var underlayReason: String
  /// Whether frames are encrypted, or the session while none can pass; nil if there is none.
  package var encrypted: Bool?
  /// How frames are encrypted; nil if they are not, or none pass.
  package var security: EncryptionReport?
  /// Bytes of the longest frame's payload; nil if that is not known.
  package var mtu: Int?
  /// The peer through which frames go; nil if they go directly or not at all.
  package var via: PeerReference?
  /// Why there is no connection, with what to do; empty if there is no reason to tell.
  package var problem: String
  /// Seconds until the next attempt; nil if none is planned.
  package var retrySeconds: UInt64?
  /// True while the other end's heartbeats are late, if it is pending those by TCP; else nil.
  package var silent: Bool?

  /// Describes how a peer is reached.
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
    case silent
    case overlayReason = "overlay_reason"
    case underlayReason = "underlay_reason"
    case retrySeconds = "retry_seconds"
  }
}

/// How frames to and from a peer are encrypted.
package struct EncryptionReport: Codable, Sendable, Equatable {
  /// What sealed packets look like.
  package enum PacketFormat: String, Codable, Sendable, CaseIterable {
    /// VXLAN in ESP.
    case esp
    /// Sleeve's datagrams.
    case sleeve
  }

  /// Packets that were not opened, by why.
  package struct RejectedCounts: Codable, Sendable, Equatable {
    /// Were changed on the way, or sealed with a key that is not ours.
    package var notAuthentic: UInt64
    /// Were opened before, or are too old to tell.
    package var replayed: UInt64

    /// Counts them.
    package init(notAuthentic: UInt64 = 0, replayed: UInt64 = 0) {
      self.notAuthentic = notAuthentic
      self.replayed = replayed
    }

    /// All of them.
    package var total: UInt64 { notAuthentic &+ replayed }

    private enum CodingKeys: String, CodingKey {
      case replayed
      case notAuthentic = "not_authentic"
    }
  }

  /// The name of the suite, `aes256gcm` for one.
  package var suite: String
  /// What sealed packets look like.
  package var packets: PacketFormat
  /// Seconds since the key was taken with which frames are sealed.
  package var keyAgeSeconds: Int
  /// Packets that were sealed, with all keys of the connection.
  package var sealed: UInt64
  /// Packets that were opened, with all keys of the connection.
  package var opened: UInt64
  /// Packets that were not, with all keys of the connection.
  package var refused: RejectedCounts

  /// Describes the encryption of a connection.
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
