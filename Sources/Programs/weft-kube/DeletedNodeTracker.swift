// SPDX-License-Identifier: Apache-2.0

import IPAMAPI
import Inet

/// Decides when to reclaim the addresses of nodes that are both deleted and unreachable, and
/// those of the routers that Weft has replaced.
///
/// One node acts first and the others later. The later attempts cover a failure of the first, and
/// tell each weftd to stop waiting for the peer.
struct DeletedNodeTracker {
  private let cluster: NodePeerMapping
  private let localPeer: PeerReference
  /// How long a deleted node must be unreachable before its addresses are reclaimed.
  private let grace: Duration
  /// The peers of the nodes that existed at the last check.
  private var members: Set<PeerReference> = []
  /// When each peer became both deleted and unreachable.
  private var missing: [PeerReference: ContinuousClock.Instant] = [:]
  /// Nil with `WEFT_PEERS`, where a host outside of the cluster may have the name of a node.
  private var routers: FormerRouters?

  init(
    of cluster: NodePeerMapping, seenFrom node: String, grace: Duration, hasOtherPeers: Bool = false
  ) {
    self.cluster = cluster
    self.grace = grace
    localPeer = cluster.peer(of: node)
    routers = hasOtherPeers ? nil : FormerRouters(of: cluster, seenFrom: node)
  }

  /// Compares the nodes with the IPAM ring's owners and returns the peers to take over now.
  mutating func due(
    nodes: some Sequence<String>, shares: [AllocationReport.PeerTotal],
    at now: ContinuousClock.Instant
  ) -> [PeerReference] {
    let known = members.union(shares.map(\.owner).filter(cluster.owns))
    members = Set(nodes.map(cluster.peer))
    let replaced: Set<PeerReference> = routers?.replaced(members, shares: shares, at: now) ?? []
    missing = missing.filter {
      cluster.owns($0.key) ? !members.contains($0.key) : replaced.contains($0.key)
    }
    for peer in known.subtracting(members).union(replaced) where missing[peer] == nil {
      missing[peer] = now
    }
    let reachable = shares.filter(\.isReachable).map(\.owner)
    for peer in reachable { postpone(peer, at: now) }
    // A deleted node must not take over addresses.
    guard members.contains(localPeer) else { return [] }
    let isFirst = reachable.filter(members.contains).map(\.name).min() == localPeer.name
    let wait = isFirst ? grace : grace * 2
    return missing.filter { now - $0.value >= wait }.keys.sorted { $0.name < $1.name }
  }

  /// Returns the nodes that may have a ring, but of which weftd knows nothing, sorted. A takeover
  /// would not wait for them, although the lost peer may have given them addresses.
  func unheard(
    among nodes: [String: ClusterNode], shares: [AllocationReport.PeerTotal],
    reachable: Set<PeerName>
  ) -> [String] {
    let known: Set<PeerName> = reachable.union(shares.map(\.owner.name) + [localPeer.name])
    return nodes.values.filter { $0.mark != nil && !known.contains(cluster.peer(of: $0.name).name) }
      .map(\.name).sorted()
  }

  /// Restarts a peer's grace period.
  mutating func postpone(_ peer: PeerReference, at now: ContinuousClock.Instant) {
    if missing[peer] != nil { missing[peer] = now }
  }

  /// Restarts all grace periods, for use after a gap in observing the mesh.
  mutating func postponeAll(at now: ContinuousClock.Instant) {
    missing = missing.mapValues { _ in now }
  }

  /// Stops tracking a peer after its takeover.
  mutating func settle(_ peer: PeerReference) {
    missing[peer] = nil
    routers?.forget(peer)
  }
}
