// SPDX-License-Identifier: Apache-2.0

import Gob
import Inet

// How gossip travels, whoever owns its channel (`GossipChannel`, docs/gossip.md).
extension MeshMachine {
  // MARK: Receiving

  mutating func receiveGossip(
    _ tag: MessageTag, _ payload: [UInt8], from neighbour: PeerName
  ) throws(GossipError) {
    counts.gossipReceived += 1
    let way: GossipMessage.Way =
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
    if let destination = envelope.destination, destination != options.name {
      return relay(payload, to: destination, from: neighbour)
    }
    let message = GossipMessage(
      envelope.payload, on: GossipChannel(envelope.channel), by: way,
      source: way == .gossip ? neighbour : envelope.source, neighbour: neighbour)
    switch message.channel {
    case .topology: try hearTopology(message)
    case .namesakes: hearNamesake(message)
    case _ where options.channels.contains(message.channel): ownerEffects.append(.heard(message))
    default: passOn(message)
    }
  }

  /// Passes on what has no owner here, gossip only once, so that it does not travel in circles.
  private mutating func passOn(_ message: GossipMessage) {
    if message.way == .gossip,
      !seen.insert(message.payload, channel: message.channel.name, now: now)
    {
      return
    }
    tell(message.channel, [message.payload], to: message.onward)
  }

  /// The owner of a channel says that a message is none: whoever passes on such things is not to be
  /// listened to.
  mutating func refuse(_ message: GossipMessage, problem: String) {
    guard let session = sessionOfPeer[message.neighbour] else { return }
    let error = GossipError(channel: message.channel, problem: problem)
    end(session, SessionEnding(refusal: .closed, problem: error.description))
  }

  // MARK: Sending

  /// Says something on a channel.
  mutating func tell(_ channel: GossipChannel, _ payloads: [[UInt8]], to audience: GossipAudience) {
    switch audience.range {
    case .nobody: break
    case .neighbours(let except):
      let chosen = someNeighbours(except: except)
      send(.gossip, payloads, channel, source: options.name, to: chosen)
    case .tree(let root, let except):
      // What we said ourselves has reached everybody already.
      guard root != options.name else { return }
      renewGossipRoutes()
      let source = root ?? options.name
      let next = routes.all.broadcast(from: source).filter { $0 != except }
      send(.gossipBroadcast, payloads, channel, source: source, to: next)
    case .neighbour(let name):
      send(.gossip, payloads, channel, source: options.name, to: [name])
    case .peer(let name):
      for payload in payloads {
        let envelope = GossipEnvelope(
          channel: channel.name, source: options.name, destination: name, payload: payload)
        relay(envelope.gob, to: name, from: options.name)
      }
    }
  }

  /// A random choice of neighbours, those that more peers are behind rather than others.
  mutating func someNeighbours(except: PeerName?) -> [PeerName] {
    renewGossipRoutes()
    let weights = GossipSample.weights(routes.all.unicast, except: except).filter {
      sessionOfPeer[$0.neighbour] != nil
    }
    return GossipSample.choose(
      GossipSample.count(peers: topology.peers.count), of: weights, random: &random)
  }

  /// Sends a unicast on as it is, but never back: that would be a circle.
  private mutating func relay(_ payload: [UInt8], to destination: PeerName, from: PeerName) {
    renewGossipRoutes()
    guard let hop = routes.all.unicast[destination], hop != from, let session = sessionOfPeer[hop]
    else {
      return note(
        .messages, .debug, "no way for a gossip message",
        ["peer": from.description, "destination": destination.description])
    }
    counts.gossipSent += 1
    send(.gossipUnicast, payload, on: session)
  }

  /// Sends payloads to neighbours, each in one envelope for all of them.
  ///
  /// Who cannot take them now is told the whole state of the channel later, in which they are. What
  /// has no owner here, and so no state, is sent in any case.
  mutating func send(
    _ tag: MessageTag, _ payloads: [[UInt8]], _ channel: GossipChannel, source: PeerName,
    to neighbours: [PeerName]
  ) {
    let congested = options.channels.contains(channel) ? neighbours.filter { isCongested($0) } : []
    for session in congested.compactMap({ sessionOfPeer[$0] }) {
      connections[session]?.peering?.owedChannels.insert(channel)
    }
    let sessions = neighbours.filter { !congested.contains($0) }.compactMap { sessionOfPeer[$0] }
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

  // MARK: Everything

  /// Tells some neighbours everything.
  mutating func gossipEverything() {
    tellTopology(about: nil, to: someNeighbours(except: nil))
    for channel in options.channels.sorted() {
      ownerEffects.append(.stateWanted(channel, by: .neighbours))
    }
  }

  /// Tells a new neighbour everything.
  mutating func sendEverything(to neighbour: PeerName) {
    tellTopology(about: nil, to: [neighbour])
    for channel in options.channels.sorted() {
      ownerEffects.append(.stateWanted(channel, by: GossipAudience(.neighbour(neighbour))))
    }
  }

  // MARK: Neighbours that take little

  func isCongested(_ neighbour: PeerName) -> Bool {
    sessionOfPeer[neighbour].flatMap { connections[$0]?.peering?.isCongested } ?? false
  }

  /// A lot waits to be sent on a session, or not any more: then it is time for what was left out.
  mutating func congestionChanged(_ session: SessionIdentifier, _ isCongested: Bool) {
    guard let peering = connections[session]?.peering else { return }
    connections[session]?.peering?.isCongested = isCongested
    guard !isCongested else { return }
    let neighbour = peering.features.name
    topologyChannel.resume(neighbour, now: now)
    connections[session]?.peering?.owedChannels = []
    for channel in peering.owedChannels.sorted() {
      ownerEffects.append(.stateWanted(channel, by: GossipAudience(.neighbour(neighbour))))
    }
  }
}
