// SPDX-License-Identifier: Apache-2.0

internal import Sealing

/// The private key that signs a cluster's invitations and removals.
package struct RootKey: Sendable {
  private let key: SigningKey
  /// The root key replacements that lead from the cluster's first root to this key.
  private let successionChain: RecordBundle
  /// The cluster settings to put in tokens that are made without a running member.
  package let settings: ClusterSettings

  package var cluster: PublicKey { successionChain.cluster }

  /// The contents of the key file.
  package var text: String {
    let fields: [[UInt8]] = [key.exportSeed(), successionChain.bytes, settings.bytes]
    return """
      # The root key of Weft cluster \(fingerprint(of: cluster)). Keep this file secret.
      \(Armour.rootKey.encode([UInt8](fields: fields)))

      """
  }
}

extension RootKey {
  /// Creates a cluster.
  package init(settings: ClusterSettings, random: inout some RandomNumberGenerator) {
    key = SigningKey(seed: random.seed())
    successionChain = RecordBundle(cluster: key.publicKey, records: [])
    self.settings = settings
  }

  package init(text: [UInt8]) throws(MembershipError) {
    var reader = ByteReader(try Armour.rootKey.decode(text))
    key = SigningKey(seed: try reader.key())
    successionChain = try RecordBundle(&reader)
    settings = try ClusterSettings(&reader)
    try reader.finish()
  }

  /// Throws unless this key is the roster's current root.
  package func check(against roster: Roster) throws(MembershipError) {
    guard roster.cluster == cluster else {
      throw MembershipError(
        "the root key belongs to another cluster (\(fingerprint(of: cluster))): give the key of "
          + "cluster \(fingerprint(of: roster.cluster)) with --root-key")
    }
    guard roster.root != key.publicKey else { return }
    throw MembershipError(
      successionChain.records.count > roster.successions.count
        ? "this host has not heard of the new root key yet: check 'weft hosts'"
        : "this root key has been replaced: give the current key with --root-key")
  }

  package func invite(
    _ terms: Ticket.Terms, settings: ClusterSettings? = nil, contacts: [Contact] = [],
    random: inout some RandomNumberGenerator
  ) -> Token {
    let secret = SigningKey(seed: random.seed())
    let ticket = Ticket(key: secret.publicKey, terms: terms)
    var roster = Roster(successionChain)
    roster.merge([SignedRecord(.ticket(ticket), by: key)])
    return Token(
      roster: roster, ticket: ticket, key: secret, settings: settings ?? self.settings,
      contacts: Array(contacts.prefix(Token.contactCountMax)))
  }

  /// Records the members that a ticket's token names.
  package func pin(_ ticket: Ticket, to hosts: [HostIdentity]) -> SignedRecord {
    SignedRecord(.pins(ticket: ticket.key, hosts.map(\.handshakeKey)), by: key)
  }

  /// Returns the terms on which one limited host may join.
  package static func terms(
    limiting nickname: String, expiry: Int?, note: String, in roster: Roster,
    random: inout some RandomNumberGenerator
  ) -> Ticket.Terms {
    let used: [Grant.ID?] = roster.hosts.map(\.grant) + roster.tickets.map(\.terms.limit?.grant)
    var id: Grant.ID
    repeat { id = Grant.makeID(random: &random) } while used.contains(id)
    var terms = Ticket.Terms(expiry: expiry, note: note)
    terms.limit = Ticket.Limit(nickname: nickname.asLabel, grant: id)
    return terms
  }

  /// Withdraws a ticket. The known users of a founding ticket get certificates from the root.
  package func withdraw(_ ticket: Ticket, in roster: Roster) -> [SignedRecord] {
    let users: [HostIdentity] = ticket.terms.isFounding ? roster.users(of: ticket) : []
    return [SignedRecord(.withdrawal(ticket: ticket.key), by: key)]
      + users.filter(roster.isMember).map { SignedRecord(.certificate($0), by: key) }
  }

  /// Records that must be published together, and their consequences.
  package struct Change: Sendable {
    package let records: [SignedRecord]
    /// The hosts that the change certifies anew. A removed host could have created these hosts, so
    /// the operator must confirm them before the records are published.
    package let recertified: Set<HostIdentity>
  }

  /// Removes hosts, closes their tickets, and certifies the members that depended on either.
  package func remove(_ hosts: Set<HostIdentity>, from roster: Roster) -> Change {
    let removals: [SignedRecord] = hosts.map {
      SignedRecord(.removal($0, tickets: roster.tickets(of: $0).map(\.key)), by: key)
    }
    var after: Roster = roster
    after.merge(removals)
    // A withdrawal certifies a ticket's users without confirmation.
    let sharers: [HostIdentity] = hosts.flatMap(roster.tickets(of:))
      .filter { !roster.isClosed($0) }.flatMap(roster.users).filter(roster.isMember)
    let dependants: Set<HostIdentity> =
      roster.members.subtracting(after.members).union(sharers).subtracting(hosts)
    return Change(
      records: removals + dependants.map { SignedRecord(.certificate($0), by: key) },
      recertified: dependants)
  }

  /// Creates the next root, which certifies all members but `hosts`. Every ticket becomes void,
  /// and void certificates are forgotten.
  ///
  /// With `keepsLateRemovals`, this key and the former keys that could can still remove hosts. That
  /// is needed unless all remaining members have the same roster.
  package func replace(
    in roster: Roster, removing hosts: Set<HostIdentity> = [], holder: HostIdentity?,
    keepsLateRemovals: Bool,
    random: inout some RandomNumberGenerator
  ) -> (root: RootKey, change: Change) {
    let next = SigningKey(seed: random.seed())
    let holder: HostIdentity? = holder?.kind == .permanent ? holder : nil
    let succession = SignedRecord(.succession(root: next.publicKey, holder: holder), by: key)
    let kept: Set<HostIdentity> = roster.members.subtracting(hosts)
    let inForce: [PublicKey] = keepsLateRemovals ? roster.formerRootsInForce + [key.publicKey] : []
    var statements: [Statement] = kept.map { .certificate($0) }
    statements += roster.removed.union(hosts).map { .removal($0, tickets: []) }
    statements += inForce.map { .withdrawal(ticket: $0) }
    let successionChain = RecordBundle(cluster: cluster, records: roster.successions + [succession])
    let records: [SignedRecord] =
      successionChain.records + statements.map { SignedRecord($0, by: next) }
    return (
      RootKey(key: next, successionChain: successionChain, settings: settings),
      Change(records: records, recertified: kept)
    )
  }
}
