// SPDX-License-Identifier: Apache-2.0

package import Inet
import Sealing

// Ephemeral hosts. Their records are stored and gossiped apart from the others, because versions
// before 0.7.0 discard everything that comes with an unknown record.
extension Enrolment {
  private static let ephemeralMagic = Array("weft ephemeral hosts 1\n".utf8)

  // MARK: Storage

  /// The whole roster, with a SHA-256 checksum; nil if the other files have all records.
  package var ephemeralFile: [UInt8]? {
    let bundle: RecordBundle = roster.bundle
    guard bundle.hasEphemeralTags else { return nil }
    let content: [UInt8] = Self.ephemeralMagic + bundle.bytes
    return content + SHA256.digest(of: content)
  }

  /// Ignores a file that an older version has left behind when the host changed clusters.
  package mutating func merge(ephemeralFile: [UInt8]) throws(MembershipError) {
    var reader: ByteReader = try Self.reader(of: ephemeralFile, after: Self.ephemeralMagic)
    let bundle = try RecordBundle(&reader)
    try reader.finish()
    if bundle.cluster == roster.cluster { roster.merge(bundle.records) }
  }

  // MARK: Joining

  /// Checks an ephemeral peer that is not in the roster. It may have been retired, so its ticket
  /// must be open even if it presents an admission.
  func checkEphemeral(
    _ peer: HostIdentity, in trial: Roster, now: Int, absent: Set<PeerName>
  ) throws(Refusal) {
    do throws(Refusal) {
      guard let ticket: Ticket = trial.tickets(of: peer).first else {
        throw Refusal(
          .rootReplaced, "\(peer.title) was invited under a root key that has been replaced")
      }
      try Self.checkIsOpen(ticket, for: peer, in: trial, now: now)
      let isVacant: Bool =
        absent.contains(peer.name)
        && roster.members(named: peer.name).allSatisfy { $0.tenure == peer.tenure }
      if !isVacant { try Self.checkName(of: peer, in: roster) }
    } catch {
      // Any other host may just not have heard of the peer yet.
      throw host.kind == .permanent && isMember ? error : Refusal(.cannotAdmit, error.reason)
    }
  }

  /// Unix time, raised if needed to exceed the generation of the host that has the name.
  func nextGeneration(of name: PeerName, now: Int) -> Int {
    let former: [Int] = roster.members(named: name).map(roster.generation)
    return min(max(now, (former.max() ?? 0) + 1), 1 << 56 - 1)
  }

  // MARK: Returning

  package func hasOpenTicket(_ peer: HostIdentity, now: Int) -> Bool {
    roster.tickets(of: peer).contains { roster.state(of: $0, for: peer, now: now) == .open }
  }

  /// Returns this ephemeral host as an applicant with another open token of its cluster, or nil.
  /// The keys stay, so that a removal still applies.
  package func renewed(with token: Token, now: Int) -> Enrolment? {
    guard host.isEphemeral, token.ticket.kind == .ephemeral, !isFrom(token),
      token.roster.cluster == roster.cluster, !roster.isRemoved(host)
    else { return nil }
    var next = Enrolment(token: token, name: host.name, nickname: host.nickname, keys: keys)
    next.roster = roster
    next.roster.forget([host])
    next.roster.merge(token.roster.bundle.records)
    next.contacts += contacts.filter { !token.contacts.contains($0) }
    next.grants = grants
    return next.hasOpenTicket(next.host, now: now) ? next : nil
  }

  /// Returns the records to admit if an ephemeral member applies with another open ticket.
  func renewal(of member: HostIdentity, in credential: [UInt8], now: Int) -> [SignedRecord]? {
    guard member.isEphemeral, host.kind == .permanent,
      let records: [SignedRecord] = try? RecordBundle(bytes: credential).records,
      let certificate: SignedRecord = records.first(where: { $0.subject != nil }),
      let peer: HostIdentity = certificate.subject, peer.isEphemeral, peer.tenure != member.tenure,
      peer.name == member.name, peer.handshakeKey == member.handshakeKey
    else { return nil }
    var trial: Enrolment = self
    trial.roster.merge(records)
    guard trial.isMember, trial.roster.contains(certificate), trial.hasOpenTicket(peer, now: now)
    else { return nil }
    return trial.roster.withTicket(certificate)
  }

  // MARK: Leaving

  /// `uid` identifies this run of the daemon in the mesh, so the farewell is void in a later one.
  package func farewell(uid: UInt64) -> RosterMessage {
    .farewell(host.name, signature: keys.signing.signature(of: farewellText(of: host, uid: uid)))
  }

  /// Returns the ephemeral member that has signed a farewell.
  package func signer(
    ofFarewell signature: [UInt8], named name: PeerName, uid: UInt64
  ) -> HostIdentity? {
    roster.members(named: name).first {
      $0.isEphemeral
        && SigningKey.isValid(signature, of: farewellText(of: $0, uid: uid), by: $0.signingKey)
    }
  }

  private func farewellText(of host: HostIdentity, uid: UInt64) -> [UInt8] {
    [UInt8](fields: [
      Array("weft membership 1 farewell\0".utf8), roster.cluster, host.bytes,
      .init(number: Int(truncatingIfNeeded: uid), width: 8),
    ])
  }
}
