// SPDX-License-Identifier: Apache-2.0

import Inet

// Digest-based gossip, in which neighbours exchange only their differences
// (docs/internals/gossip.md).
extension GossipMachine {
  /// The number of neighbours that each channel is compared with per gossip round.
  private static let comparedCount: Int = 4

  /// Whether both we and the neighbour support digests on a channel.
  func compares(_ channel: GossipChannel, with neighbour: PeerName) -> Bool {
    neighbours[neighbour]?.comparedChannels.contains(channel) ?? false
  }

  // MARK: Neighbours

  mutating func endComparing(with neighbour: PeerName, _ context: inout MeshContext) {
    silentLinks.reportsByNeighbour[neighbour] = nil
    for channel in Array(exchanges.keys) { exchanges[channel]?.leave(neighbour) }
    sendQuery(
      for: wantedPeers.giveUp(now: context.now, gone: neighbour), haveWaited: true, &context)
  }

  /// Advertises a channel's state to a neighbour that is new or has missed messages.
  mutating func offerState(
    of channel: GossipChannel, to neighbour: PeerName, _ context: inout MeshContext
  ) {
    guard channel == .topology else {
      exchanges[channel]?.offer(to: neighbour, wantsAnswer: false)
      return
    }
    send(.changes([PeerDescriptionDelta(peer: topology.own)]), to: [neighbour], &context)
    send(.versions(topology.versions), to: [neighbour], &context)
  }

  /// Runs an anti-entropy round with a few random neighbours, to repair lost updates.
  mutating func compareEverything(_ context: inout MeshContext) {
    // Updates are lost only around a change, so links that rest are spared most later rounds.
    let includesResting: Bool = quietRoundCount < 2 || quietRoundCount % 10 == 0
    quietRoundCount += 1
    let targets: [PeerName] = neighbours.keys.sorted().shuffled(using: &context.random)
      .filter { includesResting || neighbours[$0]?.rests != true }
    for channel in context.options.offeredDigests.sorted() {
      let chosen: [PeerName] = Array(
        targets.filter { compares(channel, with: $0) }.prefix(Self.comparedCount))
      if channel == .topology {
        send(.total(channel, topology.digestTotal, wantsAnswer: true), to: chosen, &context)
      }
      for neighbour in chosen { exchanges[channel]?.offer(to: neighbour, wantsAnswer: true) }
    }
  }

  // MARK: Messages

  mutating func receiveDigest(
    _ payload: [UInt8], from neighbour: PeerName, _ context: inout MeshContext
  ) throws(GossipError) {
    guard compares(.topology, with: neighbour), let message = try DigestMessage(payload),
      compares(message.channel, with: neighbour)
    else {
      context.counts.unknownMessages += 1
      return
    }
    context.counts.gossipReceived += 1
    switch message {
    case .changes(let changes): handle(changes, from: neighbour, &context)
    case .versions(let versions): handle(versions, from: neighbour, &context)
    case .wanted(let names): topologyChannel.recordWanted(names, by: neighbour)
    case .total(.topology, let total, let wantsAnswer):
      let own: UInt64 = topology.digestTotal
      guard total != own else { return }
      send(.versions(topology.versions), to: [neighbour], &context)
      if wantsAnswer { send(.total(.topology, own, wantsAnswer: false), to: [neighbour], &context) }
    case .total(let channel, let total, let wantsAnswer):
      exchanges[channel]?.handle(total: total, wantsAnswer: wantsAnswer, from: neighbour)
    case .pull(let channel, let digest): exchanges[channel]?.handle(pull: digest, from: neighbour)
    case .pulled(let channel, let total): exchanges[channel]?.handle(pulled: total, from: neighbour)
    case .silentWanted: outputs.append(.silentLinksWanted(by: neighbour))
    case .silent(let names): handle(silent: names, from: neighbour, context)
    }
  }

  /// Sends a digest message. Congested neighbours are resynchronised later instead.
  mutating func send(_ message: DigestMessage, to targets: [PeerName], _ context: inout MeshContext)
  {
    guard !targets.isEmpty else { return }
    let bytes: [UInt8] = message.bytes
    var withoutIPv6: [UInt8]?
    if case .changes(let changes) = message, !targets.allSatisfy({ readsIPv6($0) }) {
      let all: [PeerDescriptionDelta] = changes.map {
        PeerDescriptionDelta(peer: $0.peer.withoutIPv6, base: $0.base, removed: $0.removed)
      }
      withoutIPv6 = DigestMessage.changes(all).bytes
    }
    for neighbour in targets {
      guard let session = neighbours[neighbour]?.session else { continue }
      // Requests bypass the congestion check: they are short and would not be repeated.
      if isCongested(neighbour), !message.isQuestion {
        neighbours[neighbour]?.channelsToResync.insert(message.channel)
      } else {
        context.counts.gossipSent += 1
        context.send(.digest, readsIPv6(neighbour) ? bytes : withoutIPv6 ?? bytes, on: session)
      }
    }
  }

  // MARK: Channel owners

  /// Handles the current digest supplied by a channel's owner.
  mutating func take(
    _ digest: GossipDigest, of channel: GossipChannel, _ context: inout MeshContext
  ) {
    for step in exchanges[channel]?.take(digest, now: context.now) ?? [] {
      switch step {
      case .send(let message, let neighbour): send(message, to: [neighbour], &context)
      case .sendGossip(let buckets, let neighbour):
        context.ownerEffects.append(
          .stateWanted(channel, by: GossipRecipients(.these([neighbour]), buckets: buckets)))
      }
    }
  }

  /// Requests the current digest of every channel with pending work.
  mutating func queryOwners(_ context: inout MeshContext) {
    var asked: [GossipChannel] = []
    var index: [GossipChannel: DigestExchange].Index = exchanges.startIndex
    while index != exchanges.endIndex {
      if exchanges.values[index].takeDigestRequest() { asked.append(exchanges.keys[index]) }
      index = exchanges.index(after: index)
    }
    for channel in asked.sorted() { context.ownerEffects.append(.digestWanted(channel)) }
  }

  // MARK: Time

  /// The earliest timeout of an outstanding pull or description request.
  var responseDeadline: MeshInstant? {
    exchanges.values.reduce(wantedPeers.deadline) { $0.earlier($1.deadline) }
  }

  /// Retries timed-out requests with other neighbours.
  mutating func expireRequests(_ context: inout MeshContext) {
    for channel in Array(exchanges.keys) { exchanges[channel]?.advance(now: context.now) }
    if wantedPeers.deadline.isDue(context.now) {
      sendQuery(for: wantedPeers.giveUp(now: context.now), haveWaited: true, &context)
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
