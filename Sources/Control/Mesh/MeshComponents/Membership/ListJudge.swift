// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Membership
internal import Mesh
internal import MeshAPI

/// Answers the mesh's questions about peers from one version of `mesh.members_file`.
struct ListJudge: PeerJudge {
  let list: MemberList
  let ownName: PeerName
  /// False while this host also accepts a password or open peers.
  let requiresKeys: Bool

  func refusal(of peer: PeerCredential, on occasion: JudgingOccasion) -> PeerRefusal? {
    let member: MemberList.Member? = list.members[peer.name]
    if member?.key == peer.key { return nil }
    let reason: String =
      member == nil
      ? "\(peer.name) is not a listed member" : "another key is listed for \(peer.name)"
    return PeerRefusal(code: Refusal.Cause.cannotAdmit.rawValue, reason: reason)
  }

  func remedy(for refusal: PeerRefusal) -> String? {
    "the refused host needs a line with its key in the other host's mesh.members_file; on "
      + "Kubernetes, it needs a Node with the annotation weft.key"
  }

  /// An unlisted host counts as removed, or a member with an outdated list could relay its frames.
  func standing(of name: PeerName) -> PeerStanding {
    guard let member: MemberList.Member = list.members[name] else {
      return requiresKeys && name != ownName ? .removed : .unknown
    }
    return member.isPending && !requiresKeys ? .unknown : .certified
  }
}
