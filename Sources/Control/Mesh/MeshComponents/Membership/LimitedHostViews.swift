// SPDX-License-Identifier: Apache-2.0

import Components
import Inet
import Membership
import Presence

/// The limited hosts, and the ephemeral hosts with which they may not exchange frames.
struct LimitedHostViews {
  /// As last announced to the other components.
  private(set) var hosts: [LimitedHost] = []
  /// As in `Event.unconfirmedHosts`. A member hears this from IPAM, and a limited host derives it.
  var unconfirmed: Set<PeerName> = []
  var vouched = VouchedHosts()

  /// Announces changed grants. Returns whether there are views to replace.
  mutating func track(_ enrolment: Enrolment, now: Int, _ outbox: inout EventOutbox) -> Bool {
    let former: [LimitedHost] = hosts
    hosts = enrolment.limitedHosts(now: now)
    if hosts != former { outbox.emit(.grants(hosts)) }
    return !hosts.isEmpty || !former.isEmpty
  }

  mutating func refuseUnvouchedHosts(in presence: PresenceTable, _ outbox: inout EventOutbox) {
    let names: Set<PeerName> = vouched.unconfirmed(in: presence)
    if names != unconfirmed { outbox.emit(.unconfirmedHosts(names)) }
    unconfirmed = names
  }
}
