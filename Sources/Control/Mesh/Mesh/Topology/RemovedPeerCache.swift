// SPDX-License-Identifier: Apache-2.0

import Inet

/// Keeps the descriptions of garbage-collected peers for a minute. A link to such a peer may be
/// announced just afterwards, and neighbours would not resend its description.
struct RemovedPeerCache: Sendable {
  private static let memory: Duration = .seconds(60)
  /// The capacity, counting peers plus their connections.
  private static let sizeMax: Int = 16_384

  private var entries: [PeerName: (peer: PeerDescription, until: MeshInstant)] = [:]

  /// Evicts expired entries and adds as many peers as fit.
  mutating func keep(_ peers: [PeerDescription], now: MeshInstant) {
    entries = entries.filter { now < $0.value.until }
    var room: Int = entries.values.reduce(Self.sizeMax) { $0 - 1 - $1.peer.connections.count }
    for peer in peers where peer.version > 0 && peer.connections.count < room {
      room -= 1 + peer.connections.count
      entries[peer.name] = (peer, now.advanced(by: Self.memory))
    }
  }

  func description(of name: PeerName, now: MeshInstant) -> PeerDescription? {
    entries[name].flatMap { now < $0.until ? $0.peer : nil }
  }
}

extension Topology {
  /// Restores cached descriptions for the placeholders that an update created, and for peers
  /// reachable through them.
  mutating func recall(
    _ forgotten: RemovedPeerCache, after result: inout MergeResult, now: MeshInstant,
    random: inout some RandomNumberGenerator
  ) {
    var found: [PeerName: PeerDescription] = [:]
    var names: [PeerName] = Array(result.found)
    while let name = names.popLast() {
      let known: PeerDescription = peers[name] ?? PeerDescription(placeholderFor: name)
      guard found[name] == nil, let peer = forgotten.description(of: name, now: now),
        known.version == 0, known.uid == 0 || known.uid == peer.uid
      else { continue }
      found[name] = peer
      if !limited.contains(name) { names += peer.connections.map(\.peer) }
    }
    guard !found.isEmpty else { return }
    let more: MergeResult = merge(TopologyUpdate(peers: Array(found.values)), random: &random)
    restoredPeers.formUnion(more.changed)
    result.found.formUnion(more.found)
    if more.isRenumbered { (result.isOwnChanged, result.isRenumbered) = (true, true) }
  }
}
