// SPDX-License-Identifier: Apache-2.0

package import Inet

/// A peer and its connections, as the mesh knows them.
package struct MeshPeerReport: Codable, Sendable, Equatable {
  /// A connection as the peer tells of it.
  package struct Connection: Codable, Sendable, Equatable {
    /// Who is at the other end.
    package var peer: PeerReference
    /// The other end's address.
    package var address: String
    /// Whether the peer dialled.
    package var outbound: Bool
    /// Whether frames pass.
    package var established: Bool

    /// Describes a connection.
    package init(peer: PeerReference, address: String, outbound: Bool, established: Bool) {
      self.peer = peer
      self.address = address
      self.outbound = outbound
      self.established = established
    }
  }

  /// Its name.
  package var name: PeerName
  /// What its people call it.
  package var nickname: String
  /// Drawn at each of its starts.
  package var uid: UInt64
  /// Its number in the network identifiers of VXLAN; nil if it has none.
  package var shortID: UInt16?
  /// Counts its changes.
  package var version: UInt64
  /// Its connections.
  package var connections: [Connection]

  /// Describes a peer.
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

/// The mesh in a few numbers, as a part of the status.
package struct MeshSummaryReport: Codable, Sendable, Equatable {
  /// Ourselves.
  package var peer: PeerReference
  /// The port of TCP and UDP.
  package var port: UInt16
  /// Whether a password is set.
  package var encrypted: Bool
  /// Whether peers of peers are dialled.
  package var discovery: Bool
  /// Peers that are known, ourselves too.
  package var peers: Int
  /// How many connections are in each state; states without one are left out.
  package var connections: [String: Int]
  /// Connections that ended.
  package var terminations: UInt64
  /// Sessions that ended before they were connections, by reason.
  package var refusals: [String: UInt64]

  /// Describes a mesh.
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
}
