// SPDX-License-Identifier: Apache-2.0

import Inet
import Membership

/// What this host sends once its own admissions and grants are on disk. Until then, gossip serves
/// the earlier roster, so no host learns of a used invitation that a crash would open again.
///
/// The size is bounded by that of the roster.
struct WithheldGossip {
  /// The version of the key files that has all withheld decisions.
  var version: Int = 0
  /// For all hosts.
  var records: [SignedRecord] = []
  var rosterRecipients: Set<PeerName> = []
  /// Whether more than ephemeral hosts have changed.
  private(set) var isLasting: Bool = false

  mutating func track(_ change: RosterChange) {
    isLasting = isLasting || change.isLasting
    records = records.filter(change.after.roster.contains)
    rosterRecipients.subtract(change.vacatedNames)
  }
}
