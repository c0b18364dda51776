// SPDX-License-Identifier: Apache-2.0

public import Inet

extension Topology {
  /// Merges an update within `limits`. `random` picks a new short ID after a collision.
  public mutating func merge(
    _ update: TopologyUpdate, random: inout some RandomNumberGenerator
  ) -> MergeResult {
    var taken = news(of: update)
    var merge = MergeResult()
    let (placeholders, leftOutCount) = admit(&taken)
    merge.leftOutCount = leftOutCount
    merge.changed = Set(taken.keys)
    merge.found = placeholders.union(taken.keys.filter { !peers.keys.contains($0) })
    merge.all = Set(update.peers.lazy.map(\.name).filter { $0 != .unknown })
    for peer in taken.values { replace(peer) }
    for name in placeholders { replace(PeerDescription(placeholderFor: name)) }
    owners.refresh(peers)
    let isOutlived = supersedePreviousRuns(in: update)
    merge.isRenumbered = resolveShortIDCollision(random: &random)
    merge.isOwnChanged = isOutlived || merge.isRenumbered
    return merge
  }

  /// Whether `peer` supersedes the stored description. Always false for this host.
  public func isNew(_ peer: PeerDescription) -> Bool {
    guard peer.name != ownName, let known = peers[peer.name] else { return peer.name != ownName }
    if peer.uid != known.uid, peer.uid != 0, restoredPeers.contains(peer.name) { return true }
    return peer.isNewer(than: known)
  }

  /// Returns the newest description of each peer that supersedes ours, trimmed to the limits.
  private func news(of update: TopologyUpdate) -> [PeerName: PeerDescription] {
    var news: [PeerName: PeerDescription] = [:]
    for peer in update.peers where peer.name != ownName && peer.name != .unknown {
      guard news[peer.name].map(peer.isNewer) ?? isNew(peer) else { continue }
      news[peer.name] = peer
    }
    return news.mapValues(trimmed)
  }

  /// Advances our version past that of a previous run of this peer, so that our description
  /// supersedes it. Returns whether it changed.
  private mutating func supersedePreviousRuns(in update: TopologyUpdate) -> Bool {
    let own = own
    let earlier = update.peers.lazy.filter { [ownName] in $0.name == ownName && $0.uid != own.uid }
    guard let version = earlier.map(\.version).max(), version >= own.version else { return false }
    advanceVersion(beyond: version)
    return self.own.version != own.version
  }

  func isTaken(_ shortID: ShortID, besides name: PeerName) -> Bool {
    peers.values.contains { $0.shortID == shortID && $0.name != name }
  }

  /// Picks a new short ID if a peer with a lower name claims ours, and returns whether it did. A
  /// limited host yields to any peer. If no ID is free, garbage collection retries.
  mutating func resolveShortIDCollision(random: inout some RandomNumberGenerator) -> Bool {
    var own = own
    guard let shortID = own.shortID,
      owner(of: shortID) != ownName
        || limited.contains(ownName) && isTaken(shortID, besides: ownName),
      let unused = owners.unused(random: &random)
    else { return false }
    own.shortID = unused
    replace(own)
    advanceVersion(beyond: own.version)
    return true
  }
}

// MARK: - Garbage collection

extension Topology {
  /// Removes peers that are unreachable over connections in any state. Returns their sorted names
  /// and whether our short ID changed.
  public mutating func collectGarbage(
    random: inout some RandomNumberGenerator
  ) -> (forgotten: [PeerName], isOwnChanged: Bool) {
    let forgotten = unreachable.sorted()
    for name in forgotten {
      guard let peer = peers.removeValue(forKey: name) else { continue }
      restoredPeers.remove(name)
      connectionCount -= peer.connections.count
      owners.release(peer.shortID, by: name)
    }
    owners.refresh(peers)
    return (forgotten, resolveShortIDCollision(random: &random))
  }

  /// The unreachable peers, found by a breadth-first search that stops once all are reached.
  private var unreachable: Set<PeerName> {
    var missing: Set<PeerName> = Set(peers.keys).subtracting([ownName])
    var reached: ArraySlice<PeerName> = [ownName]
    while !missing.isEmpty, let name = reached.popFirst() {
      guard name == ownName || !limited.contains(name) else { continue }
      for connection in peers[name]?.connections ?? [] where missing.remove(connection.peer) != nil
      {
        reached.append(connection.peer)
      }
    }
    return missing
  }
}

// MARK: - Sanitising received descriptions

extension Topology {
  /// Returns a compact copy of an untrusted description, with connections sorted and deduplicated
  /// and all limits applied.
  func trimmed(_ peer: PeerDescription) -> PeerDescription {
    var result = peer
    result.nickname = peer.nickname.prefix(utf8Length: limits.nicknameLength)
    let connections = connectionsByName(peer.connections).prefix(limits.connectionCountOfPeer)
    result.connections = connections.map { connection in
      guard connection.address.utf8.count > limits.addressLength else { return connection }
      var connection = connection
      connection.address = ""
      return connection
    }
    return result
  }

  private func connectionsByName(
    _ connections: [PeerDescription.Connection]
  ) -> [PeerDescription.Connection] {
    let isInOrder = zip(connections, connections.dropFirst()).allSatisfy { $0.peer < $1.peer }
    if isInOrder, connections.first?.peer != .unknown { return connections }
    var byName: [PeerName: PeerDescription.Connection] = [:]
    for connection in connections where connection.peer != .unknown {
      byName[connection.peer] = connection
    }
    return byName.values.sorted { $0.peer < $1.peer }
  }
}

extension PeerDescription {
  /// Creates a placeholder for a peer known only by name.
  init(placeholderFor name: PeerName) {
    self.init(name: name, nickname: "", uid: 0, version: 0, shortID: nil, connections: [])
  }

  /// Whether this description supersedes `known`, which describes the same peer.
  fileprivate func isNewer(than known: PeerDescription) -> Bool {
    if version != known.version { return version > known.version }
    if uid != known.uid { return uid > known.uid }
    if (shortID == nil) != (known.shortID == nil) { return shortID != nil }
    // A copy relayed by a peer without IPv6 support has lost its IPv6 addresses.
    return connections.contains { $0.address.hasPrefix("[") }
      && !known.connections.contains { $0.address.hasPrefix("[") }
      && known.connections.contains(where: \.address.isEmpty)
  }
}

extension String {
  /// Truncates to at most `limit` UTF-8 bytes, at a scalar boundary.
  fileprivate func prefix(utf8Length limit: Int) -> String {
    guard utf8.count > limit else { return self }
    var end = utf8.index(startIndex, offsetBy: limit)
    while end > startIndex, String.Index(end, within: unicodeScalars) == nil {
      end = utf8.index(before: end)
    }
    return String(self[..<end])
  }
}
