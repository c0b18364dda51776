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
extension MeshStateMachine {
  // MARK: Inputs

  /// Rekeys because a neighbour's receive key is close to its usage limit.
  mutating func keyUsed(_ peer: PeerName, _ overlay: OverlayKind) {
    guard let session = sessionOfPeer[peer] else { return }
    withOverlay(of: session) { $0.keyUsed(overlay, now: $1) }
  }

  /// Applies new passwords to future sessions and, where supported, to existing connections.
  mutating func passwordsChanged(_ passwords: PasswordRing) {
    guard passwords != options.passwords else { return }
    let isNew: Bool = passwords.primary != options.password
    options.passwords = passwords
    reviewDirectPeers(hasNewCredential: isNew)
    for session in sessions(where: { $0.peering != nil }) { syncPasswords(session) }
  }

  /// Reauthenticates a connection with the current password. Without peer support, closes it if its
  /// password is no longer accepted.
  mutating func syncPasswords(_ session: SessionIdentifier) {
    guard let connection = connections[session], connection.credential == nil,
      let passwords = options.passwords
    else { return }
    if connection.peering?.reauthentication != nil {
      withReauthentication(of: session) { $0.setRing(passwords, now: $1) }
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
      end(session, SessionCloseReason(refusal: .password, problem: problem))
    }
  }

  /// Dispatches an overlay control message to an upgrade, to reauthentication or to an overlay.
  mutating func receiveControl(_ payload: [UInt8], on session: SessionIdentifier) {
    switch payload.dropFirst().first {
    case AddressReflection.querySubTag: return reflect(on: session, isRequested: true)
    case AddressReflection.reportSubTag: return receiveReflection(payload.dropFirst(2), on: session)
    case PathMessage.subTag: return receivePathMessage(payload.dropFirst(2), on: session)
    case SessionUpgrade.subTag: return receiveUpgrade(payload.dropFirst(2), on: session)
    case SessionUpgrade.refusalSubTag: return receiveRefusal(payload.dropFirst(2), on: session)
    default: break
    }
    if let message = payload.dropFirst().first.flatMap(TCPFallback.Message.init) {
      return receive(message, payload.dropFirst(2), on: session)
    }
    guard payload.count >= 2, Reauthentication.prove...Reauthentication.unknown ~= payload[1],
      connections[session]?.peering?.reauthentication != nil
    else { return withOverlay(of: session) { $0.receiveControl(payload, now: $1) } }
    var isUnderstood = true
    withReauthentication(of: session) { reauthentication, now in
      let effects = reauthentication.receive(payload[1], Array(payload.dropFirst(2)), now: now)
      isUnderstood = effects != nil
      return effects ?? []
    }
    if !isUnderstood { counts.overlays.badControls += 1 }
  }

  // MARK: Key exchange

  /// Holds back a key exchange message until the data plane has installed the key.
  mutating func hold(_ payload: [UInt8], on session: SessionIdentifier) {
    // A later offer or confirmation for the same overlay supersedes the earlier one.
    heldKeyControls.removeAll { $0.session == session && $0.payload.prefix(2) == payload.prefix(2) }
    heldKeyControls.append((session, payload))
    areKeysAwaited = true
  }

  /// Sends the held key messages once the data plane has installed the keys. `except` lists peers
  /// whose keys did not fit.
  mutating func keysRead(except: Set<PeerName>) {
    relayedKeysInstalled(except: except)
    directKeysInstalled(except: except)
    let held = heldKeyControls
    heldKeyControls = []
    for (session, payload) in held {
      let peer = connections[session]?.peering?.features.name
      // Only offers must keep waiting; confirmations are safe to send.
      if payload[1] != OverlayControlMessageType.keyConfirmed, peer.map(except.contains) == true {
        heldKeyControls.append((session, payload))
      } else {
        send(.overlayControl, payload, on: session)
      }
    }
  }

  // MARK: Effects

  mutating func withReauthentication(
    of session: SessionIdentifier,
    _ work: (inout Reauthentication, MeshInstant) -> [Reauthentication.Effect]
  ) {
    guard var reauthentication = connections[session]?.peering?.reauthentication else { return }
    let effects = work(&reauthentication, now)
    connections[session]?.peering?.reauthentication = reauthentication
    for effect in effects {
      switch effect {
      case .send(let subTag, let data):
        // Overlay index 0 always exists.
        send(.overlayControl, [0, subTag] + data, on: session)
      case .rekeyed(let key, let generation):
        withOverlay(of: session) { $0.rebase(key, generation: generation, now: $1) }
      case .failed(let problem):
        end(session, SessionCloseReason(refusal: .password, problem: problem))
      }
    }
    deadlineChanged(of: session)
  }

  // MARK: New connections

  /// Creates a connection's password rotation state, or returns nil if it is unsupported.
  mutating func reauthentication(
    _ features: HandshakeFeatures, _ connection: MeshConnection
  ) -> Reauthentication? {
    guard features.canReauthenticate, let key = connection.codec.sessionKey,
      let password = connection.codec.authentication, let passwords = connection.passwords
    else { return nil }
    return Reauthentication(
      sessionKey: key, own: options.name, remote: features.name, isOutbound: connection.isOutbound,
      ring: passwords, authentication: password, shown: connection.codec.peerPassword,
      seed: randomSeed())
  }

  /// Returns 32 cryptographically random bytes.
  mutating func randomSeed() -> [UInt8] {
    (0..<4).flatMap { _ in random.next().bigEndianBytes }
  }

  /// Returns an unused value for the upper 16 bits of SPIs, or nil if none is left.
  mutating func freeIdentifierPrefix() -> UInt16? {
    let taken = Set(connections.values.compactMap { $0.peering?.overlay.identifierPrefix })
    guard taken.count < Int(UInt16.max) else { return nil }
    var prefix = UInt16(truncatingIfNeeded: random.next())
    while prefix == 0 || taken.contains(prefix) { prefix &+= 1 }
    return prefix
  }
}
