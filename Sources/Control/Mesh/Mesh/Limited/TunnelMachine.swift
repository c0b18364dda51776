// SPDX-License-Identifier: Apache-2.0

import Gob
import Inet
import Sealing
import Telemetry

/// Makes two full members neighbours for gossip if each has a session with one limited host, and
/// they have none with each other (docs/internals/limited-hosts.md).
struct TunnelMachine: Sendable {
  enum Output: Sendable {
    /// The result of `tunnel(to:)` may differ.
    case changed(PeerName)
    case congested(SessionIdentifier, PeerName, Bool)
    case received(TunnelStream.Message, from: PeerName)
  }

  struct Route: Hashable, Comparable, Sendable {
    let relay: PeerName
    let peer: PeerName

    static func < (left: Route, right: Route) -> Bool {
      (left.relay, left.peer) < (right.relay, right.peer)
    }
  }

  struct Tunnel: Sendable {
    /// Stands for the tunnel in `MeshContext.send`.
    let session: SessionIdentifier
    /// The initiator's random ID of the handshake.
    let identifier: UInt64
    let credential: PeerCredential
    let features: HandshakeFeatures
    let isOutbound: Bool
    var stream: TunnelStream
    /// Whether the relay's description has listed the peer, which it may do only after a delay.
    var wasListed: Bool = false
  }

  struct Attempt: Sendable {
    let identifier: UInt64
    let isOutbound: Bool
    let expiresAt: MeshInstant
    var handshake: PeerHandshake
    /// Our first message, until the peer has replied.
    var opening: [[UInt8]]
  }

  /// A relay can list any name, and a newcomer knows few members.
  private static let unknownPeerCountMax: Int = 8
  static let handshakeTimeout: Duration = .seconds(4)

  var outputs: [Output] = []
  var tunnels: [Route: Tunnel] = [:]
  var attempts: [Route: Attempt] = [:]
  /// When to begin each wanted route's next handshake, and how long to wait if that one fails.
  var schedule: [Route: (time: MeshInstant, backoff: Duration)] = [:]
  /// Limits the handshakes through each relay.
  var handshakeBudgets: [PeerName: TokenBucket] = [:]
  var routeOfSession: [SessionIdentifier: Route] = [:]
  /// The session with each limited neighbour.
  private(set) var relays: [PeerName: SessionIdentifier] = [:]
  /// When to call `maintain`.
  private(set) var deadline: MeshInstant?

  /// Returns the tunnel that has lasted longest, so that a relay that drops records is not
  /// preferred again after each handshake.
  func tunnel(to peer: PeerName) -> (relay: PeerName, tunnel: Tunnel)? {
    relays.keys.compactMap { relay in tunnels[Route(relay: relay, peer: peer)].map { (relay, $0) } }
      .min { $0.1.session.number < $1.1.session.number }
  }

  func mayReach(_ peer: PeerName, in topology: Topology) -> Bool {
    relays.keys.contains { topology.peers[$0]?.connection(with: peer) != nil }
  }

  // MARK: Maintenance

  /// Records a limited neighbour's new session, or with nil its end.
  mutating func setSession(
    _ session: SessionIdentifier?, with relay: PeerName, _ context: inout MeshContext
  ) {
    relays[relay] = session
    attempts = attempts.filter { $0.key.relay != relay }
    for route in tunnels.keys.sorted() where route.relay == relay {
      close(route, because: "the session with the relay has ended", &context)
    }
    schedule = schedule.filter { $0.key.relay != relay }
  }

  mutating func scheduleMaintenance(at time: MeshInstant?) {
    if !relays.isEmpty { deadline = deadline.earlier(time) }
  }

  /// Closes the tunnels that a new judge refuses, and retries the failed handshakes.
  mutating func review(_ context: inout MeshContext) {
    for route in tunnels.keys.sorted() {
      guard let peer: PeerCredential = tunnels[route]?.credential,
        let refusal = context.options.identity?.judge.refusal(of: peer, on: .review)
      else { continue }
      close(route, because: refusal.reason, &context)
    }
    schedule = schedule.filter { tunnels[$0.key] != nil || attempts[$0.key] != nil }
    scheduleMaintenance(at: context.now)
  }

  mutating func maintain(_ mesh: MeshView, _ context: inout MeshContext) {
    deadline = nil
    attempts = attempts.filter { mesh.now < $0.value.expiresAt }
    for route in tunnels.keys.sorted() {
      let isListed: Bool = mesh.topology.peers[route.relay]?.connection(with: route.peer) != nil
      if mesh.peering(with: route.peer)?.isEstablished == true, tunnels[route]?.isOutbound == true {
        close(route, because: "a session has replaced it", &context)
      } else if !isListed, tunnels[route]?.wasListed == true {
        close(route, because: "the peer has left the relay", &context)
      } else {
        tunnels[route]?.wasListed = isListed
        flush(route, &context)
      }
    }
    let wanted: Set<Route> = wantedRoutes(mesh)
    schedule = schedule.filter { wanted.contains($0.key) || tunnels[$0.key] != nil }
    for route in wanted.sorted() {
      let (time, backoff) = schedule[route] ?? (mesh.now, Self.handshakeTimeout)
      if time <= mesh.now {
        schedule[route] = (mesh.now.advanced(by: backoff), min(backoff * 2, .seconds(32)))
        if attempts[route] == nil { beginHandshake(on: route, mesh, &context) }
      }
      scheduleMaintenance(at: schedule[route]?.time)
    }
    scheduleMaintenance(at: attempts.values.map(\.expiresAt).min())
  }

  private func wantedRoutes(_ mesh: MeshView) -> Set<Route> {
    var wanted: Set<Route> = []
    for relay in relays.keys {
      let peers: [PeerName] = (mesh.topology.peers[relay]?.connections ?? []).map(\.peer).filter {
        $0 != mesh.options.name && mesh.sessionOfPeer[$0] == nil
          && !mesh.topology.limited.contains($0)
      }
      let members: [PeerName] = peers.filter { mesh.options.standing(of: $0) == .certified }
      let unknown: [PeerName] = peers.filter { mesh.options.standing(of: $0) == .unknown }
      for peer in members + unknown.prefix(Self.unknownPeerCountMax) {
        wanted.insert(Route(relay: relay, peer: peer))
      }
    }
    return wanted
  }

  private mutating func close(_ route: Route, because reason: String, _ context: inout MeshContext)
  {
    guard let tunnel: Tunnel = tunnels.removeValue(forKey: route) else { return }
    routeOfSession[tunnel.session] = nil
    send(.status, tunnel.identifier, [[]], on: route, &context)
    schedule[route] = (context.now.advanced(by: .seconds(1)), Self.handshakeTimeout)
    scheduleMaintenance(at: schedule[route]?.time)
    outputs.append(.changed(route.peer))
    log("tunnel ended", route, reason: reason, &context)
  }

  func log(_ text: String, _ route: Route, reason: String? = nil, _ context: inout MeshContext) {
    var details: [String: String] = ["peer": "\(route.peer)", "relay": "\(route.relay)"]
    details["reason"] = reason
    context.record(.limitedHosts, .info, text, details)
  }

  // MARK: Messages

  /// Returns false if the session is not that of a tunnel.
  mutating func send(
    _ tag: MessageTag, _ payload: [UInt8], on session: SessionIdentifier,
    _ context: inout MeshContext
  ) -> Bool {
    guard let route: Route = routeOfSession[session] else { return false }
    tunnels[route]?.stream.send(tag, payload)
    flush(route, &context)
    return true
  }

  /// On this channel, a `note` holds a record of the stream, and a `status` closes the tunnel.
  mutating func receive(
    _ payload: [UInt8], on route: Route, _ mesh: MeshView, _ context: inout MeshContext
  ) {
    guard let message = RelayedMessage(payload), route.peer != mesh.options.name else {
      return context.counts.refusedMessages += 1
    }
    switch message.kind {
    case .begin: respond(to: message, on: route, mesh, &context)
    case .proceed: proceed(with: message, on: route, &context)
    case _ where tunnels[route]?.identifier != message.identifier: break
    case .status: close(route, because: "closed by the peer", &context)
    case .note:
      if let whole = tunnels[route]?.stream.receive(message.data, now: mesh.now) {
        outputs.append(.received(whole, from: route.peer))
      }
      flush(route, &context)
    }
  }

  private mutating func flush(_ route: Route, _ context: inout MeshContext) {
    let wasCongested: Bool? = tunnels[route]?.stream.isCongested
    guard let records = tunnels[route]?.stream.takeRecords(now: context.now),
      let tunnel: Tunnel = tunnels[route]
    else { return }
    if let failure: String = tunnel.stream.failure {
      return close(route, because: failure, &context)
    }
    send(.note, tunnel.identifier, records, on: route, &context)
    if tunnel.stream.isCongested != wasCongested {
      outputs.append(.congested(tunnel.session, route.peer, tunnel.stream.isCongested))
    }
    scheduleMaintenance(at: tunnel.stream.deadline)
  }

  func send(
    _ kind: RelayedMessage.Kind, _ identifier: UInt64, _ messages: [[UInt8]], on route: Route,
    _ context: inout MeshContext
  ) {
    guard let session: SessionIdentifier = relays[route.relay] else { return }
    for data in messages {
      let envelope = GossipEnvelope(
        channel: GossipChannel.tunnels.name, source: context.options.name, destination: route.peer,
        payload: RelayedMessage(kind: kind, identifier: identifier, data: data).payload)
      context.send(.gossipUnicast, envelope.gob, on: session)
    }
  }
}
