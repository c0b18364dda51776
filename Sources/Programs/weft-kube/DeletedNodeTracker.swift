// SPDX-License-Identifier: Apache-2.0

import Inet
import Reports

/// Decides which peers are gone for good: deleted from the cluster, and out of the mesh's reach.
///
/// One node takes their addresses first. All others follow later and mostly find nothing left. That
/// makes up for a first one that fails, and tells each weftd to wait for that peer no more.
struct DeletedNodeTracker {
  private let cluster: NodePeerMapping
  private let own: PeerReference
  private let grace: Duration
  private var members: Set<PeerReference> = []
  /// Since when each is both deleted and out of reach.
  private var missing: [PeerReference: ContinuousClock.Instant] = [:]

  init(of cluster: NodePeerMapping, seenFrom node: String, grace: Duration) {
    self.cluster = cluster
    self.grace = grace
    own = cluster.peer(of: node)
  }

  /// Compares the nodes with who has addresses; returns who is to be taken over now.
  mutating func due(
    nodes: some Sequence<String>, shares: [AllocationReport.PeerTotal],
    at now: ContinuousClock.Instant
  ) -> [PeerReference] {
    let known = members.union(shares.map(\.owner).filter(cluster.owns))
    members = Set(nodes.map(cluster.peer))
    missing = missing.filter { !members.contains($0.key) }
    for peer in known.subtracting(members) where missing[peer] == nil { missing[peer] = now }
    let reachable = shares.filter(\.isReachable).map(\.owner)
    for peer in reachable { postpone(peer, at: now) }
    // A node that is deleted itself is no heir.
    guard members.contains(own) else { return [] }
    let isFirst = reachable.filter(members.contains).map(\.name).min() == own.name
    let wait = isFirst ? grace : grace * 2
    return missing.filter { now - $0.value >= wait }.keys.sorted { $0.name < $1.name }
  }

  /// A peer has shown that it is there, so its time begins anew.
  mutating func postpone(_ peer: PeerReference, at now: ContinuousClock.Instant) {
    if missing[peer] != nil { missing[peer] = now }
  }

  /// Nobody has seen the mesh for a while, so everybody's time begins anew.
  mutating func postponeAll(at now: ContinuousClock.Instant) {
    missing = missing.mapValues { _ in now }
  }

  /// A peer was taken over.
  mutating func settle(_ peer: PeerReference) { missing[peer] = nil }
}
