// SPDX-License-Identifier: Apache-2.0

import Inet

extension MeshConnection {
  /// Whether the peer uses a password that we accept but cannot decrypt our primary one.
  var hasOtherPassword: Bool {
    guard credential == nil, let shown = codec.peerPassword, peering?.reauthentication == nil else {
      return false
    }
    return shown != passwords?.primary
  }

  static let otherPasswordAdvice =
    "the passwords are not byte-identical, which Weave Net routers require; check for a trailing "
    + "newline"
}

// Password rotation and frame key updates.
extension SessionMachine {
  // MARK: Inputs

  /// Rekeys because a neighbour's receive key is close to its usage limit.
  mutating func keyUsed(_ peer: PeerName, _ overlay: OverlayKind, _ context: inout MeshContext) {
    guard let session = sessionOfPeer[peer] else { return }
    withOverlay(of: session, &context) { $0.keyUsed(overlay, now: $1) }
  }

  /// Applies new passwords to the existing connections.
  mutating func passwordsChanged(_ context: inout MeshContext) {
    for session in all(where: { $0.peering != nil }) { syncPasswords(session, &context) }
  }

  /// Reauthenticates a connection with the current password. Without peer support, closes it if its
  /// password is no longer accepted.
  mutating func syncPasswords(_ session: SessionIdentifier, _ context: inout MeshContext) {
    guard let connection = connections[session], connection.credential == nil,
      let passwords = context.options.passwords
    else { return }
    if connection.peering?.reauthentication != nil {
      withReauthentication(of: session, &context) { $0.setRing(passwords, now: $1) }
    } else if connection.codec.authentication.map(passwords.accepts) != true
      || connection.codec.peerPassword.map(passwords.accepts) != true
    {
      let problem =
        connection.codec.authentication == nil
        ? """
        this host has a password now, but the connection is unencrypted; set the same password \
        on both hosts
        """
        : "this host no longer accepts the connection's password, and the peer cannot change "
          + "passwords while connected; give that peer the new password"
      end(session, SessionCloseReason(refusal: .password, problem: problem), &context)
    }
  }

  /// Dispatches an overlay control message to an upgrade, to reauthentication or to an overlay.
  mutating func receiveControl(
    _ payload: [UInt8], on session: SessionIdentifier, _ context: inout MeshContext
  ) {
    switch payload.dropFirst().first {
    case AddressReflection.querySubTag: return reflect(on: session, isRequested: true, &context)
    case AddressReflection.reportSubTag:
      return receiveReflection(payload.dropFirst(2), on: session, &context)
    case PathMessage.subTag: return receivePathMessage(payload.dropFirst(2), on: session, &context)
    case Self.floodInterestSubTag:
      return receiveFloodInterest(payload.dropFirst(2), on: session, &context)
    case SessionUpgrade.subTag: return receiveUpgrade(payload.dropFirst(2), on: session, &context)
    case SessionUpgrade.refusalSubTag:
      return receiveRefusal(payload.dropFirst(2), on: session, &context)
    default: break
    }
    if let message = payload.dropFirst().first.flatMap(TCPFallback.Message.init) {
      return receive(message, payload.dropFirst(2), on: session, &context)
    }
    guard payload.count >= 2, Reauthentication.prove...Reauthentication.unknown ~= payload[1],
      connections[session]?.peering?.reauthentication != nil
    else { return withOverlay(of: session, &context) { $0.receiveControl(payload, now: $1) } }
    var isUnderstood = true
    withReauthentication(of: session, &context) { reauthentication, now in
      let effects = reauthentication.receive(payload[1], Array(payload.dropFirst(2)), now: now)
      isUnderstood = effects != nil
      return effects ?? []
    }
    if !isUnderstood { context.counts.overlays.badControls += 1 }
  }

  // MARK: Key exchange

  /// Holds back a key exchange message until the data plane has installed the key.
  mutating func hold(
    _ payload: [UInt8], on session: SessionIdentifier, _ context: inout MeshContext
  ) {
    // A later offer or confirmation for the same overlay supersedes the earlier one.
    heldKeyControls.removeAll { $0.session == session && $0.payload.prefix(2) == payload.prefix(2) }
    heldKeyControls.append((session, payload))
    context.areKeysAwaited = true
  }

  /// Sends the held key messages once the data plane has installed the keys. `except` lists peers
  /// whose keys did not fit.
  mutating func keysRead(except: Set<PeerName>, _ context: inout MeshContext) {
    let held = heldKeyControls
    heldKeyControls = []
    for (session, payload) in held {
      let peer = connections[session]?.peering?.features.name
      // Only offers must keep waiting; confirmations are safe to send.
      if payload[1] != OverlayControlMessageType.keyConfirmed, peer.map(except.contains) == true {
        heldKeyControls.append((session, payload))
      } else {
        send(.overlayControl, payload, on: session, &context)
      }
    }
  }

  // MARK: Effects

  mutating func withReauthentication(
    of session: SessionIdentifier, _ context: inout MeshContext,
    _ work: (inout Reauthentication, MeshInstant) -> [Reauthentication.Effect]
  ) {
    guard var reauthentication = connections[session]?.peering?.reauthentication else { return }
    let effects = work(&reauthentication, context.now)
    connections[session]?.peering?.reauthentication = reauthentication
    for effect in effects {
      switch effect {
      case .send(let subTag, let data):
        // Overlay index 0 always exists.
        send(.overlayControl, [0, subTag] + data, on: session, &context)
      case .rekeyed(let key, let generation):
        withOverlay(of: session, &context) { $0.rebase(key, generation: generation, now: $1) }
      case .failed(let problem):
        end(session, SessionCloseReason(refusal: .password, problem: problem), &context)
      }
    }
    deadlineChanged(of: session)
  }

  // MARK: New connections

  /// Creates a connection's password rotation state, or returns nil if it is unsupported.
  mutating func reauthentication(
    _ features: HandshakeFeatures, _ connection: MeshConnection, _ context: inout MeshContext
  ) -> Reauthentication? {
    guard features.canReauthenticate, let key = connection.codec.sessionKey,
      let password = connection.codec.authentication, let passwords = connection.passwords
    else { return nil }
    return Reauthentication(
      sessionKey: key, own: context.options.name, remote: features.name,
      isOutbound: connection.isOutbound,
      ring: passwords, authentication: password, shown: connection.codec.peerPassword,
      seed: context.randomSeed())
  }

  /// Returns an unused value for the upper 16 bits of SPIs, or nil if none is left.
  mutating func freeIdentifierPrefix(_ context: inout MeshContext) -> UInt16? {
    let taken = Set(connections.values.compactMap { $0.peering?.overlay.identifierPrefix })
    guard taken.count < Int(UInt16.max) else { return nil }
    var prefix = UInt16(truncatingIfNeeded: context.random.next())
    while prefix == 0 || taken.contains(prefix) { prefix &+= 1 }
    return prefix
  }
}
