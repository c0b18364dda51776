// SPDX-License-Identifier: Apache-2.0

import Inet

// Topology gossip between digest-capable neighbours. Each peer pushes deltas of its own
// connections. For other peers it only advertises versions, and neighbours fetch what they lack.
extension GossipMachine {
  // MARK: Receiving

  mutating func handle(
    _ changes: [PeerDescriptionDelta], from neighbour: PeerName, _ context: inout MeshContext
  ) {
    var described: [PeerDescription] = []
    var offers: [PendingPeerFetches.Offer] = []
    for change in changes {
      let name: PeerName = change.peer.name
      wantedPeers.answered(change.peer, by: neighbour, now: context.now)
      guard change.peer.version > 0, topology.isNew(change.peer) else { continue }
      if let whole = change.applied(to: topology.peers[name]) {
        described.append(whole)
      } else {
        offers.append(.init(version: PeerDescriptionVersion(of: change.peer), neighbour: neighbour))
      }
    }
    if !described.isEmpty {
      let merge: Topology.MergeResult = merge(TopologyUpdate(peers: described), &context)
      topologyChannel.passOn(merge.changed, from: neighbour, now: context.now)
      // A neighbour that mentions an unknown peer probably has its description.
      offers += merge.found.sorted().map {
        PendingPeerFetches.Offer(
          version: PeerDescriptionVersion(name: $0, uid: 0, version: 1), neighbour: neighbour)
      }
    }
    sendQuery(for: offers, &context)
  }

  mutating func handle(
    _ versions: [PeerDescriptionVersion], from neighbour: PeerName, _ context: inout MeshContext
  ) {
    if let earlier = versions.first(where: {
      $0.name == context.options.name && $0.uid != context.options.uid
    }) {
      _ = merge(TopologyUpdate(peers: [earlier.outline]), &context)
    }
    sendQuery(
      for: versions.map { PendingPeerFetches.Offer(version: $0, neighbour: neighbour) }, &context)
  }

  /// Requests advertised peer descriptions that are newer than ours and not already requested.
  /// Unless `haveWaited`, a direct neighbour first gets time to push its own.
  mutating func sendQuery(
    for offers: [PendingPeerFetches.Offer], haveWaited: Bool = false, _ context: inout MeshContext
  ) {
    var names: [PeerName: [PeerName]] = [:]
    for offer in offers
    where topology.isNew(offer.version.outline) && neighbours[offer.neighbour] != nil {
      let name: PeerName = offer.version.name
      // A distant session may be dead unnoticed, and in a small mesh a needless fetch costs little.
      let canWait: Bool =
        !haveWaited && name != offer.neighbour && compares(.topology, with: name)
        && (context.isPaced || neighbours[name]?.isDistant != true)
      guard wantedPeers.record(offer, canWait: canWait, now: context.now) else { continue }
      names[offer.neighbour, default: []].append(name)
    }
    for (neighbour, wanted) in names.sorted(by: { $0.key < $1.key }) {
      send(.wanted(wanted.sorted()), to: [neighbour], &context)
    }
  }

  // MARK: Sending

  /// Answers requests for peer descriptions. Unknown peers are sent with version 0.
  mutating func describeWanted(_ context: inout MeshContext) {
    for (neighbour, names) in topologyChannel.takeWanted() {
      let peers: [PeerDescription] = names.map {
        topology.peers[$0] ?? PeerDescription(placeholderFor: $0)
      }
      for part in TopologyUpdate(peers: peers).parts(lengthMax: TopologyUpdate.defaultLengthMax) {
        send(.changes(part.peers.map { PeerDescriptionDelta(peer: $0) }), to: [neighbour], &context)
      }
    }
  }

  /// Sends the delta of our own description to all digest-capable neighbours.
  mutating func sendOwnChange(_ context: inout MeshContext) {
    guard let change = topology.takeOwnChange() else { return }
    let recipients: [PeerName] = neighbours.keys.filter { compares(.topology, with: $0) }.sorted()
    send(.changes([change]), to: recipients, &context)
  }

  /// Advertises these peers' versions to a neighbour, except peers that update it directly.
  mutating func offerVersions(
    of names: Set<PeerName>, to neighbour: PeerName, _ context: inout MeshContext
  ) {
    let uid: UInt64? = neighbours[neighbour]?.uid
    let versions: [PeerDescriptionVersion] = names.compactMap { name in
      guard name != context.options.name, let peer = topology.peers[name], peer.version > 0,
        name != neighbour || peer.uid != uid,
        !compares(.topology, with: name) || peer.connection(with: neighbour) == nil
      else { return nil }
      return PeerDescriptionVersion(of: peer)
    }
    guard !versions.isEmpty else { return }
    send(.versions(versions.sorted { $0.name < $1.name }), to: [neighbour], &context)
  }
}
