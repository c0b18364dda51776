// SPDX-License-Identifier: Apache-2.0

import Inet
import Mesh

/// A naive implementation of Weave's routing algorithm, used as the reference for `Routes`.
struct TextbookRoutes {
  /// For each peer, the peers already reached when the search visited it.
  typealias ReachedByPeer = [PeerName: Set<PeerName>]

  private var neighbours: [PeerName: Set<PeerName>] = [:]

  init(_ peers: [PeerName: PeerDescription], edges: Routes.EdgeFilter) {
    for (name, peer) in peers {
      for connection in peer.connections {
        let back = peers[connection.peer]?.connections.first { $0.peer == name }
        let isMutual = connection.isEstablished && back?.isEstablished == true
        guard edges == .all || isMutual else { continue }
        neighbours[name, default: []].insert(connection.peer)
      }
    }
  }

  /// Runs a full breadth-first search from `start`, recording the reached set at each peer instead
  /// of stopping there.
  func widen(from start: PeerName) -> (firstHops: [PeerName: PeerName], ReachedByPeer) {
    var firstHops: [PeerName: PeerName] = [:]
    var reached: Set<PeerName> = [start]
    var reachedByPeer: ReachedByPeer = [:]
    var level = [start]
    while !level.isEmpty {
      var next: [PeerName] = []
      for current in level.sorted(by: { $0.bits < $1.bits }) {
        reachedByPeer[current] = reached
        for neighbour in neighbours[current] ?? [] where !reached.contains(neighbour) {
          reached.insert(neighbour)
          firstHops[neighbour] = current == start ? neighbour : firstHops[current]
          next.append(neighbour)
        }
      }
      level = next
    }
    return (firstHops, reachedByPeer)
  }

  func broadcast(at own: PeerName, _ reachedByPeer: ReachedByPeer) -> Set<PeerName> {
    guard let reached = reachedByPeer[own] else { return [] }
    return (neighbours[own] ?? []).subtracting(reached)
  }
}
