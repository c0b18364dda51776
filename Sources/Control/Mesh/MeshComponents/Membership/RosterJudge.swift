// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Membership
internal import Mesh

/// Answers the mesh's questions about peers from one version of the roster.
struct RosterJudge: PeerJudge {
  let enrolment: Enrolment
  /// Whether to accept only the members that the token names. A newcomer knows no removals, so a
  /// removed host could otherwise pose as the cluster.
  let requiresPin: Bool
  /// Returns Unix time in seconds.
  let wallClock: @Sendable () -> Int

  func refusal(of peer: PeerCredential, on occasion: JudgingOccasion) -> PeerRefusal? {
    do throws(Refusal) {
      _ = try verdict(on: peer, isReview: occasion == .review)
      guard requiresPin, occasion == .handshake, !enrolment.isPinned(peer.key) else { return nil }
      throw Refusal(
        .cannotAdmit, "the token of \(enrolment.host.title) does not name \(peer.name) as a member")
    } catch {
      var refusal = PeerRefusal(code: error.cause.rawValue, reason: error.reason)
      refusal.isRemoval = error.cause == .removed
      return refusal
    }
  }

  func verdict(on peer: PeerCredential, isReview: Bool) throws(Refusal) -> Enrolment.Verdict {
    try enrolment.judge(
      name: peer.name, key: peer.key, credential: peer.credential, now: wallClock(),
      isReview: isReview)
  }

  func remedy(for refusal: PeerRefusal) -> String? {
    Refusal.remedy(for: Refusal.Cause(rawValue: refusal.code)).map {
      "to join, the refused host needs \($0)"
    }
  }

  func standing(of name: PeerName) -> PeerStanding {
    if enrolment.roster.isRevoked(name) { return .removed }
    return enrolment.roster.members(named: name).isEmpty ? .unknown : .certified
  }
}
