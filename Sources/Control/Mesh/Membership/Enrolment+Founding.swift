// SPDX-License-Identifier: Apache-2.0

// A bootstrap token makes its host a member without any other host, so the roster alone does not
// show whether the host is part of a running cluster. An address ring does: `awaitsRing` is true on
// a host that allocates addresses and has no ring yet.
extension Enrolment {
  /// The ticket of the host's token, if that is a bootstrap token under the current root key.
  package var bootstrapTicket: Ticket? {
    roster.ticket(application.signer).flatMap {
      $0.terms.isFounding && $0.terms.isReusable ? $0 : nil
    }
  }

  /// Returns a refusal if the host's bootstrap token expired before the host joined or started a
  /// cluster. Such a host accepts no peer and must not create a ring.
  package func ownExpiry(now: Int, awaitsRing: Bool) -> Refusal? {
    guard awaitsRing, let expiry: Int = bootstrapTicket?.terms.expiry, now >= expiry, !hasJoined
    else { return nil }
    return Refusal(
      .expired, "the invitation of \(host.title) expired \(Self.age(now - expiry)) by its own clock"
    )
  }

  /// Whether the host knows only hosts that may be as new as itself. It then cannot tell a
  /// latecomer from a member that joined before its token expired.
  func mayLackEarlierMembers(now: Int, awaitsRing: Bool) -> Bool {
    guard bootstrapTicket != nil, awaitsRing || !hasJoined else { return false }
    return roster.tickets.allSatisfy {
      $0.terms.isFounding && roster.state(of: $0, now: now) == .open
    }
  }
}
