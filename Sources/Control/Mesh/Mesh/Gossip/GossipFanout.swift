// SPDX-License-Identifier: Apache-2.0

import Inet

/// Selects the neighbours that receive a gossip message.
enum GossipFanout {
  /// Neighbours sorted by name, each weighted by the number of peers routed through it.
  typealias Weights = [(neighbour: PeerName, weight: Int)]

  /// Computes weights from the unicast routes. A neighbour without routes has weight 1.
  static func weights(of neighbours: [PeerName], _ unicast: [PeerName: PeerName]) -> Weights {
    var behind: [PeerName: Int] = [:]
    for (peer, hop) in unicast where peer != hop { behind[hop, default: 0] += 1 }
    return neighbours.map { ($0, 1 + behind[$0, default: 0]) }
  }

  /// The fan-out for a mesh of this size, including this host: 2·log₂(peers), rounded down.
  static func count(peers: Int) -> Int {
    let square = peers.multipliedReportingOverflow(by: peers)
    guard peers > 0, !square.overflow else { return 0 }
    return Int.bitWidth - 1 - square.partialValue.leadingZeroBitCount
  }

  /// Samples neighbours by weight, without replacement.
  static func choose(
    _ count: Int, of weights: Weights, random: inout some RandomNumberGenerator
  ) -> [PeerName] {
    guard count < weights.count else { return weights.map(\.neighbour) }
    var left = weights
    var chosen: [PeerName] = []
    while chosen.count < count {
      var rest = Int.random(in: 0..<left.reduce(0) { $0 + $1.weight }, using: &random)
      let index = left.firstIndex { entry in
        rest -= entry.weight
        return rest < 0
      }
      guard let index else { return chosen }
      chosen.append(left.remove(at: index).neighbour)
    }
    return chosen
  }
}
