// SPDX-License-Identifier: Apache-2.0

import Components
import Inet
import Membership
import Mesh
import MeshAPI
import Presence

/// Whether the cluster accepts this host, as far as its handshakes show.
struct OwnStanding {
  /// Why a member last refused this host; nil once a member has accepted this host.
  var refusal: PeerRefusal?
  /// Whether this ephemeral host has announced its end.
  var hasDeparted: Bool = false
  /// Whether this host has started without a store, and has met no other host since. Keys from
  /// before the first join list no other member, so their host divides the range alone.
  var isRestoredAlone: Bool = false
  /// The members that could not read this ephemeral host's certificate.
  private var outdated: Set<PeerName> = []

  private var cause: Refusal.Cause? { refusal.flatMap { Refusal.Cause(rawValue: $0.code) } }

  /// Whether dialling again can help. The name of a predecessor becomes free by itself.
  var mayBeAccepted: Bool { refusal == nil || cause == .nameTaken }

  var needsToken: Bool {
    !hasDeparted && [.expired, .withdrawn, .closed, .rootReplaced].contains(cause)
  }

  mutating func record(
    _ outcome: AuthenticationOutcome, _ judge: RosterJudge, in presence: PresenceTable
  ) {
    let enrolment: Enrolment = judge.enrolment
    let isEphemeral: Bool = enrolment.host.isEphemeral
    switch outcome {
    case .accepted(let peer):
      // Hosts that were retired together still accept each other.
      let isFellow: Bool = isEphemeral && presence.ephemeral.contains(peer.name)
      if !isFellow, judge.limitedNickname(of: peer) == nil { refusal = nil }
      outdated.remove(peer.name)
    case .refusedBy(let peer, let reason)
    where isEphemeral && reason.code == Refusal.Cause.invalid.rawValue:
      outdated.insert(peer.name)
    // The member that refuses will hear of this host from the one that accepts it.
    case .refusedBy(_, let reason)
    where isEphemeral && reason.code != Refusal.Cause.removed.rawValue
      && presence.connected.contains(where: enrolment.isPermanent):
      break
    case .refusedBy(let peer, let reason) where reason.code != Refusal.Cause.cannotAdmit.rawValue:
      // A member that believes itself removed starts no containers.
      if !enrolment.isMember || judge.limitedNickname(of: peer) == nil { refusal = reason }
    case .refused(_, let reason, let dialed)
    where reason.code == Refusal.Cause.otherCluster.rawValue:
      if dialed != nil || !judge.requiresKeys, !enrolment.hasJoined { refusal = reason }
    default: break
    }
  }

  var departureNotice: String? {
    guard hasDeparted else { return nil }
    return "this host has left its cluster by 'weft retire': restart weftd to join again"
  }

  var restoreProblem: String? {
    guard isRestoredAlone else { return nil }
    return "this host has started with its keys but without a store, and knows no other member: if "
      + "the cluster has other hosts, run 'weft connect ADDRESS' with one of them before you start "
      + "containers, whose addresses could otherwise be in use; if not, restart weftd"
  }

  func outdatedProblem(_ roster: Roster, _ directory: MemberDirectory) -> String? {
    let names: [String] = outdated.filter { !roster.isRevoked($0) }.map { name in
      roster.members(named: name).first.map { directory.nickname(of: $0, in: roster) } ?? "\(name)"
    }
    return names.sorted().abridged.map {
      "members refuse this host because it is ephemeral: \($0); upgrade them to Weft 0.7.0 or later"
    }
  }
}
