// SPDX-License-Identifier: Apache-2.0

public import Inet
import Sealing

// Applies the judge's decisions to sessions.
extension MeshStateMachine {
  public var hasIdentity: Bool { options.identity != nil }

  /// Whether every session is encrypted, and so are frames outside trusted subnets.
  public var requiresEncryption: Bool { options.requiresEncryption }

  /// Whether a peer's gossip and frames are refused. A name can return with a key that the judge
  /// accepts.
  public func isRemoved(_ name: PeerName) -> Bool {
    standing(of: name) == .removed
      && sessionOfPeer[name].flatMap { connections[$0]?.credential } == nil
  }

  func standing(of name: PeerName) -> PeerStanding {
    options.identity?.judge.standing(of: name) ?? .unknown
  }

  // MARK: Inputs

  mutating func identityChanged(_ identity: MeshIdentity?) {
    let former: MeshIdentity? = options.identity
    options.identity = identity
    let hasNewKey: Bool = identity?.key.publicKey != former?.key.publicKey
    for session in sessions(where: { _ in true }) {
      if hasNewKey, connections[session]?.canUpgrade == false {
        let problem: String = "this host's key has changed; reconnecting"
        end(session, SessionCloseReason(refusal: .credential, problem: problem))
      }
      if let identity { connections[session]?.codec.setJudge(identity.judge) }
      review(session)
      offerUpgrade(on: session)
    }
    reviewRelayedPeers(hasNewKey: hasNewKey)
    reviewDirectPeers(hasNewCredential: hasNewKey)
    if hasNewKey || identity?.credential != former?.credential {
      dialScheduler.retryAll(now: now)
      isPlanNeeded = true
    }
    isForwardingStale = true
  }

  mutating func passwordsDropped() {
    // Without a key, dropping the password would open the mesh.
    guard hasIdentity, options.passwords != nil else { return }
    options.passwords = nil
    for session in sessions(where: { $0.peering != nil }) { review(session) }
    relayed.deadline = now
    reviewDirectPeers(hasNewCredential: false)
  }

  // MARK: Judging

  /// Closes a session that is no longer acceptable, or sets the deadline for its upgrade.
  private mutating func review(_ session: SessionIdentifier) {
    guard let connection: MeshConnection = connections[session] else { return }
    if let peer: PeerCredential = connection.credential {
      guard let refusal = options.identity?.judge.refusal(of: peer, on: .review) else { return }
      send(.overlayControl, [0, SessionUpgrade.refusalSubTag] + refusal.bytes, on: session)
      return endRefused(session, .refused(peer, refusal, dialed: connection.dialed))
    }
    guard let peering = connection.peering else { return }
    if let problem: String = objectionWithoutKey(to: peering.features.name, connection) {
      return end(session, SessionCloseReason(refusal: .credential, problem: problem))
    }
    let deadline: MeshInstant? =
      standing(of: peering.features.name) == .certified
      ? peering.upgrade.deadline ?? now.advanced(by: SessionUpgrade.grace) : nil
    connections[session]?.peering?.upgrade.deadline = deadline
    deadlineChanged(of: session)
  }

  /// Returns why a new session with these features must not become a connection.
  func objection(to features: HandshakeFeatures, _ connection: MeshConnection) -> String? {
    if let peer: PeerCredential = connection.credential {
      return peer.name == features.name
        ? nil : "the peer calls itself \(features.name), but its certificate is for \(peer.name)"
    }
    // Version 2 does not authenticate the header, but does authenticate the features.
    if connection.codec.offersNoise, features.highestVersion ?? 0 >= SessionFramer.noiseVersion {
      return "both hosts have keys, but the protocol version was lowered in transit; check for "
        + "middleboxes between the two hosts"
    }
    if standing(of: features.name) == .certified { return Self.keyRequired(of: features.name) }
    return objectionWithoutKey(to: features.name, connection)
  }

  private func objectionWithoutKey(to name: PeerName, _ connection: MeshConnection) -> String? {
    guard hasIdentity else { return nil }
    if standing(of: name) == .removed { return "\(name) was removed from the cluster" }
    let isAllowed: Bool =
      connection.codec.sessionKey == nil ? !requiresEncryption : options.passwords != nil
    return isAllowed ? nil : SessionError.keyMismatch(isOurs: true).description
  }

  static func keyRequired(of name: PeerName) -> String {
    "\(name) has a certificate, but the peer of that name did not prove its key; restore the key "
      + "on that host, or remove the host and invite it again"
  }

  /// Handles the notice that a neighbour's judge no longer accepts this host.
  mutating func receiveRefusal(_ data: ArraySlice<UInt8>, on session: SessionIdentifier) {
    guard let peer = connections[session]?.credential, let refusal = PeerRefusal(data) else {
      return counts.overlays.badControls += 1
    }
    endRefused(session, .refusedBy(peer, refusal))
  }

  /// Reports a refusal by either end and closes the session.
  mutating func endRefused(_ session: SessionIdentifier, _ outcome: AuthenticationOutcome) {
    var outcome: AuthenticationOutcome = outcome
    var ending = SessionCloseReason(refusal: .credential, problem: "")
    switch outcome {
    case .accepted: return
    case .refused(let peer, _, _) where peer.key == options.identity?.key.publicKey,
      .refusedBy(let peer, _) where peer.key == options.identity?.key.publicKey:
      return end(session, SessionCloseReason(refusal: .selfConnection, problem: Self.selfProblem))
    case .refused(let peer, let refusal, _):
      outcome = .refused(peer, refusal, dialed: connections[session]?.dialed)
      ending.problem = "this host refuses the peer: \(refusal.reason)"
      ending.remedy = options.identity?.judge.remedy(for: refusal)
      ending.isRemoval = refusal.isRemoval
    case .refusedBy(_, let refusal):
      ending.problem = "the peer refuses this host: \(refusal.reason)"
      ending.remedy = options.identity?.judge.remedy(for: refusal)
    }
    ownerEffects.append(.authentication(outcome))
    end(session, ending)
  }

  // MARK: Reports

  /// How each other peer is authenticated, and how unicast frames to that peer are protected.
  public var protection: [PeerName: PeerProtection] {
    let encrypted = Set(forwarding.neighbours.filter(\.isEncrypted).map(\.name))
    return forwarding.peers.reduce(into: [:]) { all, peer in
      var protection = PeerProtection(authentication: .unauthenticated, frames: .blocked)
      if let connection = sessionOfPeer[peer.name].flatMap({ connections[$0] }),
        connection.codec.sessionKey != nil
      {
        protection.authentication = connection.credential == nil ? .password : .key
      }
      if let hop: PeerName = peer.nextHop {
        protection.frames =
          !encrypted.contains(hop) ? .clear : hop == peer.name ? .encrypted : .hopByHop
      }
      if peer.nextHop != nil, peer.nextHop != peer.name, let keys = forwarding.endToEnd[peer.name] {
        if keys.sealing != nil {
          protection = PeerProtection(authentication: .key, frames: .endToEnd)
        } else if keys.isRequired {
          protection.frames = .blocked
        }
      }
      if let one: DirectPeer = direct.peers[peer.name], paths.tables[peer.name]?.directPath != nil {
        let hasKey: Bool = standing(of: peer.name) == .certified && one.upgradeDeadline == nil
        protection = PeerProtection(authentication: hasKey ? .key : .password, frames: .encrypted)
      }
      all[peer.name] = protection
    }
  }
}

extension MeshStateMachine.Options {
  /// Whether every session is encrypted, and so are frames outside trusted subnets.
  public var requiresEncryption: Bool { passwords != nil || identity?.acceptsOpenPeers == false }
}

extension MeshConnection {
  /// Whether the session relies on a password alone, and so survives a change of this host's key.
  fileprivate var canUpgrade: Bool {
    credential == nil && passwords != nil && (peering != nil || !codec.offersNoise)
  }
}
