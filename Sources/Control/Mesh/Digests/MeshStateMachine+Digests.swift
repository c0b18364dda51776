// SPDX-License-Identifier: Apache-2.0

import Inet

// Gossip between neighbours that compare digests, and tell each other only where they differ
// (docs/internals/gossip.md).
extension MeshStateMachine {
  /// Neighbours with which each channel is compared in a round, whatever the size of the mesh.
  private static let comparedCount: Int = 4

  /// The channels of which we have digests.
  var digestedChannels: Set<GossipChannel> {
    options.hasDigests ? Set(exchanges.keys).union([.topology]) : []
  }

  /// Whether a neighbour and we both have digests of a channel.
  func compares(_ channel: GossipChannel, with neighbour: PeerName) -> Bool {
    comparedChannels[neighbour]?.contains(channel) ?? false
  }

  // MARK: Neighbours

  /// Notes what is compared with a new neighbour.
  mutating func beginComparing(with features: HandshakeFeatures) {
    comparedChannels[features.name] = digestedChannels.filter { features.digests.contains($0.name) }
  }

  /// Somebody is a neighbour no more.
  mutating func endComparing(with neighbour: PeerName) {
    comparedChannels[neighbour] = nil
    silentLinks.answers[neighbour] = nil
    for channel in Array(exchanges.keys) { exchanges[channel]?.leave(neighbour) }
    sendQuery(for: wantedPeers.giveUp(now: now, gone: neighbour), haveWaited: true)
  }

  /// Lets a neighbour find out what it lacks of a channel: it is new, or has missed something.
  mutating func offerState(of channel: GossipChannel, to neighbour: PeerName) {
    guard channel == .topology else {
      exchanges[channel]?.offer(to: neighbour, wantsAnswer: false)
      return
    }
    send(.changes([PeerDelta(peer: topology.own)]), to: [neighbour])
    send(.versions(topology.versions), to: [neighbour])
  }

  /// Compares each channel with a few neighbours, which mends whatever was lost on its way.
  mutating func compareEverything() {
    let neighbours: [PeerName] = comparedChannels.keys.sorted().shuffled(using: &random)
    for channel in digestedChannels.sorted() {
      let chosen: [PeerName] = Array(
        neighbours.filter { compares(channel, with: $0) }.prefix(Self.comparedCount))
      if channel == .topology {
        send(.total(channel, topology.digestTotal, wantsAnswer: true), to: chosen)
      }
      for neighbour in chosen { exchanges[channel]?.offer(to: neighbour, wantsAnswer: true) }
    }
  }

  // MARK: Messages

  mutating func receiveDigest(_ payload: [UInt8], from neighbour: PeerName) throws(GossipError) {
    guard compares(.topology, with: neighbour), let message = try DigestMessage(payload),
      compares(message.channel, with: neighbour)
    else {
      counts.unknownMessages += 1
      return
    }
    counts.gossipReceived += 1
    switch message {
    case .changes(let changes): handle(changes, from: neighbour)
    case .versions(let versions): handle(versions, from: neighbour)
    case .wanted(let names): topologyChannel.recordWanted(names, by: neighbour)
    case .total(.topology, let total, let wantsAnswer):
      let own: UInt64 = topology.digestTotal
      guard total != own else { return }
      send(.versions(topology.versions), to: [neighbour])
      if wantsAnswer { send(.total(.topology, own, wantsAnswer: false), to: [neighbour]) }
    case .total(let channel, let total, let wantsAnswer):
      exchanges[channel]?.handle(total: total, wantsAnswer: wantsAnswer, from: neighbour)
    case .pull(let channel, let digest): exchanges[channel]?.handle(pull: digest, from: neighbour)
    case .pulled(let channel, let total): exchanges[channel]?.handle(pulled: total, from: neighbour)
    case .silentWanted: sendSilentLinks(to: neighbour)
    case .silent(let names): handle(silent: names, from: neighbour)
    }
  }

  /// Sends a message; who cannot take it now is offered the channel's state later.
  mutating func send(_ message: DigestMessage, to neighbours: [PeerName]) {
    guard !neighbours.isEmpty else { return }
    let bytes: [UInt8] = message.bytes
    var withoutIPv6: [UInt8]?
    if case .changes(let changes) = message, !neighbours.allSatisfy({ readsIPv6($0) }) {
      let all: [PeerDelta] = changes.map {
        PeerDelta(peer: $0.peer.withoutIPv6, base: $0.base, removed: $0.removed)
      }
      withoutIPv6 = DigestMessage.changes(all).bytes
    }
    for neighbour in neighbours {
      guard let session = sessionOfPeer[neighbour] else { continue }
      // Our own questions are short, and nobody would ask them again.
      if isCongested(neighbour), !message.isQuestion {
        connections[session]?.peering?.owedChannels.insert(message.channel)
      } else {
        counts.gossipSent += 1
        send(.digest, readsIPv6(neighbour) ? bytes : withoutIPv6 ?? bytes, on: session)
      }
    }
  }

  // MARK: Owners

  /// The owner of a channel says what its digest is now.
  mutating func take(_ digest: GossipDigest, of channel: GossipChannel) {
    let now: MeshInstant = now
    for step in exchanges[channel]?.take(digest, now: now) ?? [] {
      switch step {
      case .send(let message, let neighbour): send(message, to: [neighbour])
      case .sendGossip(let buckets, let neighbour):
        ownerEffects.append(
          .stateWanted(channel, by: GossipRecipients(.these([neighbour]), buckets: buckets)))
      }
    }
  }

  /// Asks those owners for their digests for which something waits.
  mutating func queryOwners() {
    var asked: [GossipChannel] = []
    var index: [GossipChannel: DigestExchange].Index = exchanges.startIndex
    while index != exchanges.endIndex {
      if exchanges.values[index].takeQuestion() { asked.append(exchanges.keys[index]) }
      index = exchanges.index(after: index)
    }
    for channel in asked.sorted() { ownerEffects.append(.digestWanted(channel)) }
  }

  // MARK: Time

  /// When an answer is overdue; nil: none is waited for.
  var responseDeadline: MeshInstant? {
    exchanges.values.reduce(wantedPeers.deadline) { $0.earlier($1.deadline) }
  }

  /// Asks others where a neighbour has not answered in time.
  mutating func giveUpAnswers() {
    let now: MeshInstant = now
    for channel in Array(exchanges.keys) { exchanges[channel]?.advance(now: now) }
    if wantedPeers.deadline.isDue(now) {
      sendQuery(for: wantedPeers.giveUp(now: now), haveWaited: true)
    }
  }
}

extension DigestMessage {
  fileprivate var channel: GossipChannel {
    switch self {
    case .changes, .versions, .wanted, .silentWanted, .silent: .topology
    case .total(let channel, _, _), .pull(let channel, _), .pulled(let channel, _): channel
    }
  }

  fileprivate var isQuestion: Bool {
    switch self {
    case .wanted, .pull: true
    case .changes, .versions, .total, .pulled, .silentWanted, .silent: false
    }
  }
}
