// SPDX-License-Identifier: Apache-2.0

import APICore
import Inet
import MeshAPI

/// Finds the nodes that do not answer at their first address, such as those in another cloud.
///
/// Dialling every address from the start could connect the nodes of one private network through
/// their public addresses.
struct DistantNodes {
  /// How long only the first address is tried.
  static let patience: Duration = .seconds(5)

  private let cluster: NodePeerMapping
  /// Since when each node with several addresses has had no session.
  private var unconnectedSince: [String: ContinuousClock.Instant] = [:]
  /// The nodes to dial at all their addresses.
  private(set) var names: Set<String> = []

  init(of cluster: NodePeerMapping) { self.cluster = cluster }

  mutating func update(
    _ nodes: [String: ClusterNode], connections: [ConnectionReport],
    at now: ContinuousClock.Instant
  ) {
    var sessions: [PeerName: UnderlayAddress] = [:]
    for connection in connections where [.pending, .established].contains(connection.state) {
      guard let peer: PeerReference = connection.peer else { continue }
      sessions[peer.name] = connection.address.flatMap { UnderlaySocketAddress($0) }?.address
    }
    var distant: Set<String> = []
    var unconnected: [String: ContinuousClock.Instant] = [:]
    for node in nodes.values where !node.otherAddresses.isEmpty {
      if let remote: UnderlayAddress = sessions[cluster.peer(of: node.name).name] {
        // Also for an inbound session, so that this node redials at once when the other restarts.
        if remote != node.address { distant.insert(node.name) }
        continue
      }
      let since: ContinuousClock.Instant = unconnectedSince[node.name] ?? now
      unconnected[node.name] = since
      if names.contains(node.name) || now - since >= Self.patience { distant.insert(node.name) }
    }
    names = distant
    unconnectedSince = unconnected
  }
}
