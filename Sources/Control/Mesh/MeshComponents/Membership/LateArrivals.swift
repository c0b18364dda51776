// SPDX-License-Identifier: Apache-2.0

import APICore
import Inet
import Logging
import Membership

/// The ephemeral hosts that have entered a permanent host's roster after their invitation ended.
///
/// Gossip does not check tickets, and retirement leaves no tombstone. A member that has missed a
/// retirement and gets no ruling therefore brings the host back. That cannot be told from a host
/// whose join was not heard of in time, so the operator decides.
struct LateArrivals {
  /// How long a newcomer takes to learn of the ephemeral hosts, including those in doubt.
  private static let learningSeconds: Int = 60

  private var hosts: Set<HostIdentity> = []
  private var learningSecondsLeft: Int

  init(_ enrolment: Enrolment?) {
    learningSecondsLeft = enrolment?.hasJoined == true ? 0 : Self.learningSeconds
  }

  mutating func tick(_ enrolment: Enrolment) {
    learningSecondsLeft =
      enrolment.hasJoined ? max(0, learningSecondsLeft - 1) : Self.learningSeconds
  }

  mutating func track(
    _ change: RosterChange, _ inquiry: ReturnInquiry, unixTime: Int, logger: Logger
  ) {
    hosts = hosts.filter(change.after.roster.isMember)
    guard change.after.host.kind == .permanent, learningSecondsLeft == 0, !change.added.isEmpty
    else { return }
    let before: Roster = change.before.roster
    for host in change.after.otherEphemeralHosts.subtracting(change.before.otherEphemeralHosts)
    where change.after.roster.isMember(host) {
      // After a downtime, only the ends that this host has stored are certain to precede a join.
      let time: Int = inquiry.mayHaveMissed(host, delay: Self.learningSeconds) ? 0 : unixTime
      let tickets: [Ticket] = before.tickets(of: host)
      guard !tickets.isEmpty, !change.before.hasOpenTicket(host, now: time) else { continue }
      hosts.insert(host)
      logger.warning(
        "member added after its invitation ended",
        metadata: ["host": "\(host.title)", "id": "\(host.id)"])
    }
  }

  var problem: String? {
    hosts.map(\.nickname).sorted().abridged.map {
      "another member has brought in ephemeral hosts whose invitation had already ended: \($0); "
        + "they may have returned after their retirement: run 'weft remove' for each one that "
        + "should stay out, or restart weftd to accept them"
    }
  }
}
