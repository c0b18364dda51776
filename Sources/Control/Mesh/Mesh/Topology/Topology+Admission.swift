// SPDX-License-Identifier: Apache-2.0

import Inet

// Admission control for updates that exceed the topology limits.
//
// Such an update may be mostly bogus, so known peers and neighbours are still tracked and only new
// names are rejected. Connections to rejected peers stay as dangling edges, because descriptions
// must be relayed unchanged.
extension Topology {
  /// Removes the descriptions that exceed the limits. Returns the placeholders to create and the
  /// number of rejected peers.
  func admit(
    _ news: inout [PeerName: PeerDescription]
  ) -> (placeholders: Set<PeerName>, leftOutCount: Int) {
    var leftOutCount = leaveOutConnections(&news)
    let mentioned = namesMentionedFirst(by: news)
    let unknown = mentioned.union(news.keys.lazy.filter { !peers.keys.contains($0) })
    let room = max(0, limits.peerCount - peers.count)
    guard unknown.count > room else { return (mentioned, leftOutCount) }
    let admitted = nearest(room, of: unknown, news)
    leftOutCount += unknown.count - admitted.count
    news = news.filter { peers.keys.contains($0.key) || admitted.contains($0.key) }
    return (mentioned.intersection(admitted), leftOutCount)
  }

  // MARK: Names

  /// Returns the unknown peers that new descriptions refer to. Outdated descriptions are ignored,
  /// as their placeholders would be unreachable.
  private func namesMentionedFirst(by news: [PeerName: PeerDescription]) -> Set<PeerName> {
    var names: Set<PeerName> = []
    for peer in news.values where !limited.contains(peer.name) {
      for name in peer.connections.lazy.map(\.peer) where !peers.keys.contains(name) {
        if !news.keys.contains(name) { names.insert(name) }
      }
    }
    return names
  }

  /// Selects up to `room` unknown peers by hop count. Ties are taken round-robin by advertising
  /// peer, so that one peer cannot fill the table.
  private func nearest(
    _ room: Int, of unknown: Set<PeerName>, _ news: [PeerName: PeerDescription]
  ) -> Set<PeerName> {
    guard room > 0 else { return [] }
    var admitted: Set<PeerName> = []
    var reached: Set<PeerName> = [ownName]
    var level = [ownName]
    while !level.isEmpty, admitted.count < room {
      let lists = level.map { name in
        (news[name] ?? peers[name])?.connections.map(\.peer).filter { !reached.contains($0) } ?? []
      }
      level = lists.interleaved().filter { reached.insert($0).inserted }
      admitted.formUnion(level.lazy.filter(unknown.contains).prefix(room - admitted.count))
    }
    // Fill up with unreachable peers, to avoid repeating this search until they are collected.
    admitted.formUnion(
      unknown.subtracting(admitted).sorted().prefix(room - admitted.count))
    return admitted
  }

  // MARK: Connections

  /// Removes descriptions that exceed the connection limits and returns their count.
  private func leaveOutConnections(_ news: inout [PeerName: PeerDescription]) -> Int {
    func growth(_ peer: PeerDescription) -> Int {
      peer.connections.count - (peers[peer.name]?.connections.count ?? 0)
    }
    let more = news.values.reduce(0) { $0 + growth($1) }
    guard more > 0, connectionCount + more > limits.connectionCount else { return 0 }
    let neighbours = Set(own.connections.lazy.map(\.peer))
    var count = connectionCount
    var leftOut: [PeerName] = []
    // Process shrinking descriptions first, as they free capacity.
    for peer in news.values.sorted(by: { (growth($0), $0.name) < (growth($1), $1.name) }) {
      let share = neighbours.contains(peer.name) ? limits.neighbourShare : limits.peerShare
      let isTaken =
        growth(peer) <= 0 || peer.connections.count <= share
        || count + growth(peer) <= limits.connectionCount
      if isTaken { count += growth(peer) } else { leftOut.append(peer.name) }
    }
    for name in leftOut { news[name] = nil }
    return leftOut.count
  }
}

extension Array {
  /// Merges the lists round-robin, so that a long list cannot starve the others.
  func interleaved<Item>() -> [Item] where Element == [Item] {
    var items: [Item] = []
    items.reserveCapacity(reduce(0) { $0 + $1.count })
    var lists = self
    var place = 0
    while !lists.isEmpty {
      lists.removeAll { $0.count <= place }
      for list in lists { items.append(list[place]) }
      place += 1
    }
    return items
  }
}
