// SPDX-License-Identifier: Apache-2.0

import Inet
import Presence

/// The ephemeral hosts with which a limited host may exchange frames. It knows no loans, and so
/// relies on the permanent members, whose last word holds while they are away.
struct VouchedHosts {
  private var byMember: [PeerName: Set<PeerName>] = [:]

  mutating func replace(_ hosts: [PeerName], of member: PeerName, in presence: PresenceTable) {
    byMember = byMember.filter { presence.isPresent($0.key) }
    byMember[member] = Set(hosts)
  }

  /// Empty until a permanent member has spoken.
  func unconfirmed(in presence: PresenceTable) -> Set<PeerName> {
    byMember.isEmpty ? [] : presence.ephemeral.subtracting(byMember.values.joined())
  }
}
