// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Sealing

/// The private key that signs a cluster's invitations and removals.
package struct RootKey: Sendable {
  private let key: SigningKey
  /// The successions that lead from the cluster's first root to this key.
  private let lineage: RecordBundle
  /// For tokens that are made without a running member.
  package let settings: ClusterSettings

  package var cluster: PublicKey { lineage.cluster }

  /// The contents of the key file.
  package var text: String {
    """
    # The root key of Weft cluster \(fingerprint(of: cluster)). Keep this file secret.
    \(Armour.rootKey.encode([UInt8](fields: [key.exportSeed(), lineage.bytes, settings.bytes])))

    """
  }
}

extension RootKey {
  /// Creates a cluster.
  package init(settings: ClusterSettings, random: inout some RandomNumberGenerator) {
    key = SigningKey(seed: random.seed())
    lineage = RecordBundle(cluster: key.publicKey, records: [])
    self.settings = settings
  }

  package init(text: [UInt8]) throws(MembershipError) {
    var reader = ByteReader(try Armour.rootKey.decode(text))
    key = SigningKey(seed: try reader.key())
    lineage = try RecordBundle(&reader)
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
      lineage.records.count > roster.successions.count
        ? "this host has not heard of the new root key yet: check 'weft hosts'"
        : "this root key has been replaced: give the current key with --root-key")
  }

  package func invite(
    _ terms: Ticket.Terms, settings: ClusterSettings? = nil, contacts: [Contact] = [],
    random: inout some RandomNumberGenerator
  ) -> Token {
    let secret = SigningKey(seed: random.seed())
    let ticket = Ticket(key: secret.publicKey, terms: terms)
    var roster = Roster(lineage)
    roster.merge([SignedRecord(.ticket(ticket), by: key)])
    return Token(
      roster: roster, ticket: ticket, key: secret, settings: settings ?? self.settings,
      contacts: Array(contacts.prefix(Token.contactCountMax)))
  }

  package func withdraw(_ ticket: Ticket) -> SignedRecord {
    SignedRecord(.withdrawal(ticket: ticket.key), by: key)
  }

  /// Records that must be published together, and their consequences.
  package struct Change: Sendable {
    package let records: [SignedRecord]
    /// The hosts that stay members only because the change certifies them anew.
    package let recertified: Set<HostIdentity>
    /// The recertified hosts that a removed host could have created. The operator must confirm
    /// these hosts before the records are published.
    package let doubtful: Set<HostIdentity>
  }

  /// Removes hosts, closes their tickets, and certifies the members that depended on either.
  package func remove(_ hosts: Set<HostIdentity>, from roster: Roster, now: Int) -> Change {
    let removals: [SignedRecord] = hosts.map {
      SignedRecord(.removal($0, tickets: roster.tickets(of: $0).map(\.key)), by: key)
    }
    var after: Roster = roster
    after.merge(removals)
    let dependants: Set<HostIdentity> = roster.members.subtracting(after.members).subtracting(hosts)
    // Any member would admit the only user of a single-host invitation that is still valid.
    let doubtful: Set<HostIdentity> = dependants.filter { host in
      !after.tickets(of: host).contains {
        !$0.terms.isReusable && after.state(of: $0, for: host, now: now) == .open
      }
    }
    return Change(
      records: removals + dependants.map { SignedRecord(.certificate($0), by: key) },
      recertified: dependants, doubtful: doubtful)
  }

  /// Creates the next root, which certifies all members but `hosts`. Every ticket becomes void.
  package func replace(
    in roster: Roster, removing hosts: Set<HostIdentity> = [], holder: HostIdentity?,
    random: inout some RandomNumberGenerator
  ) -> (root: RootKey, change: Change) {
    let next = SigningKey(seed: random.seed())
    let succession = SignedRecord(.succession(root: next.publicKey, holder: holder), by: key)
    let kept: Set<HostIdentity> = roster.members.subtracting(hosts)
    let statements: [Statement] =
      kept.map { .certificate($0) }
      + roster.hosts.subtracting(kept).map { .removal($0, tickets: []) }
    let lineage = RecordBundle(cluster: cluster, records: roster.successions + [succession])
    let records: [SignedRecord] = lineage.records + statements.map { SignedRecord($0, by: next) }
    return (
      RootKey(key: next, lineage: lineage, settings: settings),
      Change(records: records, recertified: kept, doubtful: kept)
    )
  }
}
