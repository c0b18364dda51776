// SPDX-License-Identifier: Apache-2.0

import Components
import Inet
import Logging
import Membership
import MeshAPI

/// One step from a version of the membership to the next.
struct RosterChange {
  let before: Enrolment
  private(set) var after: Enrolment
  private(set) var added: [SignedRecord]
  /// The names of the retired hosts that no other host has.
  private(set) var vacatedNames: Set<PeerName> = []
  private var retired: [HostIdentity: RetirementCause]
  let isEmpty: Bool

  /// `edit` returns the records that it has added.
  init(
    of enrolment: Enrolment, retiring due: [HostIdentity: RetirementCause], now: Int,
    _ edit: (inout Enrolment) -> [SignedRecord]
  ) {
    var next: Enrolment = enrolment
    var records: [SignedRecord] = edit(&next)
    retired = due
    if !records.isEmpty { for host in next.displacedHosts { retired[host] = .replaced } }
    if !retired.isEmpty {
      next.roster.forget(retired.keys)
      records = records.filter(next.roster.contains)
    }
    next.merge([], now: now)
    isEmpty = records.isEmpty && due.isEmpty && next.grants == enrolment.grants
    (before, after, added) = (enrolment, next, records)
    guard isLasting || !retired.isEmpty else { return }
    let gone = Set<PeerName>(before.otherEphemeralHosts.map(\.name))
      .subtracting(next.roster.hosts.map(\.name))
    after.contacts.removeAll { next.roster.isRevoked($0.name) || gone.contains($0.name) }
    vacatedNames = gone
  }

  /// False if only ephemeral hosts have come or gone.
  var isLasting: Bool { !added.allSatisfy(\.isForgettable) || after.grants != before.grants }

  func log(to logger: Logger) {
    for grant in after.sortedGrants where before.grants[grant.id] != grant {
      let host: String = after.grantees(now: 0)[grant.id] ?? ""
      let names: String = grant.networks.map(\.name).joined(separator: ", ")
      logger.notice("host limited", metadata: ["host": "\(host)", "networks": "\(names)"])
    }
    if before.roster.root != after.roster.root { logger.notice("the root key was replaced") }
    for host in after.roster.members.symmetricDifference(before.roster.members) {
      var metadata: Logger.Metadata = ["host": "\(host.title)", "id": "\(host.id)"]
      metadata["cause"] = retired[host].map { .string($0.rawValue) }
      let ending: Logger.Message = retired[host] == nil ? "member removed" : "member retired"
      logger.notice(after.roster.isMember(host) ? "member added" : ending, metadata: metadata)
    }
  }
}

extension Enrolment {
  /// The other ephemeral hosts whose names have passed to a new key.
  fileprivate var displacedHosts: Set<HostIdentity> {
    roster.ephemeralHosts.filter {
      $0 != host && !roster.isMember($0) && !roster.members(named: $0.name).isEmpty
    }
  }
}

extension Roster {
  /// Decodes an operator's records, and checks that this roster would accept all of them.
  func checkedRecords(_ bytes: [UInt8]) throws(ControlPlaneError) -> [SignedRecord] {
    var roster: Roster = self
    let records: [SignedRecord]? = try? RecordBundle(bytes: bytes).records
    _ = roster.merge(records ?? [])
    guard let records, records.allSatisfy(roster.contains) else {
      throw .request(
        RequestValidationError(
          "the records are not valid in this cluster", field: "records",
          accepted: "records that the cluster's current root key has signed"))
    }
    guard removed.isSubset(of: roster.removed),
      roster.root == root || members.isSubset(of: roster.hosts)
    else {
      throw .request(
        RequestValidationError(
          "a host has joined or was removed since the new root key was made", field: "records",
          accepted: "a new replacement: run the command again"))
    }
    return records
  }
}
