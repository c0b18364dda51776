// SPDX-License-Identifier: Apache-2.0

import Inet

// Digest-based gossip, in which neighbours exchange only their differences
// (docs/internals/gossip.md).
extension MeshStateMachine {
  /// The number of neighbours that each channel is compared with per gossip round.
  private static let comparedCount: Int = 4

  /// The channels for which this host supports digests.
  var digestedChannels: Set<GossipChannel> {
    options.hasDigests ? Set(exchanges.keys).union([.topology]) : []
  }

  /// Whether both we and the neighbour support digests on a channel.
  func compares(_ channel: GossipChannel, with neighbour: PeerName) -> Bool {
    comparedChannels[neighbour]?.contains(channel) ?? false
  }

  // MARK: Neighbours

  /// Records the digest channels shared with a new neighbour.
  mutating func beginComparing(with features: HandshakeFeatures) {
    comparedChannels[features.name] = digestedChannels.filter { features.digests.contains($0.name) }
  }

  mutating func endComparing(with neighbour: PeerName) {
    comparedChannels[neighbour] = nil
    silentLinks.reportsByNeighbour[neighbour] = nil
    for channel in Array(exchanges.keys) { exchanges[channel]?.leave(neighbour) }
    sendQuery(for: wantedPeers.giveUp(now: now, gone: neighbour), haveWaited: true)
  }

  /// Advertises a channel's state to a neighbour that is new or has missed messages.
  mutating func offerState(of channel: GossipChannel, to neighbour: PeerName) {
    guard channel == .topology else {
      exchanges[channel]?.offer(to: neighbour, wantsAnswer: false)
      return
    }
    send(.changes([PeerDescriptionDelta(peer: topology.own)]), to: [neighbour])
    send(.versions(topology.versions), to: [neighbour])
  }

  /// Runs an anti-entropy round with a few random neighbours, to repair lost updates.
  mutating func compareEverything() {
    // Updates are lost only around a change, so links that rest are spared most later rounds.
    let includesResting: Bool = quietRoundCount < 2 || quietRoundCount % 10 == 0
    quietRoundCount += 1
    let neighbours: [PeerName] = comparedChannels.keys.sorted().shuffled(using: &random)
      .filter { includesResting || peering(with: $0)?.overlay.rests != true }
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

  /// Sends a digest message. Congested neighbours are resynchronised later instead.
  mutating func send(_ message: DigestMessage, to neighbours: [PeerName]) {
    guard !neighbours.isEmpty else { return }
    let bytes: [UInt8] = message.bytes
    var withoutIPv6: [UInt8]?
    if case .changes(let changes) = message, !neighbours.allSatisfy({ readsIPv6($0) }) {
      let all: [PeerDescriptionDelta] = changes.map {
        PeerDescriptionDelta(peer: $0.peer.withoutIPv6, base: $0.base, removed: $0.removed)
      }
      withoutIPv6 = DigestMessage.changes(all).bytes
    }
    for neighbour in neighbours {
      guard let session = sessionOfPeer[neighbour] else { continue }
      // Requests bypass the congestion check: they are short and would not be repeated.
      if isCongested(neighbour), !message.isQuestion {
        connections[session]?.peering?.channelsToResync.insert(message.channel)
      } else {
        counts.gossipSent += 1
        send(.digest, readsIPv6(neighbour) ? bytes : withoutIPv6 ?? bytes, on: session)
      }
    }
  }

  // MARK: Channel owners

  /// Handles the current digest supplied by a channel's owner.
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

  /// Requests the current digest of every channel with pending work.
  mutating func queryOwners() {
    var asked: [GossipChannel] = []
    var index: [GossipChannel: DigestExchange].Index = exchanges.startIndex
    while index != exchanges.endIndex {
      if exchanges.values[index].takeDigestRequest() { asked.append(exchanges.keys[index]) }
      index = exchanges.index(after: index)
    }
    for channel in asked.sorted() { ownerEffects.append(.digestWanted(channel)) }
  }

  // MARK: Time

  /// The earliest timeout of an outstanding pull or description request.
  var responseDeadline: MeshInstant? {
    exchanges.values.reduce(wantedPeers.deadline) { $0.earlier($1.deadline) }
  }

  /// Retries timed-out requests with other neighbours.
  mutating func expireRequests() {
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
