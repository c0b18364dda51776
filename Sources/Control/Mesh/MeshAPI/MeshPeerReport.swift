// SPDX-License-Identifier: Apache-2.0

package import Inet

/// A peer and its connections in the gossiped topology.
package struct MeshPeerReport: Codable, Sendable, Equatable {
  /// A connection as advertised by the peer.
  package struct Connection: Codable, Sendable, Equatable {
    package var peer: PeerReference
    /// The remote address.
    package var address: String
    /// Whether the advertising peer initiated the connection.
    package var outbound: Bool
    /// Whether the data path is up.
    package var established: Bool

    package init(peer: PeerReference, address: String, outbound: Bool, established: Bool) {
      self.peer = peer
      self.address = address
      self.outbound = outbound
      self.established = established
    }

    /// Whether this is a session through a limited host, which never has a data path of its own.
    package var isTunnel: Bool { address.hasPrefix("via ") }
  }

  package var name: PeerName
  package var nickname: String
  /// A random ID that changes each time the peer starts.
  package var uid: UInt64
  /// The ID that represents the peer in VXLAN VNIs, if it has one.
  package var shortID: UInt16?
  /// Incremented on each change to the peer's topology entry.
  package var version: UInt64
  package var connections: [Connection]

  package init(
    name: PeerName, nickname: String, uid: UInt64, shortID: UInt16?, version: UInt64,
    connections: [Connection]
  ) {
    self.name = name
    self.nickname = nickname
    self.uid = uid
    self.shortID = shortID
    self.version = version
    self.connections = connections
  }

  private enum CodingKeys: String, CodingKey {
    case name, nickname, uid, version, connections
    case shortID = "short_id"
  }
}

/// The mesh section of the status report.
package struct MeshSummaryReport: Codable, Sendable, Equatable {
  /// The local peer.
  package var peer: PeerReference
  /// The TCP and UDP listen port.
  package var port: UInt16
  /// Whether peers need a key or a password.
  package var encrypted: Bool
  /// Whether peers learned through gossip are dialled.
  package var discovery: Bool
  /// The number of known peers, including this host.
  package var peers: Int
  /// Non-zero connection counts by state.
  package var connections: [String: Int]
  /// The number of connections that have closed.
  package var terminations: UInt64
  /// Failed handshakes, by reason.
  package var refusals: [String: UInt64]
  /// The networks in which an encrypted mesh sends frames in clear; nil if there are none.
  package var trustedSubnets: [String]?
  /// The peers to which a host with keys or a password sends frames in clear; nil if none.
  package var clearPeers: [PeerReference]?
  /// This host's cluster membership; nil without host keys.
  package var membership: MembershipReport?
  /// The path to each other host; nil from earlier releases.
  package var paths: [PeerPathReport]?
  /// The bytes of frames that this host has relayed between other hosts; nil from earlier releases.
  package var relayedBytes: UInt64?
  /// The number of handshakes that have rekeyed a running path; nil without host keys.
  package var renewals: UInt64?
  /// The bytes of datagrams over TCP, by outcome; nil if there were none.
  package var tcpFallbackBytes: [String: UInt64]?

  package init(
    peer: PeerReference, port: UInt16, encrypted: Bool, discovery: Bool, peers: Int,
    connections: [String: Int], terminations: UInt64, refusals: [String: UInt64]
  ) {
    self.peer = peer
    self.port = port
    self.encrypted = encrypted
    self.discovery = discovery
    self.peers = peers
    self.connections = connections
    self.terminations = terminations
    self.refusals = refusals
  }

  private enum CodingKeys: String, CodingKey {
    case peer, port, encrypted, discovery, peers, connections, terminations, refusals, membership
    case paths, renewals
    case relayedBytes = "relayed_bytes"
    case tcpFallbackBytes = "tcp_fallback_bytes"
    case trustedSubnets = "trusted_subnets"
    case clearPeers = "clear_peers"
  }
}
