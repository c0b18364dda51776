// SPDX-License-Identifier: Apache-2.0

import Inet
import Sealing

/// Runs Noise handshakes in gossip unicasts, for end-to-end encryption and for direct paths.
struct UnicastHandshake {
  let remote: PeerName
  let channel: GossipChannel
  /// The start of the Noise prologue.
  let label: String
  let identity: MeshIdentity?

  func begin(with peer: inout RelayedPeer, _ context: inout MeshContext) {
    beginAttempt(context.random.next(), with: &peer, isInitiator: true, &context)
    peer.extendTimeout(backsOff: true, now: context.now)
  }

  func receive(
    _ message: RelayedMessage, from peer: inout RelayedPeer, _ context: inout MeshContext
  ) {
    switch message.kind {
    case .begin: respond(to: message, from: &peer, &context)
    case .proceed: proceed(with: message, from: &peer, &context)
    case .note: context.counts.unknownMessages += 1
    case .status:
      let lifetime: Duration = context.options.handshakeLifetime(
        isFirst: context.options.name < remote)
      peer.receiveStatus(message, lifetime: lifetime, now: context.now)
    }
  }

  private func beginAttempt(
    _ identifier: UInt64, with peer: inout RelayedPeer, isInitiator: Bool,
    _ context: inout MeshContext
  ) {
    guard let identity else { return }
    let names: [PeerName] =
      isInitiator ? [context.options.name, remote] : [remote, context.options.name]
    let attachment: [UInt8] = RelayedSession.attachment(
      keyIdentifier: peer.takeKeyIdentifier(), suites: context.options.suites)
    var handshake = PeerHandshake(
      identity, name: context.options.name, isInitiator: isInitiator,
      ephemeralKey: KeyPair(random: &context.random),
      prologue: Array(label.utf8) + names.flatMap(\.octets) + identifier.bigEndianBytes,
      attachment: attachment)
    let opening: [[UInt8]] = handshake.start()
    peer.attempt = RelayedPeer.Attempt(
      identifier: identifier, isInitiator: isInitiator, attachment: attachment,
      handshake: handshake, opening: opening)
    send(.begin, identifier, opening, &context)
  }

  private func respond(
    to message: RelayedMessage, from peer: inout RelayedPeer, _ context: inout MeshContext
  ) {
    guard peer.attempt?.identifier != message.identifier, peer.responses.take(now: context.now)
    else {
      return
    }
    // If both ends begin, the lower name wins. The peer may have missed our first message.
    if let own = peer.attempt, !own.opening.isEmpty, context.options.name < remote {
      return send(.begin, own.identifier, own.opening, &context)
    }
    beginAttempt(message.identifier, with: &peer, isInitiator: false, &context)
    proceed(with: message, from: &peer, &context)
  }

  private func proceed(
    with message: RelayedMessage, from peer: inout RelayedPeer, _ context: inout MeshContext
  ) {
    guard peer.attempt?.identifier == message.identifier, var attempt = peer.attempt.take(),
      let judge = identity?.judge,
      let progress = try? attempt.handshake.receive(message.data, judge: judge)
    else { return }
    send(.proceed, attempt.identifier, progress.replies, &context)
    // Anyone can send a first message, which therefore must not postpone a rekey.
    if message.kind != .begin || peer.current == nil {
      peer.extendTimeout(backsOff: false, now: context.now)
    }
    switch progress.result {
    case nil:
      attempt.opening = []
      peer.attempt = attempt
    case .accepted(let credential, let keys, let attachment):
      // The data plane confines only the limited hosts in the roster.
      if judge.limitedNickname(of: credential) != nil, !judge.limitedHosts.contains(remote) {
        return recordFailure("the limited host \(credential.name) is not known yet", &context)
      }
      // A relay is a member too, and could answer with its own certificate.
      guard credential.name == remote,
        let session = RelayedSession(
          identifier: attempt.identifier, own: context.options.name, peer: credential,
          key: keys.exportedKey, isInitiator: attempt.isInitiator,
          attachments: (attempt.attachment, attachment), now: context.now)
      else { return recordFailure("invalid answer from \(credential.name)", &context) }
      if peer.current != nil { context.counts.renewals += 1 }
      peer.add(session)
      context.areKeysAwaited = true
      if channel == .relayed { context.ownerEffects.append(.authentication(.accepted(credential))) }
    case .refused(_, let refusal), .refusedBy(_, let refusal):
      recordFailure(refusal.reason, &context)
    }
  }

  private func recordFailure(_ problem: String, _ context: inout MeshContext) {
    context.record(
      .peers, .warning, "end-to-end handshake failed",
      ["peer": remote.description, "problem": problem])
  }

  private func send(
    _ kind: RelayedMessage.Kind, _ identifier: UInt64, _ messages: [[UInt8]],
    _ context: inout MeshContext
  ) {
    let all = messages.map { RelayedMessage(kind: kind, identifier: identifier, data: $0) }
    context.send(all.map(\.payload), on: channel, to: remote)
  }
}
