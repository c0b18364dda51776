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
  /// Replaces the peers from `mesh.token_file` that are dialled beside the configured ones.
  case tokenPeers([String])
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
  /// The mesh has a verified route, and the peer has answered this daemon.
  case routed
  /// Only other hosts have a session with the peer, and such a session outlasts a power loss.
  case relayed
  /// The daemon at one end is handing over to its successor, and the route is about to return.
  case upgrading
  /// The session is gone, and only the peer's kernel fast path is known to forward.
  case retained
  /// The route still exists, but the peer has stopped answering under traffic.
  case silent

  package var hasRoute: Bool { self == .routed || self == .relayed }
}

/// How far away a peer is. Step 0 is a round trip of up to 4 ms, and each step doubles that.
package struct PeerDistance: Comparable, Sendable {
  /// For a peer whose round trip is not known.
  package static let unknown = PeerDistance(step: 16)

  private let step: Int

  private init(step: Int) { self.step = step }

  /// Keeps the `former` step until the round trip is a quarter beyond its limits.
  package init(roundTrip: Duration, former: PeerDistance?) {
    func step(of time: Duration) -> Int { (0..<15).first { time <= .milliseconds(4 << $0) } ?? 15 }
    let near: ClosedRange<Int> = step(of: roundTrip * 0.8)...step(of: roundTrip * 1.25)
    self.step = former.flatMap { near.contains($0.step) ? $0.step : nil } ?? step(of: roundTrip)
  }

  package static func < (left: PeerDistance, right: PeerDistance) -> Bool { left.step < right.step }
}

/// The UDP ports of the mesh.
package enum MeshUDPPorts {
  /// Returns the VXLAN port that goes with a mesh port.
  package static func vxlan(_ port: UInt16) -> UInt16 { port &+ 1 }
}
