// SPDX-License-Identifier: Apache-2.0

import Gob
import Inet
import Sealing
import Telemetry

// The Noise handshakes that open tunnels and renew their keys. A newcomer is admitted this way too.
extension TunnelMachine {
  /// Begins as the initiator or, given the initiator's `identifier`, as the responder.
  mutating func beginHandshake(
    _ identifier: UInt64? = nil, on route: Route, _ mesh: MeshView, _ context: inout MeshContext
  ) {
    let budget = TokenBucket(countMax: 256, pause: .milliseconds(50))
    guard let identity: MeshIdentity = mesh.options.identity,
      handshakeBudgets[route.relay, default: budget].take(now: mesh.now)
    else { return context.counts.refusedMessages += 1 }
    let isOutbound: Bool = identifier == nil
    let identifier: UInt64 = identifier ?? context.random.next()
    var features = HandshakeFeatures(
      name: mesh.options.name, nickname: mesh.options.nickname, uid: mesh.options.uid,
      connectionID: identifier, shortID: mesh.topology.own.shortID, isTrusting: false,
      overlays: nil,
      extensions: [])
    features.digests = mesh.options.offeredDigests.map(\.name).sorted()
    let names: [PeerName] = isOutbound ? [features.name, route.peer] : [route.peer, features.name]
    var handshake = PeerHandshake(
      identity, name: features.name, isInitiator: isOutbound,
      ephemeralKey: KeyPair(random: &context.random),
      prologue: Array("weft tunnel".utf8) + names.flatMap(\.octets) + identifier.bigEndianBytes,
      attachment: features.map.gob)
    let opening: [[UInt8]] = handshake.start()
    let expiry: MeshInstant = mesh.now.advanced(by: Self.handshakeTimeout)
    attempts[route] = Attempt(
      identifier: identifier, isOutbound: isOutbound, expiresAt: expiry, handshake: handshake,
      opening: opening)
    scheduleMaintenance(at: expiry)
    send(.begin, identifier, opening, on: route, &context)
  }

  mutating func respond(
    to message: RelayedMessage, on route: Route, _ mesh: MeshView, _ context: inout MeshContext
  ) {
    guard attempts[route]?.identifier != message.identifier else { return }
    // If both ends begin, the lower name wins. The peer may have missed our first message.
    if let own: Attempt = attempts[route], !own.opening.isEmpty, mesh.options.name < route.peer {
      return send(.begin, own.identifier, own.opening, on: route, &context)
    }
    beginHandshake(message.identifier, on: route, mesh, &context)
    proceed(with: message, on: route, &context)
  }

  mutating func proceed(with message: RelayedMessage, on route: Route, _ context: inout MeshContext)
  {
    guard attempts[route]?.identifier == message.identifier,
      var attempt: Attempt = attempts.removeValue(forKey: route),
      let judge: any PeerJudge = context.options.identity?.judge,
      let progress = try? attempt.handshake.receive(message.data, judge: judge)
    else { return }
    send(.proceed, attempt.identifier, progress.replies, on: route, &context)
    switch progress.result {
    case nil:
      attempt.opening = []
      attempts[route] = attempt
    case .accepted(let peer, let keys, let attachment):
      // The relay could answer with its own certificate.
      guard peer.name == route.peer, judge.limitedNickname(of: peer) == nil,
        let map = try? HandshakeFeatureMap(gob: attachment),
        let features = try? HandshakeFeatures(map), features.name == peer.name
      else { return context.counts.refusedMessages += 1 }
      // One end's keepalives serve both ends.
      let seconds: Int = max(60, 15 * tunnels.count) + (attempt.isOutbound ? 0 : 10)
      let tunnel = Tunnel(
        session: context.nextOutboundSession(), identifier: attempt.identifier, credential: peer,
        features: features, isOutbound: attempt.isOutbound,
        stream: TunnelStream(keys, keepalive: .seconds(seconds), now: context.now))
      open(tunnel, on: route, &context)
    case .refused(_, let refusal): log("tunnel refused", route, reason: refusal.reason, &context)
    case .refusedBy(let peer, let refusal):
      context.ownerEffects.append(.authentication(.refusedBy(peer, refusal)))
    }
  }

  private mutating func open(_ tunnel: Tunnel, on route: Route, _ context: inout MeshContext) {
    if let former: Tunnel = tunnels.updateValue(tunnel, forKey: route) {
      routeOfSession[former.session] = nil
      context.counts.renewals += 1
    } else {
      log("tunnel opened", route, &context)
    }
    routeOfSession[tunnel.session] = route
    let lifetime: Duration = context.options.handshakeLifetime(isFirst: tunnel.isOutbound)
    schedule[route] = (context.now.advanced(by: lifetime), Self.handshakeTimeout)
    scheduleMaintenance(at: context.now)
    context.ownerEffects.append(.authentication(.accepted(tunnel.credential)))
    outputs.append(.changed(route.peer))
  }
}
