// SPDX-License-Identifier: Apache-2.0

import Gob
import Inet

// Gossip delivery for all channels (`GossipChannel`, docs/internals/gossip.md).
extension GossipMachine {
  // MARK: Receiving

  mutating func receiveGossip(
    _ tag: MessageTag, _ payload: [UInt8], from neighbour: PeerName, _ context: inout MeshContext
  ) throws(GossipError) {
    context.counts.gossipReceived += 1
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
    guard
      !context.options.refuses(
        envelope.source, hasProvedKey: neighbours[envelope.source]?.hasProvedKey == true)
    else { return }
    let channel = GossipChannel(envelope.channel)
    if let destination = envelope.destination, destination != context.options.name {
      return relay(payload, on: channel, to: destination, from: neighbour, &context)
    }
    let message = GossipMessage(
      envelope.payload, on: channel, by: way,
      source: way == .gossip ? neighbour : envelope.source, neighbour: neighbour)
    switch message.channel {
    case .topology: try handleTopology(message, &context)
    case .relayed, .paths, .nameConflicts: outputs.append(.delivered(message))
    case PeerEchoes.channel where context.options.hasFrameStreams:
      outputs.append(.delivered(message))
    case _ where context.options.channels.contains(message.channel):
      context.ownerEffects.append(.gossipDelivered(message))
    default: passOn(message, &context)
    }
  }

  /// Relays a message on a channel without a local owner, suppressing duplicates to prevent loops.
  private mutating func passOn(_ message: GossipMessage, _ context: inout MeshContext) {
    if message.way == .gossip,
      !seen.insert(message.payload, channel: message.channel.name, now: context.now)
    {
      return
    }
    emit(message.channel, [message.payload], to: message.onward, &context)
  }

  // MARK: Sending

  /// Sends a payload on behalf of a channel's owner.
  mutating func publish(
    _ payload: [UInt8], on channel: GossipChannel, to audience: GossipRecipients,
    _ context: inout MeshContext
  ) {
    if audience == .everybody { quietRoundCount = 0 }
    if context.options.channels.contains(channel) {
      emit(channel, [payload], to: audience, &context)
    }
  }

  /// Sends payloads on a gossip channel.
  mutating func emit(
    _ channel: GossipChannel, _ payloads: [[UInt8]], to audience: GossipRecipients,
    _ context: inout MeshContext
  ) {
    switch audience.range {
    case .nobody: break
    case .neighbours(let except):
      if let except { exchanges[channel]?.recordUpdate(from: except) }
      var chosen = randomNeighbours(except: except, for: channel, &context)
      // When relaying, send only a digest where possible: most neighbours already have the data.
      for neighbour in chosen where except != nil && compares(channel, with: neighbour) {
        exchanges[channel]?.offer(to: neighbour, wantsAnswer: false)
        chosen.removeAll { $0 == neighbour }
      }
      send(.gossip, payloads, channel, source: context.options.name, to: chosen, &context)
    case .tree(let root, let except):
      // Do not relay our own broadcast.
      guard root != context.options.name else { return }
      let next = branches(from: root).filter { $0 != except }
      send(
        .gossipBroadcast, payloads, channel, source: root ?? context.options.name, to: next,
        &context)
    case .these(let names):
      send(.gossip, payloads, channel, source: context.options.name, to: names, &context)
    case .peer(let name):
      for payload in payloads {
        let envelope = GossipEnvelope(
          channel: channel.name, source: context.options.name, destination: name, payload: payload)
        relay(envelope.gob, on: channel, to: name, from: context.options.name, &context)
      }
    }
  }

  /// Returns our children in the broadcast tree of `root`; nil means our own tree.
  private mutating func branches(from root: PeerName?) -> [PeerName] {
    guard let root else { return topology.own.withoutRelayMarker.connections.map(\.peer) }
    // Fast path for a full mesh, where nothing needs relaying.
    if let source = topology.peers[root],
      neighbours.keys.allSatisfy({ $0 == root || source.connection(with: $0) != nil })
    {
      return []
    }
    renewGossipRoutes()
    return routes.all.broadcast(from: root)
  }

  /// Picks random neighbours for gossip, weighted by the number of peers routed through each.
  mutating func randomNeighbours(
    except: PeerName?, for channel: GossipChannel = .topology, _ context: inout MeshContext
  ) -> [PeerName] {
    let targets = topology.own.withoutRelayMarker.connections.map(\.peer).filter {
      $0 != except && shares(channel, with: $0)
    }
    return GossipFanout.choose(
      GossipFanout.count(peers: topology.peers.count),
      of: GossipFanout.weights(of: targets, routes.all.unicast), random: &context.random)
  }

  /// Whether a channel's state passes between this host and a peer.
  private func shares(_ channel: GossipChannel, with name: PeerName) -> Bool {
    !topology.limited.contains(name) && !topology.limited.contains(topology.ownName)
      || channel == .topology
  }

  mutating func nextHop(to destination: PeerName) -> PeerName? {
    guard neighbours[destination] == nil else { return destination }
    renewGossipRoutes()
    return routes.all.unicast[destination].flatMap { neighbours[$0] == nil ? nil : $0 }
  }

  /// Forwards a unicast unchanged to its next hop, but never back to the previous hop.
  private mutating func relay(
    _ payload: [UInt8], on channel: GossipChannel, to destination: PeerName, from: PeerName,
    _ context: inout MeshContext
  ) {
    guard shares(channel, with: destination) || context.options.isOpenToLimitedHosts(channel),
      channel != .tunnels || neighbours[destination] != nil
    else { return }
    guard let hop: PeerName = nextHop(to: destination), hop != from,
      let session = neighbours[hop]?.session
    else {
      return context.record(
        .messages, .debug, "no route for a gossip message",
        ["peer": from.description, "destination": destination.description])
    }
    // Replies to a limited host must not overflow a session between members.
    guard !isCongested(hop) || !topology.limited.contains(destination) else { return }
    context.counts.gossipSent += 1
    context.send(.gossipUnicast, payload, on: session)
  }

  /// Sends payloads to neighbours, encoding each only once.
  ///
  /// Congested neighbours are skipped and get the channel's full state later, unless the channel
  /// has no local owner.
  mutating func send(
    _ tag: MessageTag, _ payloads: [[UInt8]], _ channel: GossipChannel, source: PeerName,
    to targets: [PeerName], _ context: inout MeshContext
  ) {
    let targets: [PeerName] = targets.filter { shares(channel, with: $0) }
    let congested =
      context.options.channels.contains(channel) ? targets.filter { isCongested($0) } : []
    for name in congested { neighbours[name]?.channelsToResync.insert(channel) }
    let ready = targets.filter { !congested.contains($0) }
    let sessions = recipients(of: payloads, on: channel, among: ready, &context).compactMap {
      neighbours[$0]?.session
    }
    guard !sessions.isEmpty else { return }
    for payload in payloads {
      let envelope = GossipEnvelope(
        channel: channel.name, source: source, destination: nil, payload: payload
      ).gob
      for session in sessions {
        context.counts.gossipSent += 1
        context.send(tag, envelope, on: session)
      }
    }
  }

  /// Returns the neighbours to send to now. If `LargeGossipLimiter` is exhausted, digest-capable
  /// neighbours are skipped, and a few of them pull and relay the data later.
  private mutating func recipients(
    of payloads: [[UInt8]], on channel: GossipChannel, among targets: [PeerName],
    _ context: inout MeshContext
  ) -> [PeerName] {
    let length: Int = payloads.reduce(0) { $0 + $1.count }
    guard length >= LargeGossipLimiter.lengthMin, exchanges[channel] != nil else {
      return targets
    }
    let pullers: [PeerName] = targets.filter { compares(channel, with: $0) }
    if longGossip.admits(length * pullers.count, now: context.now) { return targets }
    let count: Int = GossipFanout.count(peers: topology.peers.count)
    for neighbour in pullers.shuffled(using: &context.random).prefix(count) {
      longGossip.deferSend(
        LargeGossipLimiter.DeferredSend(channel: channel, neighbour: neighbour), now: context.now)
    }
    return targets.filter { !compares(channel, with: $0) }
  }

  // MARK: Full state

  /// Runs a periodic gossip round, sending full state or digests to some neighbours.
  mutating func gossipEverything(_ context: inout MeshContext) {
    for channel in [.topology] + context.options.channels.sorted() {
      let recipients = randomNeighbours(except: nil, for: channel, &context).filter {
        !compares(channel, with: $0)
      }
      if !recipients.isEmpty { emitState(of: channel, to: recipients, &context) }
    }
    compareEverything(&context)
  }

  /// Synchronises all channels with a new neighbour. Without digest support, full state is sent
  /// only if `mayLack`.
  mutating func sendEverything(to neighbour: PeerName, mayLack: Bool, _ context: inout MeshContext)
  {
    for channel in [.topology] + context.options.channels.sorted()
    where mayLack || compares(channel, with: neighbour) {
      catchUp(neighbour, on: channel, &context)
    }
  }

  private mutating func catchUp(
    _ neighbour: PeerName, on channel: GossipChannel, _ context: inout MeshContext
  ) {
    if compares(channel, with: neighbour) {
      offerState(of: channel, to: neighbour, &context)
    } else if shares(channel, with: neighbour) {
      emitState(of: channel, to: [neighbour], &context)
    }
  }

  private mutating func emitState(
    of channel: GossipChannel, to targets: [PeerName], _ context: inout MeshContext
  ) {
    guard channel != .topology else { return sendTopology(about: nil, to: targets, &context) }
    context.ownerEffects.append(.stateWanted(channel, by: GossipRecipients(.these(targets))))
  }

  // MARK: Backpressure

  func isCongested(_ neighbour: PeerName) -> Bool {
    neighbours[neighbour]?.isCongested ?? false
  }

  /// Tracks a session's backpressure, and resynchronises skipped channels when it clears.
  mutating func congestionChanged(
    _ neighbour: PeerName, _ isCongested: Bool, _ context: inout MeshContext
  ) {
    neighbours[neighbour]?.isCongested = isCongested
    guard !isCongested, let channels = neighbours[neighbour]?.channelsToResync else { return }
    topologyChannel.resume(neighbour, now: context.now)
    neighbours[neighbour]?.channelsToResync = []
    for channel in channels.sorted() { catchUp(neighbour, on: channel, &context) }
  }
}
