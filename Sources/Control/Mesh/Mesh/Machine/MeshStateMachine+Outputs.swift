// SPDX-License-Identifier: Apache-2.0

import Inet

// Passes the outputs of each part to the others.
extension MeshStateMachine {
  /// Sends the queued messages, and applies all outputs along with those that they cause.
  mutating func dispatch() {
    if !context.unicasts.isEmpty {
      for (payloads, channel, peer) in context.unicasts.takeAll() {
        gossip.emit(channel, payloads, to: .peer(peer), &context)
      }
    }
    // A message for a tunnel becomes messages for its relay.
    while !context.messages.isEmpty {
      for (tag, payload, session) in context.messages.takeAll()
      where !tunnels.send(tag, payload, on: session, &context) {
        sessions.send(tag, payload, on: session, &context)
      }
    }
    if !sessions.outputs.isEmpty { dispatch(sessions.outputs.takeAll()) { $0.apply($1) } }
    if !tunnels.outputs.isEmpty { dispatch(tunnels.outputs.takeAll()) { $0.apply($1) } }
    if !gossip.outputs.isEmpty { dispatch(gossip.outputs.takeAll()) { $0.apply($1) } }
    if !nameConflicts.outputs.isEmpty { dispatch(nameConflicts.outputs.takeAll()) { $0.apply($1) } }
    if !paths.outputs.isEmpty { dispatch(paths.outputs.takeAll()) { $0.apply($1) } }
  }

  /// Completes the consequences of each output before the next, so that their order is kept.
  private mutating func dispatch<Output>(_ outputs: [Output], _ apply: (inout Self, Output) -> Void)
  {
    for output in outputs {
      apply(&self, output)
      dispatch()
    }
  }

  // MARK: Sessions

  private mutating func apply(_ output: SessionMachine.Output) {
    switch output {
    case .added(let session, let connection): addNeighbour(session, connection)
    case .established(let name):
      dialling.established(with: name)
      nameConflicts.established()
      gossip.establish(name, context)
    case .authenticated(let name):
      gossip.recordProvedKey(of: name)
      isForwardingStale = true
    case .ended(let session, let connection, let ending):
      nameConflicts.ended(session, connection, isClosed: ending.isClosed, now: context.now)
      if let peering: MeshConnection.PeerState = connection.peering {
        let name: PeerName = peering.features.name
        let mayReturn: Bool = tunnels.mayReach(name, in: gossip.topology)
        gossip.remove(
          name, wasEstablished: peering.isEstablished, isReplaced: ending.isReplaced || mayReturn,
          &context)
        if connection.isLimited { tunnels.setSession(nil, with: name, &context) }
        connectByTunnel(to: name)
        isForwardingStale = true
      }
      dialling.ended(connection, ending, &context)
    case .peerMoved: gossip.convergeQuickly(context)
    case .linkChanged(let session, let name):
      staleLinks.insert(session)
      paths.updateTable(name, now: context.now)
    case .demandChanged(let name): paths.updateTable(name, now: context.now)
    case .traversalChanged: paths.invalidate()
    case .pathMessage(let message, let name): paths.receive(message, from: name, view, &context)
    }
  }

  private mutating func addNeighbour(_ session: SessionIdentifier, _ connection: MeshConnection) {
    guard let peering: MeshConnection.PeerState = connection.peering else { return }
    let features: HandshakeFeatures = peering.features
    let sharesState: Bool = !connection.isLimited && !context.options.isLimited
    let neighbour = GossipMachine.Neighbour(
      session: session, uid: features.uid,
      readsIPv6: features.extensions.contains(HandshakeFeatureFlag.ipv6),
      comparedChannels: sharesState
        ? context.options.offeredDigests.filter { features.digests.contains($0.name) }
        : [.topology],
      isDistant: peering.isDistant, rests: peering.overlay.rests,
      hasProvedKey: connection.credential != nil, isLimited: connection.isLimited)
    var peer = PeerDescription(features)
    if connection.isLimited {
      peer = LimitedHostGate.sanitised(peer, nickname: features.nickname, in: gossip.topology)
      tunnels.setSession(session, with: features.name, &context)
    }
    // The session replaces a tunnel.
    if gossip.neighbours[features.name] != nil {
      gossip.remove(features.name, wasEstablished: false, isReplaced: true, &context)
    }
    let isBack: Bool = nameConflicts.added(
      features, at: connection.remote.address, now: context.now)
    dialling.replan { if let target = connection.dialed { $0.connected(target, session) } }
    updateRelayMarker()
    gossip.add(
      neighbour, as: peer, address: connection.remote, isOutbound: connection.isOutbound,
      isBack: isBack, &context)
    staleLinks.insert(session)
    isForwardingStale = true
  }

  mutating func updateRelayMarker() {
    guard !context.options.relays else { return }
    let declines: Bool = paths.peerIgnoringRelayMarker(view) == nil
    gossip.setDeclinesToRelay(declines, context)
  }

  // MARK: Gossip

  private mutating func apply(_ output: GossipMachine.Output) {
    switch output {
    case .delivered(let message): deliver(message)
    case .routesCalculated:
      paths.scheduleEchoes(context)
      dialling.routesChanged()
      tunnels.scheduleMaintenance(at: context.now)
      isForwardingStale = true
    case .peersForgotten(let names):
      nameConflicts.forget(names)
      paths.invalidate()
    case .silentLinksWanted(let neighbour):
      let names: [PeerName] = sessions.sessionOfPeer.keys.filter {
        sessions.connection(with: $0)?.isSilent(at: context.now) == true
      }
      gossip.sendSilentLinks(names, to: neighbour, &context)
    }
  }

  private mutating func deliver(_ message: GossipMessage) {
    switch message.channel {
    case .nameConflicts: nameConflicts.handleNameConflict(message, view, &context)
    case .paths: paths.handleDirect(message, view, &context)
    case PeerEchoes.channel: paths.handleEcho(message, view, &context)
    case .relayed:
      let count: Int = relayed.peers.count
      relayed.receive(message, view, &context)
      // Only peers in `forwarding` are maintained, and `forwarding` may lag behind the topology.
      if relayed.peers.count > count { isForwardingStale = true }
    default: context.counts.unknownMessages += 1
    }
  }

  // MARK: Name conflicts

  private mutating func apply(_ output: NameConflictMachine.Output) {
    switch output {
    case .end(let session, let ending): sessions.end(session, ending, &context)
    case .admit(let session, let conflict):
      admit(conflict.features, on: session)
      dispatch(conflict.messages) { $0.deliver($1.tag, $1.payload, on: session) }
    }
  }

  // MARK: Paths

  private mutating func apply(_ output: PathMachine.Output) {
    switch output {
    case .steer(let session, let steering): sessions.steer(session, steering, &context)
    case .abandon(let session, let problem):
      gossip.convergeQuickly(context)
      sessions.end(
        session, SessionCloseReason(refusal: .overlay, problem: problem, isSilence: true), &context)
    case .busy(let isBusy): sessions.setHostBusy(isBusy, &context)
    case .announce(let candidates): sessions.announce(candidates, &context)
    case .directLink(let name, let link): setDirectLink(link, to: name)
    case .nextHopChanged: isForwardingStale = true
    case .relaysChanged: relayed.scheduleMaintenance(now: context.now)
    }
  }
}
