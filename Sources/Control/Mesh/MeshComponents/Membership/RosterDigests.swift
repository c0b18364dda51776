// SPDX-License-Identifier: Apache-2.0

import Membership
import Mesh

/// The digests of one version of the membership, which take a pass over all records to compute.
struct RosterDigests {
  /// The SHA-256 digest of all records and grants, as polls compare it.
  let whole: [UInt8]
  /// Of the records that versions before 0.6.0 have too.
  let members: GossipDigest
  /// Empty without limited hosts.
  let grants: GossipDigest
  let hasLimitedHosts: Bool

  init(_ enrolment: Enrolment?) {
    let bundle: RecordBundle? = enrolment?.roster.bundle
    let ordinary: [UInt8] = bundle?.withoutLimitedHosts.digest ?? []
    hasLimitedHosts = bundle?.hasLimitedHosts == true
    whole = hasLimitedHosts ? enrolment?.digest ?? [] : ordinary
    (members, grants) = (Self.spread(ordinary), Self.spread(hasLimitedHosts ? whole : []))
  }

  /// Spreads a SHA-256 digest over four buckets.
  private static func spread(_ digest: [UInt8]) -> GossipDigest {
    var result = GossipDigest()
    for (index, byte) in digest.enumerated() {
      result.insert(UInt64(byte) << (index % 8 * 8), into: UInt8(index / 8))
    }
    return result
  }
}
