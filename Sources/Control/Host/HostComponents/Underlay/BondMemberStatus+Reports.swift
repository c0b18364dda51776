// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Forwarding
internal import HostAPI

extension BondMemberStatus {
  var report: BondReport.Member { BondReport.Member(device: device, state: state.rawValue) }

  /// Nil if the member carries frames or is ready to.
  var problem: Problem? {
    let condition: String
    switch state {
    case .active, .backup: return nil
    case .missing: condition = "is missing, and joins when it returns: \(reason ?? "")"
    case .down: condition = "has no link; check its cable and its switch port"
    case .negotiating:
      condition = "has a link, but no LACP partner; put its switch port into the port channel"
    }
    return Problem(.bondMemberDown, "the bond's member \(device) \(condition)")
  }
}
