// SPDX-License-Identifier: Apache-2.0

import Inet

/// The topology in compressed sparse row form, for breadth-first search.
struct TopologyGraph: Sendable {
  /// All peer names, sorted so that index order equals name order.
  let names: [PeerName]
  /// The concatenated, sorted adjacency lists, as indices into `names`.
  private var neighbours: [Int32] = []
  /// Each peer's offset into `neighbours`, followed by the end offset.
  private var starts: [Int] = []
  /// Whether paths may lead through each peer.
  private var isTransit: [Bool] = []

  /// No path leads through the `leaves`.
  init(_ peers: [PeerName: PeerDescription], edges: Routes.EdgeFilter, leaves: Set<PeerName> = []) {
    names = peers.keys.sorted()
    starts.reserveCapacity(names.count + 1)
    for (index, name) in names.enumerated() {
      starts.append(neighbours.count)
      let relays: Bool = edges == .all || peers[name]?.declinesToRelay != true
      isTransit.append(relays && !leaves.contains(name))
      appendNeighbours(of: index, peers[name]?.connections ?? [], edges)
    }
    starts.append(neighbours.count)
    if edges == .established { keepMutual() }
  }

  func index(of name: PeerName) -> Int? {
    let index = firstIndex(notBelow: name, from: 0)
    return index < names.count && names[index] == name ? index : nil
  }

  private mutating func appendNeighbours(
    of index: Int, _ connections: [PeerDescription.Connection], _ edges: Routes.EdgeFilter
  ) {
    // Both lists are sorted, so each search resumes where the last ended.
    var position = 0
    for connection in connections where edges == .all || connection.isEstablished {
      position = firstIndex(notBelow: connection.peer, from: position)
      guard position < names.count else { return }
      // Skip dangling edges and self-loops.
      guard names[position] == connection.peer, position != index else { continue }
      neighbours.append(Int32(truncatingIfNeeded: position))
    }
  }

  /// Finds the lower bound of `name` by galloping search.
  private func firstIndex(notBelow name: PeerName, from start: Int) -> Int {
    var low = start
    var step = 1
    while low + step <= names.count, names[low + step - 1] < name {
      low += step
      step *= 2
    }
    let high: Int = min(low + step - 1, names.count)
    return low < high ? (low..<high).partitionPoint { names[$0] < name } : low
  }

  /// Removes the edges that only one end reports.
  private mutating func keepMutual() {
    // Peers are visited in ascending order, so each cursor only advances.
    var cursors = Array(starts.dropLast())
    var mutual: [Int32] = []
    var mutualStarts: [Int] = []
    mutual.reserveCapacity(neighbours.count)
    mutualStarts.reserveCapacity(starts.count)
    for index in names.indices {
      mutualStarts.append(mutual.count)
      for position in starts[index]..<starts[index + 1] {
        let other = Int(neighbours[position])
        while cursors[other] < starts[other + 1], neighbours[cursors[other]] < index {
          cursors[other] += 1
        }
        if cursors[other] < starts[other + 1], neighbours[cursors[other]] == index {
          mutual.append(neighbours[position])
        }
      }
    }
    mutualStarts.append(mutual.count)
    neighbours = mutual
    starts = mutualStarts
  }
}

// MARK: - Breadth-first search

extension TopologyGraph {
  /// Returns the first hop from `start` to each peer, or nil if unreachable. `start` maps to
  /// itself.
  func firstHops(from start: Int) -> [Int?] {
    var firstHops = [Int?](repeating: nil, count: names.count)
    firstHops[start] = start
    var level = [start]
    var next: [Int] = []
    while !level.isEmpty {
      for peer in level where isTransit[peer] || peer == start {
        for position in starts[peer]..<starts[peer + 1] {
          let neighbour = Int(neighbours[position])
          guard firstHops[neighbour] == nil else { continue }
          firstHops[neighbour] = peer == start ? neighbour : firstHops[peer]
          next.append(neighbour)
        }
      }
      // Sorting each level makes all peers compute the same routes.
      next.sort()
      swap(&level, &next)
      next.removeAll(keepingCapacity: true)
    }
    return firstHops
  }

  private enum VisitState: UInt8 { case other, wanted, reached }

  /// Returns the children of `stop` in the breadth-first tree rooted at `start`. Adds the number of
  /// traversed edges to `steps`.
  func neighbours(of stop: Int, notReachedFrom start: Int, steps: inout Int) -> [Int] {
    var standings = [VisitState](repeating: .other, count: names.count)
    let candidates = neighbours[starts[stop]..<starts[stop + 1]]
    for neighbour in candidates { standings[Int(neighbour)] = .wanted }
    var wantedCount = candidates.count - (standings[start] == .wanted ? 1 : 0)
    standings[start] = .reached
    var level = [start]
    var next: [Int] = []
    // Once all neighbours are reached, the result is empty either way.
    while !level.isEmpty, wantedCount > 0 {
      for peer in level where isTransit[peer] || peer == start {
        if peer == stop {
          return candidates.map { Int($0) }.filter { standings[$0] == .wanted }
        }
        steps += starts[peer + 1] - starts[peer]
        for position in starts[peer]..<starts[peer + 1] {
          let neighbour = Int(neighbours[position])
          guard standings[neighbour] != .reached else { continue }
          if standings[neighbour] == .wanted { wantedCount -= 1 }
          standings[neighbour] = .reached
          next.append(neighbour)
        }
        if wantedCount == 0 { return [] }
      }
      next.sort()
      swap(&level, &next)
      next.removeAll(keepingCapacity: true)
    }
    return []
  }
}
