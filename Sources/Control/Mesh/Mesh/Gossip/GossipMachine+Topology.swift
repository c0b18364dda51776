// SPDX-License-Identifier: Apache-2.0

import Inet

// Keeps this host's own description and the routes up to date.
extension GossipMachine {
  // MARK: Neighbours

  /// Adds a connection to the topology, and synchronises all channels with the new neighbour.
  /// `isBack` means that the neighbour has just restarted.
  mutating func add(
    _ neighbour: Neighbour, as peer: PeerDescription, address: some CustomStringConvertible,
    isOutbound: Bool, isBack: Bool, _ context: inout MeshContext
  ) {
    let name: PeerName = peer.name
    neighbours[name] = neighbour
    if neighbour.isLimited != topology.limited.contains(name) { renewLimitedHosts(&context) }
    // No full member accepts a limited host's word that it has had a higher version.
    if context.options.isLimited, topology.peers[name]?.uid ?? peer.uid != peer.uid {
      topology.restoredPeers.insert(name)
    }
    // Without digests, current routes are needed to tell whether the peer needs our full state.
    if routes.dueAt != nil, !compares(.topology, with: name) { calculateRoutes(context) }
    let known: PeerDescription? = topology.peers[name]
    let isNew: Bool = known?.uid != peer.uid || routes.established.unicast[name] == nil
    let earlier: PeerDescription? = [known, forgottenPeers.description(of: name, now: context.now)]
      .compactMap(\.self).first { $0.uid != peer.uid && $0.uid != 0 }
    if earlier != nil || isBack { convergeQuickly(context) }
    topology.addConnection(to: peer, address: address.description, isOutbound: isOutbound)
    if known == nil { report([name], as: MeshEffect.peersFound, &context) }
    topologyChanged(about: [name], context)
    if let earlier, earlier.uid != known?.uid, !context.options.isLimited {
      remind(of: earlier, &context)
    }
    sendEverything(to: name, mayLack: isNew, &context)
  }

  mutating func establish(_ name: PeerName, _ context: MeshContext) {
    topology.setEstablished(true, with: name)
    // There is no route until both ends announce the link, so converge quickly.
    if routes.established.unicast[name] == nil { joining.begin(now: context.now) }
    topologyChanged(about: [name], context)
  }

  mutating func recordProvedKey(of name: PeerName) { neighbours[name]?.hasProvedKey = true }

  /// `isReplaced` means that another connection to the same peer follows immediately.
  mutating func remove(
    _ name: PeerName, wasEstablished: Bool, isReplaced: Bool, _ context: inout MeshContext
  ) {
    neighbours[name] = nil
    topologyChannel.leave(name)
    endComparing(with: name, &context)
    topology.removeConnection(with: name)
    // Frames for this next hop are lost until the routes change.
    if wasEstablished, !isReplaced { routes.backoff = .zero }
    topologyChanged(about: [name], context)
    if isReplaced {
      topologyChannel.scheduleCollection(now: context.now)
    } else {
      collectGarbage(&context)
    }
  }

  // MARK: Limited hosts

  /// Takes the limited hosts from the judge. A session's own certificate is more recent.
  mutating func renewLimitedHosts(_ context: inout MeshContext) {
    var names: Set<PeerName> = context.options.identity?.judge.limitedHosts ?? []
    for (name, neighbour) in neighbours where neighbour.hasProvedKey {
      if neighbour.isLimited { names.insert(name) } else { names.remove(name) }
    }
    names.remove(topology.ownName)
    if context.options.isLimited { names.insert(topology.ownName) }
    guard names != topology.limited else { return }
    let changed: Set<PeerName> = names.symmetricDifference(topology.limited).filter {
      topology.peers[$0] != nil && $0 != topology.ownName
    }
    report(changed, as: MeshEffect.peersForgotten, &context)
    topology.limited = names
    report(changed, as: MeshEffect.peersFound, &context)
    topologyChannel.scheduleCollection(now: context.now)
    // The cached routes may lead floods through a limited host.
    routes.invalidate(now: context.now)
    calculateRoutes(context)
  }

  /// Tells the channels' owners about peers, except limited hosts, which are in no ring or quorum.
  func report(
    _ names: some Sequence<PeerName>, as effect: ([PeerName]) -> MeshEffect,
    _ context: inout MeshContext
  ) {
    let members: [PeerName] = names.filter { !topology.limited.contains($0) }.sorted()
    if !members.isEmpty { context.ownerEffects.append(effect(members)) }
  }

  // MARK: Announcements and routes

  mutating func setDeclinesToRelay(_ declines: Bool, _ context: MeshContext) {
    guard declines != topology.own.declinesToRelay else { return }
    topology.setDeclinesToRelay(declines)
    topologyChanged(about: [], isUrgent: true, context)
  }

  mutating func convergeQuickly(_ context: MeshContext) { fastConvergence.begin(now: context.now) }

  /// Schedules a route update and an announcement after our own description changed. `isUrgent`
  /// means that VXLAN frames are lost until peers learn of it.
  mutating func topologyChanged(
    about names: [PeerName], isUrgent: Bool = false, _ context: MeshContext
  ) {
    routes.invalidate(now: context.now, fastConvergence: fastInterval(context))
    topologyChannel.schedule(about: names, isUrgent: isUrgent, now: context.now)
    if let pause = fastInterval(context) {
      topologyChannel.expedite(pause: pause, now: context.now)
    }
  }

  /// The interval between announcements and route calculations during fast convergence, otherwise
  /// nil. It grows with the number of neighbours, as each must process every announcement.
  func fastInterval(_ context: MeshContext) -> Duration? {
    [fastConvergence, joining].compactMap { $0.pause(parts: 2, now: context.now) }.min()
      .map { max($0, .milliseconds(neighbours.count)) }
  }

  /// Removes unreachable peers from the topology.
  mutating func collectGarbage(_ context: inout MeshContext) {
    topologyChannel.collected()
    let known = topology.peers
    let (forgotten, isOwnChanged) = topology.collectGarbage(random: &context.random)
    forgottenPeers.keep(forgotten.compactMap { known[$0] }, now: context.now)
    if isOwnChanged { topologyChanged(about: [], isUrgent: true, context) }
    guard !forgotten.isEmpty else { return }
    outputs.append(.peersForgotten(forgotten))
    topologyChannel.merged = GossipDeduplicationCache()
    routes.invalidate(now: context.now, fastConvergence: fastInterval(context))
    report(forgotten, as: MeshEffect.peersForgotten, &context)
  }

  /// Recomputes the gossip routes if they are stale.
  mutating func renewGossipRoutes() { routes.renewForGossip(topology) }

  mutating func calculateRoutes(_ context: MeshContext) {
    routes.calculate(topology, now: context.now)
    quietRoundCount = 0
    outputs.append(.routesCalculated)
  }
}
