// SPDX-License-Identifier: Apache-2.0

import HostAPI
import IPAMAPI
import MeshAPI

extension StatusReport {
  /// The reason a new container would get no connectivity; nil if the daemon is ready.
  package var notReadyReason: String? {
    guard underlay.state == .up else { return "the underlay is not up; see `weft status -v`" }
    if let retired = problemDetails?.first(where: { $0.code == .hostRetired }) {
      return retired.message
    }
    return mesh?.membership?.notReadyReason ?? allocation?.notReadyReason
  }

  /// Like `notReadyReason`, but nil for a full subnet, which no other daemon would cure.
  package var rolloutObstacle: String? {
    var status: StatusReport = self
    if allocation?.isFull == true { status.allocation?.obstacle = nil }
    return status.notReadyReason
  }
}

extension MembershipReport {
  var notReadyReason: String? {
    if state == .removed { return "this host was removed from the cluster" }
    if duplicate == true { return "a running member has this host's name; see `weft status`" }
    if termSeconds != nil, let refusal { return "the cluster refuses this host: \(refusal)" }
    // During a migration to keys, peers also accept a host that is no member.
    guard state == .joining, migration == nil else { return nil }
    return refusal.map { "the cluster refuses this host: \($0)" }
      ?? "no member has admitted this host yet; see `weft status connections`"
  }
}

extension AllocationReport {
  fileprivate var notReadyReason: String? {
    guard obstacle != nil || phase != .ready && phase != .idle else { return nil }
    let view: String = obstacle != nil && parts.isEmpty ? "connections" : "ipam"
    let reason: String = phase == .left ? phase.rawValue : obstacle ?? phase.rawValue
    return "cannot allocate addresses (\(reason)); see `weft status \(view)`"
  }
}
