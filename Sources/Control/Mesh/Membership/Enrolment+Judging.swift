// SPDX-License-Identifier: Apache-2.0

package import Inet

/// Why a host is not accepted. The reason reads correctly on both hosts.
package struct Refusal: Error, Equatable, Sendable {
  /// The raw values are sent to peers.
  package enum Cause: UInt8, Sendable {
    case invalid = 1
    case otherCluster, removed, expired, used, withdrawn, closed, nameTaken, rootReplaced
    /// The judging host cannot admit the peer, but another member may.
    case cannotAdmit
  }

  package let cause: Cause
  package let reason: String

  /// What ends a refusal; nil if the reason says so, or if another member may still admit the host.
  package static func remedy(for cause: Cause?) -> String? {
    cause == .cannotAdmit || cause == .nameTaken ? nil : "a new token from 'weft invite'"
  }

  package init(_ cause: Cause, _ reason: String) {
    self.cause = cause
    self.reason = reason
  }
}

extension Enrolment {
  package enum Verdict: Sendable {
    /// The peer is a member. Merge the records, so that it is listed and removable without gossip.
    case member([SignedRecord])
    /// The host may join. Pass the certificate and its ticket to `admit`.
    case newcomer([SignedRecord])
  }

  /// Judges a peer that has proved possession of `key`. Only newcomers depend on `now`.
  ///
  /// `isReview` is true for a running session, after the roster has changed. `awaitsRing` is true
  /// if this host allocates addresses and has no ring yet. `absent` has the ephemeral members that
  /// are unreachable.
  package func judge(
    name: PeerName, key: PublicKey, credential: [UInt8], now: Int, isReview: Bool = false,
    awaitsRing: Bool = false, absent: Set<PeerName> = []
  ) throws(Refusal) -> Verdict {
    func isPeer(_ host: HostIdentity) -> Bool { host.name == name && host.handshakeKey == key }
    if let peer = roster.members(named: name).first(where: isPeer) {
      if !roster.ownsName(peer) { try Self.checkName(of: peer, in: roster) }
      if !isReview, let records = renewal(of: peer, in: credential, now: now) {
        return .newcomer(records)
      }
      return .member([])
    }
    if let removed = roster.removed.first(where: isPeer) {
      throw Refusal(.removed, "\(removed.title) was removed from the cluster")
    }
    let records: [SignedRecord] = try parse(credential)
    if let expiry: Refusal = ownExpiry(now: now, awaitsRing: awaitsRing) {
      throw Refusal(.cannotAdmit, expiry.reason)
    }
    // The token vouches for its contacts, whose chains may be too long for a credential.
    if contacts.contains(where: { $0.name == name && name != .unknown && $0.accepts(key) }),
      !hasJoined
    {
      return .member([])
    }
    var trial: Roster = roster
    let added: [SignedRecord] = trial.merge(records)
    guard let certificate = records.first(where: { $0.subject.map(isPeer) == true }),
      let peer = certificate.subject, trial.contains(certificate)
    else {
      throw roster.successions.isEmpty
        ? Refusal(.invalid, "\(name) has no valid certificate for its name and key")
        : Refusal(.rootReplaced, "\(name) was invited under a root key that has been replaced")
    }
    if peer.isEphemeral { try checkEphemeral(peer, in: trial, now: now, absent: absent) }
    if trial.isMember(peer) {
      if isMember { try checkFounders(among: added, in: trial, now: now, awaitsRing: awaitsRing) }
      try Self.checkName(of: peer, in: trial)
      // A succession alone would void the other members, so it has to arrive by gossip.
      guard trial.root == roster.root else { return .member([]) }
      // A limited host can sign any number of further certificates with its ticket.
      return .member(peer.isLimited ? trial.chain(of: peer) : added)
    }
    guard !host.isEphemeral else {
      throw Refusal(.cannotAdmit, "\(host.title) is ephemeral, and only permanent hosts admit")
    }
    if !peer.isEphemeral { try Self.checkTerms(of: certificate, in: trial, now: now) }
    guard trial.isMember(host) else {
      throw Refusal(.cannotAdmit, "neither \(host.title) nor \(peer.title) is a member yet")
    }
    // Under a root that only the peer has shown, no name looks taken and no ticket used.
    guard !peer.isLimited || trial.root == roster.root else {
      throw Refusal(.cannotAdmit, "\(host.title) has not yet heard of the new root key")
    }
    guard !isReview || !roster.contains(certificate) else {
      throw Refusal(.cannotAdmit, "the host that admitted \(peer.title) was removed")
    }
    return .newcomer(trial.withTicket(certificate))
  }

  /// Countersigns a newcomer's certificate, and returns the records that are new to the roster.
  /// A limited host admits nobody: it only carries the newcomer's handshake to a full member.
  package mutating func admit(_ records: [SignedRecord], now: Int = 0) -> [SignedRecord] {
    guard host.kind == .permanent else { return [] }
    let admissions: [SignedRecord] = records.compactMap { record in
      guard let peer: HostIdentity = record.subject else { return nil }
      let statement: Statement =
        peer.isEphemeral
        ? .ephemeralAdmission(record.id, generation: nextGeneration(of: peer.name, now: now))
        : .admission(record.id, isLimited: peer.isLimited)
      return SignedRecord(statement, by: keys.signing)
    }
    return roster.merge(records + admissions)
  }

  private func parse(_ credential: [UInt8]) throws(Refusal) -> [SignedRecord] {
    guard let bundle = try? RecordBundle(bytes: credential) else {
      throw Refusal(.invalid, "the certificate is malformed")
    }
    guard bundle.cluster == roster.cluster else {
      throw Refusal(
        .otherCluster,
        "\(host.title) has a token or certificate of another cluster "
          + "(\(fingerprint(of: roster.cluster)), not \(fingerprint(of: bundle.cluster)))")
    }
    return bundle.records
  }

  /// No member has checked the terms of a founding certificate that is new to the cluster.
  private func checkFounders(
    among added: [SignedRecord], in trial: Roster, now: Int, awaitsRing: Bool
  ) throws(Refusal) {
    let ignoresExpiry: Bool = mayLackEarlierMembers(now: now, awaitsRing: awaitsRing)
    for record in added where trial.ticket(record.signer)?.terms.isFounding == true {
      do throws(Refusal) {
        try Self.checkTerms(of: record, in: trial, now: ignoresExpiry ? 0 : now)
      } catch {
        guard error.cause == .expired, awaitsRing, bootstrapTicket != nil else { throw error }
        // The roster that lists the peer may still be on its way.
        throw Refusal(.cannotAdmit, error.reason)
      }
    }
  }

  /// Returns a text like "3 hours ago".
  static func age(_ seconds: Int) -> String {
    let (unit, length): (String, Int) =
      [("days", 86_400), ("hours", 3600), ("minutes", 60)].first { seconds >= 2 * $0.1 } ?? ("s", 1)
    return "\(seconds / length) \(unit) ago"
  }

  private static func checkTerms(
    of certificate: SignedRecord, in roster: Roster, now: Int
  ) throws(Refusal) {
    guard let peer = certificate.subject, let ticket = roster.ticket(certificate.signer),
      !roster.removed.contains(peer)
    else { throw Refusal(.removed, "the certificate has been revoked") }
    try checkIsOpen(ticket, for: peer, in: roster, now: now)
    try checkName(of: peer, in: roster)
  }

  static func checkIsOpen(
    _ ticket: Ticket, for peer: HostIdentity, in roster: Roster, now: Int
  ) throws(Refusal) {
    let invitation: String = "the invitation of \(peer.title)"
    switch roster.state(of: ticket, for: peer, now: now) {
    case .open: break
    case .closed:
      throw Refusal(.closed, "\(invitation) was closed when a host that had used it was removed")
    case .withdrawn: throw Refusal(.withdrawn, "\(invitation) was withdrawn")
    case .used:
      let user: String = roster.users(of: ticket).first { $0 != peer }?.title ?? ""
      throw Refusal(.used, "\(invitation) was already used by \(user)")
    case .expired:
      let seconds: Int = now - (ticket.terms.expiry ?? now)
      throw Refusal(.expired, "\(invitation) expired \(age(seconds)) by the member's clock")
    }
  }

  static func checkName(of peer: HostIdentity, in roster: Roster) throws(Refusal) {
    guard let other = roster.members(named: peer.name).first(where: { $0 != peer }) else { return }
    let remedy: String =
      other.isEphemeral ? "wait until it is retired" : "run 'weft remove \(other.id)' first"
    throw Refusal(
      .nameTaken,
      "the peer name \(peer.name) belongs to member \(other.nickname) (machines with the same "
        + "/etc/machine-id get the same default name): if that host still exists, join with "
        + "another --name; otherwise \(remedy)")
  }
}
