// SPDX-License-Identifier: Apache-2.0

import Inet
import Sealing

// Applies the judge's decisions to sessions.
extension SessionMachine {
  func isRemoved(_ name: PeerName, by options: MeshStateMachine.Options) -> Bool {
    options.refuses(name, hasProvedKey: connection(with: name)?.credential != nil)
  }

  // MARK: Inputs

  mutating func identityChanged(hasNewKey: Bool, _ context: inout MeshContext) {
    for session in all(where: { _ in true }) {
      if hasNewKey, connections[session]?.canUpgrade == false {
        let problem: String = "this host's key has changed; reconnecting"
        end(session, SessionCloseReason(refusal: .credential, problem: problem), &context)
      }
      if let identity = context.options.identity {
        connections[session]?.codec.setJudge(identity.judge)
      }
      review(session, &context)
      offerUpgrade(on: session, &context)
    }
  }

  mutating func passwordsDropped(_ context: inout MeshContext) {
    for session in all(where: { $0.peering != nil }) { review(session, &context) }
  }

  // MARK: Judging

  /// Closes a session that is no longer acceptable, or sets the deadline for its upgrade.
  private mutating func review(_ session: SessionIdentifier, _ context: inout MeshContext) {
    guard let connection: MeshConnection = connections[session] else { return }
    if let peer: PeerCredential = connection.credential {
      guard let refusal = context.options.identity?.judge.refusal(of: peer, on: .review) else {
        return
      }
      send(
        .overlayControl, [0, SessionUpgrade.refusalSubTag] + refusal.bytes, on: session, &context)
      return endRefused(session, .refused(peer, refusal, dialed: connection.dialed), &context)
    }
    guard let peering = connection.peering else { return }
    if let problem: String = objectionWithoutKey(to: peering.features.name, connection, context) {
      return end(session, SessionCloseReason(refusal: .credential, problem: problem), &context)
    }
    let deadline: MeshInstant? =
      context.options.standing(of: peering.features.name) == .certified
      ? peering.upgrade.deadline ?? context.now.advanced(by: SessionUpgrade.grace) : nil
    connections[session]?.peering?.upgrade.deadline = deadline
    deadlineChanged(of: session)
  }

  /// Returns why a new session with these features must not become a connection.
  func objection(
    to features: HandshakeFeatures, _ connection: MeshConnection, _ context: MeshContext
  ) -> String? {
    if connection.isLimited, connection.isTrusting {
      return "a limited host inside mesh.trusted_subnets could forge the members' frames: narrow "
        + "those subnets, or move the host"
    }
    if let peer: PeerCredential = connection.credential {
      return peer.name == features.name
        ? nil : "the peer calls itself \(features.name), but its certificate is for \(peer.name)"
    }
    // Version 2 does not authenticate the header, but does authenticate the features.
    if connection.codec.offersNoise, features.highestVersion ?? 0 >= SessionFramer.noiseVersion {
      return "both hosts have keys, but the protocol version was lowered in transit; check for "
        + "middleboxes between the two hosts"
    }
    if context.options.standing(of: features.name) == .certified {
      return Self.keyRequired(of: features.name)
    }
    return objectionWithoutKey(to: features.name, connection, context)
  }

  private func objectionWithoutKey(
    to name: PeerName, _ connection: MeshConnection, _ context: MeshContext
  ) -> String? {
    guard context.options.hasIdentity else { return nil }
    if context.options.standing(of: name) == .removed {
      return "\(name) was removed from the cluster"
    }
    let isAllowed: Bool =
      connection.codec.sessionKey == nil
      ? !context.options.requiresEncryption : context.options.passwords != nil
    return isAllowed ? nil : SessionError.keyMismatch(isOurs: true).description
  }

  static func keyRequired(of name: PeerName) -> String {
    "\(name) has a certificate, but the peer of that name did not prove its key; restore the key "
      + "on that host, or remove the host and invite it again"
  }

  /// Handles the notice that a neighbour's judge no longer accepts this host.
  mutating func receiveRefusal(
    _ data: ArraySlice<UInt8>, on session: SessionIdentifier, _ context: inout MeshContext
  ) {
    guard let peer = connections[session]?.credential, let refusal = PeerRefusal(data) else {
      return context.counts.overlays.badControls += 1
    }
    endRefused(session, .refusedBy(peer, refusal), &context)
  }

  /// Reports a refusal by either end and closes the session.
  mutating func endRefused(
    _ session: SessionIdentifier, _ outcome: AuthenticationOutcome, _ context: inout MeshContext
  ) {
    var outcome: AuthenticationOutcome = outcome
    var ending = SessionCloseReason(refusal: .credential, problem: "")
    switch outcome {
    case .accepted: return
    case .refused(let peer, _, _) where peer.key == context.options.identity?.key.publicKey,
      .refusedBy(let peer, _) where peer.key == context.options.identity?.key.publicKey:
      return end(
        session, SessionCloseReason(refusal: .selfConnection, problem: Self.selfProblem), &context)
    case .refused(let peer, let refusal, _):
      outcome = .refused(peer, refusal, dialed: connections[session]?.dialed)
      ending.problem = "this host refuses the peer: \(refusal.reason)"
      ending.remedy = context.options.identity?.judge.remedy(for: refusal)
      ending.isOverName = context.options.identity?.judge.isOverName(refusal) == true
      ending.isRemoval = refusal.isRemoval
    case .refusedBy(_, let refusal):
      ending.problem = "the peer refuses this host: \(refusal.reason)"
      ending.remedy = context.options.identity?.judge.remedy(for: refusal)
      ending.isOverName = context.options.identity?.judge.isOverName(refusal) == true
    }
    context.ownerEffects.append(.authentication(outcome))
    end(session, ending, &context)
  }
}

extension MeshConnection {
  /// Whether the session relies on a password alone, and so survives a change of this host's key.
  fileprivate var canUpgrade: Bool {
    credential == nil && passwords != nil && (peering != nil || !codec.offersNoise)
  }
}
