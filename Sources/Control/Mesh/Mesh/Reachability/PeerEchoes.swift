// SPDX-License-Identifier: Apache-2.0

import Inet

/// Measures round trips to the peers that answer no pings, with gossip unicasts, at a rate that
/// does not grow with the mesh.
struct PeerEchoes: Sendable {
  /// The first byte of a message. A reply repeats the 8 bytes that follow in the request.
  enum Kind: UInt8 { case request, reply }

  struct Peer: Sendable {
    /// The random ID that the peer's daemon chose at its start.
    let uid: UInt64
    var nextHop: PeerName?
    var requestedAt = MeshInstant(nanoseconds: 0)
    /// The number of echo requests sent since the route changed.
    var requestCount: Int = 0
    var hasReplied: Bool = false
    /// Whether the first hop rests while idle, so that the round trip is not measured again.
    var rests: Bool = false
    /// The latest round-trip times.
    var samples: [Duration] = []

    /// Whether the peer appears to be Weave Net or an earlier Weft.
    var ignoresRequests: Bool { !hasReplied && requestCount > PeerEchoes.sampleCount }
  }

  static let channel = GossipChannel("weft-echo")
  static let sampleCount: Int = 3
  /// The interval between requests while a peer lacks samples.
  static let interval: Duration = .seconds(1)
  private static let batchCountMax: Int = 4
  private static let refreshInterval: Duration = .seconds(10)

  var peers: [PeerName: Peer] = [:]
  /// When to send the next echo requests; nil if none are scheduled.
  var dueAt: MeshInstant?
  /// When the next periodic round-trip measurement is due.
  private var refreshAt = MeshInstant(nanoseconds: 0)

  /// Returns the minimum of the latest samples, which leaves out scheduling delays.
  func roundTrip(to name: PeerName) -> Duration? { peers[name]?.samples.min() }

  /// Returns the peers to send a request to. `isUrgent` selects those that must not wait in line.
  mutating func takeRequests(now: MeshInstant, isUrgent: (PeerName) -> Bool) -> [PeerName] {
    let isRefresh: Bool = refreshAt <= now
    if isRefresh { refreshAt = now.advanced(by: Self.refreshInterval) }
    let next: [PeerName] = peers.filter {
      (isRefresh && !$1.rests) || $1.requestCount < Self.sampleCount
    }
    .sorted { ($0.value.requestedAt, $0.key) < ($1.value.requestedAt, $1.key) }
    .prefix(isRefresh ? 1 : Self.batchCountMax).map(\.key)
    let names: [PeerName] = peers.compactMap { name, peer in
      next.contains(name) || (!peer.hasReplied && !peer.ignoresRequests && isUrgent(name))
        ? name : nil
    }
    for name in names {
      peers[name]?.requestedAt = now
      peers[name]?.requestCount += 1
    }
    dueAt = names.isEmpty ? refreshAt : now.advanced(by: Self.interval)
    return names.sorted()
  }

  mutating func receiveReply(_ data: ArraySlice<UInt8>, from name: PeerName, now: MeshInstant) {
    guard var peer: Peer = peers[name] else { return }
    peer.hasReplied = true
    if data.elementsEqual(peer.requestedAt.nanoseconds.bigEndianBytes) {
      peer.samples =
        peer.samples.suffix(Self.sampleCount - 1) + [peer.requestedAt.duration(to: now)]
    }
    peers[name] = peer
  }
}

extension PathMachine {
  /// Schedules requests after a change of routes.
  mutating func scheduleEchoes(_ context: MeshContext) {
    guard context.options.hasFrameStreams else { return }
    echoes.dueAt = echoes.dueAt.earlier(context.now.advanced(by: PeerEchoes.interval))
  }

  mutating func sendEchoRequests(_ mesh: MeshView, _ context: inout MeshContext) {
    let former: [PeerName: PeerEchoes.Peer] = echoes.peers
    echoes.peers = [:]
    for route in mesh.forwarding.peers {
      guard let uid: UInt64 = mesh.topology.peers[route.name]?.uid,
        let hop: PeerName = mesh.routes.all.unicast[route.name],
        mesh.sharesStreamFeature(with: hop),
        mesh.peering(with: route.name)?.isMeasured != true
      else { continue }
      var peer: PeerEchoes.Peer =
        former[route.name].flatMap { $0.uid == uid ? $0 : nil } ?? PeerEchoes.Peer(uid: uid)
      if peer.nextHop != route.nextHop, peer.hasReplied {
        (peer.samples, peer.requestCount) = ([], 0)
      }
      (peer.nextHop, peer.rests) = (route.nextHop, mesh.peering(with: hop)?.overlay.rests == true)
      echoes.peers[route.name] = peer
    }
    let names: [PeerName] = echoes.takeRequests(now: mesh.now) {
      !mesh.options.relays && mesh.sessionOfPeer[$0] == nil
    }
    let request: [UInt8] = [PeerEchoes.Kind.request.rawValue] + mesh.now.nanoseconds.bigEndianBytes
    for name in names { context.send([request], on: PeerEchoes.channel, to: name) }
  }

  mutating func handleEcho(_ message: GossipMessage, _ mesh: MeshView, _ context: inout MeshContext)
  {
    guard message.way == .unicast, message.payload.count == 9,
      let kind = PeerEchoes.Kind(rawValue: message.payload[0])
    else { return context.counts.unknownMessages += 1 }
    let data: ArraySlice<UInt8> = message.payload.dropFirst()
    switch kind {
    case .request:
      context.send(
        [[PeerEchoes.Kind.reply.rawValue] + data], on: PeerEchoes.channel, to: message.source)
    case .reply: echoes.receiveReply(data, from: message.source, now: mesh.now)
    }
  }
}
