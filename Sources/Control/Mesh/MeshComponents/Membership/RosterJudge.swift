// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Inet
internal import Membership
internal import Mesh
internal import MeshAPI

/// Answers the mesh's questions about peers from one version of the roster.
struct RosterJudge: PeerJudge {
  let enrolment: Enrolment
  /// Whether to accept only the members that the token names. A newcomer knows no removals, so a
  /// removed host could otherwise pose as the cluster.
  let requiresPin: Bool
  /// Whether this host accepts only peers with keys. Otherwise, a limited host could omit its key.
  var requiresKeys: Bool = true
  /// Whether this host allocates addresses and has no ring yet.
  var awaitsRing: Bool = false
  /// The ephemeral members that are unreachable.
  var absent: Set<PeerName> = []
  /// Returns Unix time in seconds.
  let wallClock: @Sendable () -> Int

  func identity(acceptsOpenPeers: Bool) -> MeshIdentity {
    var identity = MeshIdentity(
      key: enrolment.keys.handshake,
      credential: enrolment.credential(lengthMax: MeshIdentity.credentialLengthMax), judge: self)
    identity.acceptsOpenPeers = acceptsOpenPeers
    identity.isLimited = enrolment.host.isLimited
    identity.eagerTargets = Set(enrolment.unpinnedPeers.map(\.description))
    return identity
  }

  func refusal(of peer: PeerCredential, on occasion: JudgingOccasion) -> PeerRefusal? {
    do throws(Refusal) {
      _ = try verdict(on: peer, isReview: occasion == .review)
      if let nickname: String = limitedNickname(of: peer) {
        return refusal(ofLimitedHost: nickname)
      }
      guard requiresPin, occasion == .handshake, !enrolment.isPinned(peer.key) else { return nil }
      throw Refusal(
        .cannotAdmit, "the token of \(enrolment.host.title) does not name \(peer.name) as a member")
    } catch {
      var refusal = PeerRefusal(code: error.cause.rawValue, reason: error.reason)
      refusal.isRemoval = error.cause == .removed
      return refusal
    }
  }

  /// Needs no pin, because a newcomer trusts a limited host with nothing.
  private func refusal(ofLimitedHost nickname: String) -> PeerRefusal? {
    guard enrolment.host.isLimited || !requiresKeys else { return nil }
    let cause: String =
      enrolment.host.isLimited
      ? "is limited too" : "accepts hosts without a key: run 'weft require-keys' there"
    return PeerRefusal(
      code: Refusal.Cause.cannotAdmit.rawValue,
      reason: "\(nickname) is a limited host, and \(enrolment.host.nickname) \(cause)")
  }

  var limitedHosts: Set<PeerName> { enrolment.roster.limitedNames }

  func limitedNickname(of peer: PeerCredential) -> String? {
    enrolment.limitedHost(name: peer.name, key: peer.key, credential: peer.credential)?.nickname
  }

  func verdict(on peer: PeerCredential, isReview: Bool) throws(Refusal) -> Enrolment.Verdict {
    try enrolment.judge(
      name: peer.name, key: peer.key, credential: peer.credential, now: wallClock(),
      isReview: isReview, awaitsRing: awaitsRing, absent: absent)
  }

  func remedy(for refusal: PeerRefusal) -> String? {
    Refusal.remedy(for: Refusal.Cause(rawValue: refusal.code)).map {
      "to join, the refused host needs \($0)"
    }
  }

  func isOverName(_ refusal: PeerRefusal) -> Bool {
    Refusal.Cause(rawValue: refusal.code) == .nameTaken
  }

  func standing(of name: PeerName) -> PeerStanding {
    if enrolment.roster.isRevoked(name) { return .removed }
    let hosts: [HostIdentity] = enrolment.roster.members(named: name)
    guard !hosts.isEmpty else { return .unknown }
    // Two limited hosts exchange nothing.
    let isOtherLimited: Bool = name != enrolment.host.name && hosts.allSatisfy(\.isLimited)
    return enrolment.host.isLimited && isOtherLimited ? .removed : .certified
  }
}
