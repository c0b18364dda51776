// SPDX-License-Identifier: Apache-2.0

package import Inet
package import Mesh

package indirect enum MeshRequest {
  /// Input from the mesh's sockets, or an ICMP error.
  case mesh(MeshInput)
  /// The result of resolving a peer's hostname; empty on failure.
  case nameAnswered(String, [UnderlayAddress])
  /// An address, route or carrier appeared, so unreachable peers are worth retrying.
  case reachable
  /// Whether the underlay's BPF program has the current security associations.
  case encryptedPacketsKnown(Bool)
  /// Snapshot generations: the published one (nil while changes are pending) and the oldest in use.
  case readers(published: UInt64?, oldest: UInt64)
  /// Heartbeats and MTU probes to send over links in the published snapshot.
  case probes([OverlayProbe])
  case sendGossip(GossipChannel, [UInt8], to: GossipRecipients)
  /// The digest of a gossip channel's full state.
  case digest(GossipChannel, GossipDigest)
  /// Rejects a gossip message as a protocol violation.
  case refuse(GossipMessage, problem: String)
}

/// How frames reach a peer.
package enum PeerPath: Sendable {
  /// The mesh has a verified route, direct or relayed.
  case routed
  /// The daemon at one end is handing over to its successor, and the route is about to return.
  case upgrading
  /// The session is gone, and only the peer's kernel fast path is known to forward.
  case retained
}

/// The UDP ports of the mesh.
package enum MeshUDPPorts {
  /// Returns the VXLAN port that goes with a mesh port.
  package static func vxlan(_ port: UInt16) -> UInt16 { port &+ 1 }
}
