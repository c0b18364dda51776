// SPDX-License-Identifier: Apache-2.0

import Gob
import Inet

// Receives and sends gossip on the `topology` channel.
extension GossipMachine {
  // MARK: Receiving

  mutating func handleTopology(
    _ message: GossipMessage, _ context: inout MeshContext
  ) throws(GossipError) {
    switch message.way {
    case .gossip:
      let payload = message.payload
      let name = message.channel.name
      guard !topologyChannel.merged.contains(payload, channel: name, now: context.now) else {
        return
      }
      let merge = merge(try update(payload), &context)
      // Do not cache a partly rejected update, so that a repeat is merged again.
      if merge.leftOutCount == 0 {
        _ = topologyChannel.merged.insert(payload, channel: name, now: context.now)
      }
      topologyChannel.passOn(merge.changed, from: message.neighbour, now: context.now)
    case .broadcast:
      // Only old peers broadcast topology updates.
      let names = merge(try update(message.payload), &context).all
      emit(.topology, messages(about: names, withIPv6: false), to: message.onward, &context)
    case .unicast:
      throw GossipError(channel: message.channel, problem: "the channel has no unicasts")
    }
  }

  /// Merges an update into the topology and schedules the resulting routing and gossip work.
  mutating func merge(
    _ update: TopologyUpdate, _ context: inout MeshContext
  ) -> Topology.MergeResult {
    var merge = topology.merge(update, random: &context.random)
    topology.recall(forgottenPeers, after: &merge, now: context.now, random: &context.random)
    if !isRestarted, update.peers.contains(where: { isPreviousRun($0, context) }) {
      isRestarted = true
      fastConvergence.begin(now: context.now)
      topologyChanged(about: [], context)
    }
    if merge.leftOutCount > 0 { recordLeftOut(merge.leftOutCount, &context) }
    topologyChannel.scheduleCollection(now: context.now)
    if merge.isOwnChanged { topologyChanged(about: [], isUrgent: merge.isRenumbered, context) }
    if !merge.found.isEmpty { newPeerWindow.begin(now: context.now) }
    if !merge.changed.isEmpty {
      routes.invalidate(now: context.now, fastConvergence: routeInterval(context))
    }
    report(merge.found, as: MeshEffect.peersFound, &context)
    return merge
  }

  /// A late route loses a new host's first ARP request, which is repeated only after a second.
  private func routeInterval(_ context: MeshContext) -> Duration? {
    let pause: Duration? = newPeerWindow.pause(parts: 16, now: context.now)
    return [fastInterval(context), pause.map { max($0, .milliseconds(4 * topology.peers.count)) }]
      .compactMap(\.self).min()
  }

  private func isPreviousRun(_ peer: PeerDescription, _ context: MeshContext) -> Bool {
    peer.name == context.options.name && peer.uid != context.options.uid && peer.uid != 0
  }

  /// Counts and logs peers rejected by topology limits. The sender may only have relayed them, so
  /// it stays connected.
  private mutating func recordLeftOut(_ count: Int, _ context: inout MeshContext) {
    context.counts.leftOutPeers += UInt64(count)
    context.record(
      .messages, .warning, "topology update partly rejected",
      [
        "left_out": String(count), "peers": String(topology.peers.count),
        "connections": String(topology.connectionCount),
        "hint": "look for a peer that advertises bogus peers, or split the mesh",
      ])
  }

  /// Decodes a topology update, skipping the connections of descriptions that we already have.
  private func update(_ payload: [UInt8]) throws(GossipError) -> TopologyUpdate {
    do throws(GobError) {
      return try TopologyUpdate(gob: payload) { topology.isNew($0) }
    } catch {
      throw GossipError(channel: .topology, problem: error.description)
    }
  }

  // MARK: Sending

  /// Encodes the descriptions of `names` (nil for all peers), split into messages.
  private func messages(about names: Set<PeerName>?, withIPv6: Bool) -> [[UInt8]] {
    let update: TopologyUpdate = topology.update(about: names)
    return (withIPv6 ? update : update.withoutIPv6).parts(
      lengthMax: TopologyUpdate.defaultLengthMax
    )
    .map(\.gob)
  }

  func readsIPv6(_ neighbour: PeerName) -> Bool {
    neighbours[neighbour]?.readsIPv6 == true
  }

  /// Gossips the descriptions of this host and the given peers.
  mutating func announce(_ names: Set<PeerName>, _ context: inout MeshContext) {
    sendOwnChange(&context)
    var recipients = randomNeighbours(except: nil, &context)
    if fastInterval(context) != nil {
      recipients += names.subtracting(recipients).filter { neighbours[$0] != nil }.sorted()
    }
    let comparing = recipients.filter { compares(.topology, with: $0) }
    for neighbour in comparing { offerVersions(of: names, to: neighbour, &context) }
    sendTopology(
      about: names.union([context.options.name]), to: recipients.filter { !comparing.contains($0) },
      &context)
  }

  /// Sends a restarted neighbour its previous description, so that it advances its version past the
  /// one that other peers may still hold.
  mutating func remind(of earlier: PeerDescription, _ context: inout MeshContext) {
    var earlier = earlier
    earlier.connections = []
    let payload = TopologyUpdate(peers: [earlier]).gob
    send(.gossip, [payload], .topology, source: context.options.name, to: [earlier.name], &context)
  }

  /// Sends the descriptions of `names` (nil for all peers), queueing them for congested neighbours.
  mutating func sendTopology(
    about names: Set<PeerName>?, to targets: [PeerName], _ context: inout MeshContext
  ) {
    let congested = targets.filter { isCongested($0) }
    if !congested.isEmpty {
      topologyChannel.collect(names ?? Set(topology.peers.keys), for: congested, now: context.now)
    }
    let ready = targets.filter { !congested.contains($0) }
    for withIPv6 in [true, false] {
      let recipients: [PeerName] = ready.filter { readsIPv6($0) == withIPv6 }
      guard !recipients.isEmpty else { continue }
      send(
        .gossip, messages(about: names, withIPv6: withIPv6), .topology,
        source: context.options.name,
        to: recipients, &context)
    }
  }

  /// Sends each neighbour the current descriptions of the peers queued for it.
  mutating func sendUpdates(_ context: inout MeshContext) {
    if topologyChannel.hasUpdatesToRelay {
      topologyChannel.share(among: randomNeighbours(except: nil, &context))
    }
    let congested = Set(topologyChannel.recipients.filter { isCongested($0) })
    var encoded: [Bool: [Set<PeerName>: [[UInt8]]]] = [:]
    for (neighbour, names) in topologyChannel.takeUpdates(except: congested) {
      if compares(.topology, with: neighbour) {
        offerVersions(of: names, to: neighbour, &context)
        continue
      }
      let withIPv6: Bool = readsIPv6(neighbour)
      let payloads = encoded[withIPv6]?[names] ?? messages(about: names, withIPv6: withIPv6)
      encoded[withIPv6, default: [:]][names] = payloads
      send(.gossip, payloads, .topology, source: context.options.name, to: [neighbour], &context)
    }
  }
}
