// SPDX-License-Identifier: Apache-2.0

/// A reference implementation of Weave Net's routing, independent of the product's code.
///
/// Peers are numbered in name order, and all connections are established.
package struct MeshRoutes {
  package let count: Int
  /// Each peer's neighbours, sorted.
  package let neighbours: [[Int]]

  /// `edges` lists each undirected connection once.
  package init(count: Int, edges: [(Int, Int)]) {
    self.count = count
    neighbours = (0..<count).map { peer in
      let ends = edges.compactMap { $0 == peer ? $1 : $1 == peer ? $0 : nil }
      return Set(ends).sorted()
    }
  }

  /// The neighbour of `peer` that frames for `target` go to.
  package func nextHop(from peer: Int, to target: Int) -> Int? {
    widen(from: peer, until: nil).firstHops[target]
  }

  /// Returns the neighbours to which `peer` sends floods that originate at `source`.
  package func broadcast(at peer: Int, from source: Int) -> [Int] {
    let widening = widen(from: source, until: peer)
    guard widening.isFound else { return [] }
    return neighbours[peer].filter { !widening.reached.contains($0) }
  }

  private struct Widening {
    var reached: Set<Int>
    var firstHops: [Int: Int] = [:]
    var isFound = false
  }

  /// Breadth-first search, visiting each level in name order.
  private func widen(from start: Int, until end: Int?) -> Widening {
    var widening = Widening(reached: [start])
    var level = [start]
    while !level.isEmpty {
      var next: [Int] = []
      for peer in level.sorted() {
        if peer == end {
          widening.isFound = true
          return widening
        }
        for neighbour in neighbours[peer] where widening.reached.insert(neighbour).inserted {
          widening.firstHops[neighbour] = peer == start ? neighbour : widening.firstHops[peer]
          next.append(neighbour)
        }
      }
      level = next
    }
    return widening
  }
}
