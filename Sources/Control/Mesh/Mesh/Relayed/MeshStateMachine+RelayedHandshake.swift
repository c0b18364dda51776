// SPDX-License-Identifier: Apache-2.0

import Inet
import Sealing

/// What differs between the handshakes for end-to-end encryption and those for direct paths.
struct RelayedTerms {
  let peer: PeerName
  let channel: GossipChannel
  /// The start of the Noise prologue.
  let label: String
  let identity: MeshIdentity?
}

// Noise handshakes in gossip unicasts.
extension MeshStateMachine {
  mutating func beginHandshake(with peer: inout RelayedPeer, _ terms: RelayedTerms) {
    beginAttempt(random.next(), with: &peer, terms, isInitiator: true)
    peer.extendTimeout(backsOff: true, now: now)
  }

  mutating func receive(
    _ message: RelayedMessage, from peer: inout RelayedPeer, _ terms: RelayedTerms
  ) {
    switch message.kind {
    case .begin: respond(to: message, from: &peer, terms)
    case .proceed: proceed(with: message, from: &peer, terms)
    case .note: counts.unknownMessages += 1
    case .status:
      let lifetime: Duration = handshakeLifetime(isFirst: options.name < terms.peer)
      peer.receiveStatus(message, lifetime: lifetime, now: now)
    }
  }

  private mutating func beginAttempt(
    _ identifier: UInt64, with peer: inout RelayedPeer, _ terms: RelayedTerms, isInitiator: Bool
  ) {
    guard let identity: MeshIdentity = terms.identity else { return }
    let names: [PeerName] = isInitiator ? [options.name, terms.peer] : [terms.peer, options.name]
    let attachment: [UInt8] = RelayedSession.attachment(
      keyIdentifier: peer.takeKeyIdentifier(), suites: options.suites)
    var handshake = PeerHandshake(
      identity, name: options.name, isInitiator: isInitiator,
      ephemeralKey: KeyPair(random: &random),
      prologue: Array(terms.label.utf8) + names.flatMap(\.octets) + identifier.bigEndianBytes,
      attachment: attachment)
    let opening: [[UInt8]] = handshake.start()
    peer.attempt = RelayedPeer.Attempt(
      identifier: identifier, isInitiator: isInitiator, attachment: attachment,
      handshake: handshake, opening: opening)
    send(.begin, identifier, opening, terms)
  }

  private mutating func respond(
    to message: RelayedMessage, from peer: inout RelayedPeer, _ terms: RelayedTerms
  ) {
    guard peer.attempt?.identifier != message.identifier, peer.responses.take(now: now) else {
      return
    }
    // If both ends begin, the lower name wins. The peer may have missed our first message.
    if let own = peer.attempt, !own.opening.isEmpty, options.name < terms.peer {
      return send(.begin, own.identifier, own.opening, terms)
    }
    beginAttempt(message.identifier, with: &peer, terms, isInitiator: false)
    proceed(with: message, from: &peer, terms)
  }

  private mutating func proceed(
    with message: RelayedMessage, from peer: inout RelayedPeer, _ terms: RelayedTerms
  ) {
    guard peer.attempt?.identifier == message.identifier, var attempt = peer.attempt.take(),
      let judge = terms.identity?.judge,
      let progress = try? attempt.handshake.receive(message.data, judge: judge)
    else { return }
    send(.proceed, attempt.identifier, progress.replies, terms)
    // Anyone can send a first message, which therefore must not postpone a rekey.
    if message.kind != .begin || peer.current == nil {
      peer.extendTimeout(backsOff: false, now: now)
    }
    switch progress.result {
    case nil:
      attempt.opening = []
      peer.attempt = attempt
    case .accepted(let credential, let keys, let attachment):
      // A relay is a member too, and could answer with its own certificate.
      guard credential.name == terms.peer,
        let session = RelayedSession(
          identifier: attempt.identifier, own: options.name, peer: credential,
          key: keys.exportedKey, isInitiator: attempt.isInitiator,
          attachments: (attempt.attachment, attachment), now: now)
      else { return recordFailure(with: terms.peer, "invalid answer from \(credential.name)") }
      if peer.current != nil { counts.renewals += 1 }
      peer.add(session)
      areKeysAwaited = true
      if terms.channel == .relayed { ownerEffects.append(.authentication(.accepted(credential))) }
    case .refused(_, let refusal), .refusedBy(_, let refusal):
      recordFailure(with: terms.peer, refusal.reason)
    }
  }

  private mutating func recordFailure(with name: PeerName, _ problem: String) {
    record(
      .peers, .warning, "end-to-end handshake failed",
      ["peer": name.description, "problem": problem])
  }

  private mutating func send(
    _ kind: RelayedMessage.Kind, _ identifier: UInt64, _ messages: [[UInt8]], _ terms: RelayedTerms
  ) {
    let all = messages.map { RelayedMessage(kind: kind, identifier: identifier, data: $0) }
    emit(terms.channel, all.map(\.payload), to: .peer(terms.peer))
  }
}
