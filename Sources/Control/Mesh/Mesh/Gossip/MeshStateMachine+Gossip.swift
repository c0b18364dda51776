// SPDX-License-Identifier: Apache-2.0

import Gob
import Inet

// Gossip delivery for all channels (`GossipChannel`, docs/internals/gossip.md).
extension MeshStateMachine {
  // MARK: Receiving

  mutating func receiveGossip(
    _ tag: MessageTag, _ payload: [UInt8], from neighbour: PeerName
  ) throws(GossipError) {
    counts.gossipReceived += 1
    if tag != .gossipUnicast { quietRoundCount = 0 }
    let way: GossipMessage.DeliveryMode =
      switch tag {
      case .gossipUnicast: .unicast
      case .gossipBroadcast: .broadcast
      default: .gossip
      }
    let envelope: GossipEnvelope
    do throws(GobError) {
      envelope = try GossipEnvelope(gob: payload, isUnicast: way == .unicast)
    } catch {
      throw GossipError(channel: nil, problem: error.description)
    }
    // A neighbour that has not heard of the removal still relays the removed host.
    guard !isRemoved(envelope.source) else { return }
    if let destination = envelope.destination, destination != options.name {
      return relay(payload, to: destination, from: neighbour)
    }
    let message = GossipMessage(
      envelope.payload, on: GossipChannel(envelope.channel), by: way,
      source: way == .gossip ? neighbour : envelope.source, neighbour: neighbour)
    switch message.channel {
    case PeerEchoes.channel where options.hasFrameStreams: handleEcho(message)
    case .topology: try handleTopology(message)
    case .relayed: handleRelayed(message)
    case .paths: handleDirect(message)
    case .nameConflicts: handleNameConflict(message)
    case _ where options.channels.contains(message.channel):
      ownerEffects.append(.gossipDelivered(message))
    default: passOn(message)
    }
  }

  /// Relays a message on a channel without a local owner, suppressing duplicates to prevent loops.
  private mutating func passOn(_ message: GossipMessage) {
    if message.way == .gossip,
      !seen.insert(message.payload, channel: message.channel.name, now: now)
    {
      return
    }
    emit(message.channel, [message.payload], to: message.onward)
  }

  /// Closes the connection that delivered a message which the channel's owner rejected.
  mutating func refuse(_ message: GossipMessage, problem: String) {
    guard let session = sessionOfPeer[message.neighbour] else { return }
    let error = GossipError(channel: message.channel, problem: problem)
    end(session, SessionCloseReason(refusal: .closed, problem: error.description))
  }

  // MARK: Sending

  /// Sends payloads on a gossip channel.
  mutating func emit(_ channel: GossipChannel, _ payloads: [[UInt8]], to audience: GossipRecipients)
  {
    switch audience.range {
    case .nobody: break
    case .neighbours(let except):
      if let except { exchanges[channel]?.recordUpdate(from: except) }
      var chosen = randomNeighbours(except: except)
      // When relaying, send only a digest where possible: most neighbours already have the data.
      for neighbour in chosen where except != nil && compares(channel, with: neighbour) {
        exchanges[channel]?.offer(to: neighbour, wantsAnswer: false)
        chosen.removeAll { $0 == neighbour }
      }
      send(.gossip, payloads, channel, source: options.name, to: chosen)
    case .tree(let root, let except):
      // Do not relay our own broadcast.
      guard root != options.name else { return }
      let next = branches(from: root).filter { $0 != except }
      send(.gossipBroadcast, payloads, channel, source: root ?? options.name, to: next)
    case .these(let names): send(.gossip, payloads, channel, source: options.name, to: names)
    case .peer(let name):
      for payload in payloads {
        let envelope = GossipEnvelope(
          channel: channel.name, source: options.name, destination: name, payload: payload)
        relay(envelope.gob, to: name, from: options.name)
      }
    }
  }

  /// Returns our children in the broadcast tree of `root`; nil means our own tree.
  private mutating func branches(from root: PeerName?) -> [PeerName] {
    guard let root else { return topology.own.withoutRelayMarker.connections.map(\.peer) }
    // Fast path for a full mesh, where nothing needs relaying.
    if let source = topology.peers[root],
      sessionOfPeer.keys.allSatisfy({ $0 == root || source.connection(with: $0) != nil })
    {
      return []
    }
    renewGossipRoutes()
    return routes.all.broadcast(from: root)
  }

  /// Picks random neighbours for gossip, weighted by the number of peers routed through each.
  mutating func randomNeighbours(except: PeerName?) -> [PeerName] {
    let neighbours = topology.own.withoutRelayMarker.connections.map(\.peer).filter { $0 != except }
    return GossipFanout.choose(
      GossipFanout.count(peers: topology.peers.count),
      of: GossipFanout.weights(of: neighbours, routes.all.unicast), random: &random)
  }

  /// Forwards a unicast unchanged to its next hop, but never back to the previous hop.
  private mutating func relay(_ payload: [UInt8], to destination: PeerName, from: PeerName) {
    if sessionOfPeer[destination] == nil { renewGossipRoutes() }
    let hop = sessionOfPeer[destination] == nil ? routes.all.unicast[destination] : destination
    guard let hop, hop != from, let session = sessionOfPeer[hop]
    else {
      return record(
        .messages, .debug, "no route for a gossip message",
        ["peer": from.description, "destination": destination.description])
    }
    counts.gossipSent += 1
    send(.gossipUnicast, payload, on: session)
  }

  /// Sends payloads to neighbours, encoding each only once.
  ///
  /// Congested neighbours are skipped and get the channel's full state later, unless the channel
  /// has no local owner.
  mutating func send(
    _ tag: MessageTag, _ payloads: [[UInt8]], _ channel: GossipChannel, source: PeerName,
    to neighbours: [PeerName]
  ) {
    let congested = options.channels.contains(channel) ? neighbours.filter { isCongested($0) } : []
    for session in congested.compactMap({ sessionOfPeer[$0] }) {
      connections[session]?.peering?.channelsToResync.insert(channel)
    }
    let ready = neighbours.filter { !congested.contains($0) }
    let sessions = recipients(of: payloads, on: channel, among: ready).compactMap {
      sessionOfPeer[$0]
    }
    guard !sessions.isEmpty else { return }
    for payload in payloads {
      let envelope = GossipEnvelope(
        channel: channel.name, source: source, destination: nil, payload: payload
      ).gob
      for session in sessions {
        counts.gossipSent += 1
        send(tag, envelope, on: session)
      }
    }
  }

  /// Returns the neighbours to send to now. If `LargeGossipLimiter` is exhausted, digest-capable
  /// neighbours are skipped, and a few of them pull and relay the data later.
  private mutating func recipients(
    of payloads: [[UInt8]], on channel: GossipChannel, among neighbours: [PeerName]
  ) -> [PeerName] {
    let length: Int = payloads.reduce(0) { $0 + $1.count }
    guard length >= LargeGossipLimiter.lengthMin, exchanges[channel] != nil else {
      return neighbours
    }
    let pullers: [PeerName] = neighbours.filter { compares(channel, with: $0) }
    if longGossip.admits(length * pullers.count, now: now) { return neighbours }
    let count: Int = GossipFanout.count(peers: topology.peers.count)
    for neighbour in pullers.shuffled(using: &random).prefix(count) {
      longGossip.deferSend(
        LargeGossipLimiter.DeferredSend(channel: channel, neighbour: neighbour), now: now)
    }
    return neighbours.filter { !compares(channel, with: $0) }
  }

  // MARK: Full state

  /// Runs a periodic gossip round, sending full state or digests to some neighbours.
  mutating func gossipEverything() {
    for channel in [.topology] + options.channels.sorted() {
      let recipients = randomNeighbours(except: nil).filter { !compares(channel, with: $0) }
      if !recipients.isEmpty { emitState(of: channel, to: recipients) }
    }
    compareEverything()
  }

  /// Synchronises all channels with a new neighbour. Without digest support, full state is sent
  /// only if `mayLack`.
  mutating func sendEverything(to neighbour: PeerName, mayLack: Bool) {
    for channel in [.topology] + options.channels.sorted()
    where mayLack || compares(channel, with: neighbour) {
      catchUp(neighbour, on: channel)
    }
  }

  private mutating func catchUp(_ neighbour: PeerName, on channel: GossipChannel) {
    if compares(channel, with: neighbour) {
      offerState(of: channel, to: neighbour)
    } else {
      emitState(of: channel, to: [neighbour])
    }
  }

  private mutating func emitState(of channel: GossipChannel, to neighbours: [PeerName]) {
    guard channel != .topology else { return sendTopology(about: nil, to: neighbours) }
    ownerEffects.append(.stateWanted(channel, by: GossipRecipients(.these(neighbours))))
  }

  // MARK: Backpressure

  func isCongested(_ neighbour: PeerName) -> Bool {
    sessionOfPeer[neighbour].flatMap { connections[$0]?.peering?.isCongested } ?? false
  }

  /// Tracks a session's backpressure, and resynchronises skipped channels when it clears.
  mutating func congestionChanged(_ session: SessionIdentifier, _ isCongested: Bool) {
    guard let peering = connections[session]?.peering else { return }
    connections[session]?.peering?.isCongested = isCongested
    guard !isCongested else { return }
    let neighbour = peering.features.name
    topologyChannel.resume(neighbour, now: now)
    connections[session]?.peering?.channelsToResync = []
    for channel in peering.channelsToResync.sorted() { catchUp(neighbour, on: channel) }
  }
}
