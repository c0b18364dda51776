// SPDX-License-Identifier: Apache-2.0

import IPAMAPI

/// Recognises the owners of addresses that ran on a node before its weftd did, as Weave Net's
/// routers have. Such a peer has the node's name as its nickname, but another peer name.
struct FormerRouters {
  /// Longer than the mesh takes to notice that a rebooted node's router is gone.
  static let overlapTime: Duration = .seconds(120)

  private let cluster: NodePeerMapping
  private let localPeer: PeerReference
  /// The peers that have had the nickname of an existing node.
  private var namesakes: Set<PeerReference> = []
  /// Since when each of those is reachable together with its node's weftd.
  private var overlaps: [PeerReference: ContinuousClock.Instant] = [:]
  /// The namesakes that have thus proved to be other machines.
  private var strangers: Set<PeerReference> = []

  init(of cluster: NodePeerMapping, seenFrom node: String) {
    self.cluster = cluster
    localPeer = cluster.peer(of: node)
  }

  /// Returns the routers whose node now runs Weft, or has been deleted. `members` are the peers of
  /// the existing nodes.
  mutating func replaced(
    _ members: Set<PeerReference>, shares: [AllocationReport.PeerTotal],
    at now: ContinuousClock.Instant
  ) -> Set<PeerReference> {
    let reachable = Set<PeerReference>(shares.filter(\.isReachable).map(\.owner) + [localPeer])
    var result: Set<PeerReference> = []
    // weftd would also wait for a router whose addresses another node has taken over.
    for router in namesakes.union(shares.map(\.owner))
    where !cluster.owns(router) && !strangers.contains(router) {
      let successor: PeerReference = cluster.peer(of: router.nickname)
      if members.contains(successor) { namesakes.insert(router) }
      guard namesakes.contains(router) else { continue }
      let hasSuccessor: Bool = reachable.contains(successor)
      overlaps[router] = hasSuccessor && reachable.contains(router) ? overlaps[router] ?? now : nil
      if let since = overlaps[router], now - since >= Self.overlapTime {
        strangers.insert(router)
      } else if hasSuccessor || !members.contains(successor) {
        result.insert(router)
      }
    }
    return result
  }

  mutating func forget(_ router: PeerReference) { namesakes.remove(router) }
}
