// SPDX-License-Identifier: Apache-2.0

import Inet
import Sealing

/// The state of a Noise handshake inside a running session.
struct SessionUpgrade: Sendable {
  /// The first data byte of an upgrade message.
  enum Step: UInt8 {
    /// The accepting end has a new identity or judge, and asks the dialling end to begin.
    case request
    /// The first Noise message.
    case begin
    /// Any later handshake message.
    case proceed
    /// The accepting end has no identity.
    case decline
  }

  static let subTag: UInt8 = 0x86
  /// The sub-tag of a `PeerRefusal` after a review.
  static let refusalSubTag: UInt8 = 0x87
  /// How long a peer with a certificate may continue without proving its key.
  static let grace: Duration = .seconds(10)

  var handshake: PeerHandshake?
  /// Whether to begin again if the current handshake fails, because an identity has changed.
  var isRetryWanted: Bool = false
  /// The dialling end's choice for the generation of the new session key.
  var generation: UInt8 = 0
  /// When the session is closed unless it has been upgraded or renewed.
  var deadline: MeshInstant?
  /// When a session with keys needs another handshake; nil if the peer cannot renew it.
  var renewsAt: MeshInstant?
}

/// Accepts only the peer that a session has already authenticated.
private struct SamePeerJudge: PeerJudge {
  /// The name and key that the peer proved earlier in the session.
  let known: PeerCredential

  func refusal(of peer: PeerCredential, on occasion: JudgingOccasion) -> PeerRefusal? {
    peer.name == known.name && peer.key == known.key
      ? nil : PeerRefusal(code: 0, reason: "the key of \(known.name) changed during the session")
  }

  func standing(of name: PeerName) -> PeerStanding { .unknown }
}

// Authenticates a password session with host keys, and periodically replaces the secrets of a
// session with keys. Neither interrupts traffic.
//
// The prologue binds the handshake to the session key. Success therefore proves that no third party
// holds that key, even one that knows the password.
extension SessionMachine {
  mutating func scheduleRenewal(of session: SessionIdentifier, _ context: MeshContext) {
    guard let connection = connections[session], canRenew(connection, context) else { return }
    let lifetime: Duration = context.options.handshakeLifetime(isFirst: connection.isOutbound)
    connections[session]?.peering?.upgrade.renewsAt = context.now.advanced(by: lifetime)
    deadlineChanged(of: session)
  }

  mutating func renew(_ session: SessionIdentifier, _ context: inout MeshContext) {
    connections[session]?.peering?.upgrade.renewsAt = nil
    connections[session]?.peering?.upgrade.deadline = context.now.advanced(by: MeshTiming.silence)
    beginHandshake(on: session, &context)
  }

  private func canRenew(_ connection: MeshConnection, _ context: MeshContext) -> Bool {
    connection.credential != nil && context.options.renewsSessions
      && connection.peering?.features.extensions.contains(HandshakeFeatureFlag.renewal) == true
  }

  /// Begins or requests an upgrade if this host has an identity and the peer supports upgrades.
  mutating func offerUpgrade(on session: SessionIdentifier, _ context: inout MeshContext) {
    if connections[session]?.credential == nil { beginHandshake(on: session, &context) }
  }

  private mutating func beginHandshake(on session: SessionIdentifier, _ context: inout MeshContext)
  {
    guard context.options.hasIdentity, let connection: MeshConnection = upgradable(session, context)
    else { return }
    guard connection.isOutbound else { return send(.request, [[]], on: session, &context) }
    let isBusy: Bool = connection.peering?.upgrade.handshake != nil
    connections[session]?.peering?.upgrade.isRetryWanted = isBusy
    guard !isBusy else { return }
    // An upgrade is far from any generation that a concurrent password change can reach.
    let generation: UInt8 =
      connection.credential == nil
      ? (connection.peering?.reauthentication?.generation ?? 0) &+ 128
      : (connection.peering?.upgrade.generation ?? 0) &+ 1
    var handshake: PeerHandshake? = makeHandshake(
      in: connection, attachment: [generation], &context)
    send(.begin, handshake?.start() ?? [], on: session, &context)
    connections[session]?.peering?.upgrade.handshake = handshake
    connections[session]?.peering?.upgrade.generation = generation
  }

  mutating func receiveUpgrade(
    _ data: ArraySlice<UInt8>, on session: SessionIdentifier, _ context: inout MeshContext
  ) {
    guard let step = data.first.flatMap(SessionUpgrade.Step.init) else {
      return context.counts.overlays.badControls += 1
    }
    guard let connection: MeshConnection = upgradable(session, context) else { return }
    switch (step, connection.isOutbound) {
    case (.request, true): beginHandshake(on: session, &context)
    case (.decline, true): abandonUpgrade(on: session, &context)
    case (.begin, false):
      let handshake: PeerHandshake? = makeHandshake(in: connection, attachment: [], &context)
      connections[session]?.peering?.upgrade.handshake = handshake
      proceed(with: Array(data.dropFirst()), on: session, &context)
    case (.proceed, _): proceed(with: Array(data.dropFirst()), on: session, &context)
    default: context.counts.overlays.badControls += 1
    }
  }

  private func upgradable(_ session: SessionIdentifier, _ context: MeshContext) -> MeshConnection? {
    guard let connection: MeshConnection = connections[session],
      connection.credential == nil || canRenew(connection, context),
      connection.codec.sessionKey != nil, connection.peering?.features.highestVersion != nil
    else { return nil }
    return connection
  }

  private mutating func makeHandshake(
    in connection: MeshConnection, attachment: [UInt8], _ context: inout MeshContext
  ) -> PeerHandshake? {
    guard let identity = context.options.identity, let key = connection.codec.sessionKey else {
      return nil
    }
    let label = Array("weft upgrade".utf8)
    return PeerHandshake(
      identity, name: context.options.name, isInitiator: connection.isOutbound,
      ephemeralKey: KeyPair(random: &context.random),
      prologue: label + key.authenticator(of: label),
      attachment: attachment)
  }

  private mutating func proceed(
    with message: [UInt8], on session: SessionIdentifier, _ context: inout MeshContext
  ) {
    let known: (any PeerJudge)? = connections[session]?.credential.map(SamePeerJudge.init)
    guard let judge = known ?? context.options.identity?.judge,
      var handshake: PeerHandshake = connections[session]?.peering?.upgrade.handshake
    else {
      if connections[session]?.isOutbound == false { send(.decline, [[]], on: session, &context) }
      return abandonUpgrade(on: session, &context)
    }
    guard let progress = try? handshake.receive(message, judge: judge) else {
      let problem: String = SessionError.notAuthentic(isFirst: false).description
      return end(session, SessionCloseReason(refusal: .notAuthentic, problem: problem), &context)
    }
    connections[session]?.peering?.upgrade.handshake = handshake
    send(.proceed, progress.replies, on: session, &context)
    switch progress.result {
    case nil: return
    case .accepted(let peer, let keys, let attachment):
      return finishUpgrade(on: session, peer, keys, generation: attachment.first, &context)
    case .refused(let peer, let refusal):
      let dialed: UnderlaySocketAddress? = connections[session]?.dialed
      context.ownerEffects.append(.authentication(.refused(peer, refusal, dialed: dialed)))
    case .refusedBy(let peer, let refusal):
      // A renewal checks only the key, so a limited host could omit its certificate.
      let proven: PeerCredential = connections[session]?.credential ?? peer
      context.ownerEffects.append(.authentication(.refusedBy(proven, refusal)))
    }
    abandonUpgrade(on: session, &context)
  }

  private mutating func abandonUpgrade(on session: SessionIdentifier, _ context: inout MeshContext)
  {
    connections[session]?.peering?.upgrade.handshake = nil
    if connections[session]?.peering?.upgrade.isRetryWanted == true {
      offerUpgrade(on: session, &context)
    }
  }

  private mutating func finishUpgrade(
    on session: SessionIdentifier, _ peer: PeerCredential, _ keys: NoiseSession, generation: UInt8?,
    _ context: inout MeshContext
  ) {
    let isUpgrade: Bool = connections[session]?.credential == nil
    if isUpgrade { connections[session]?.credential = peer }
    guard let connection = connections[session], let peering = connection.peering else { return }
    if let problem: String = objection(to: peering.features, connection, context) {
      return end(session, SessionCloseReason(refusal: .credential, problem: problem), &context)
    }
    let generation: UInt8 = generation ?? peering.upgrade.generation
    connections[session]?.peering?.upgrade = SessionUpgrade(generation: generation)
    connections[session]?.peering?.reauthentication = nil
    if canRenew(connection, context),
      let bytes = try? connections[session]?.codec.replaceKeys(by: keys)
    {
      if !bytes.isEmpty { context.effects.append(.send(session, bytes)) }
      context.counts.renewals += 1
      scheduleRenewal(of: session, context)
    }
    withOverlay(of: session, &context) {
      $0.rebase(keys.exportedKey, generation: generation, now: $1)
    }
    guard isUpgrade else { return }
    outputs.append(.authenticated(peer.name))
    context.ownerEffects.append(.authentication(.accepted(peer)))
    context.record(
      .peers, .info, "connection authenticated by key", ["peer": peer.name.description])
  }

  private mutating func send(
    _ step: SessionUpgrade.Step, _ messages: [[UInt8]], on session: SessionIdentifier,
    _ context: inout MeshContext
  ) {
    for message in messages {
      send(
        .overlayControl, [0, SessionUpgrade.subTag, step.rawValue] + message, on: session, &context)
    }
  }
}
