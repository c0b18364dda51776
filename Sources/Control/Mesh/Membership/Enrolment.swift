// SPDX-License-Identifier: Apache-2.0

package import Inet
internal import Sealing

/// One host's persistent membership state.
package struct Enrolment: Sendable {
  private static let magic = Array("weft membership 1\n".utf8)

  package let keys: HostKeys
  package let host: HostIdentity
  /// The certificate that the host signed with its token. The roster has it only after admission.
  let application: SignedRecord
  package let settings: ClusterSettings
  package var roster: Roster
  /// The members to dial: first those in the token, later the last known neighbours.
  package var contacts: [Contact]
  /// The grants of limited hosts and of their open invitations. A limited host has only its own.
  package internal(set) var grants: [Grant.ID: Grant] = [:]

  /// Signs the host's certificate. The result does not contain the token's secret.
  package init(token: Token, name: PeerName, nickname: String, keys: HostKeys) {
    self.keys = keys
    let limit: Ticket.Limit? = token.ticket.terms.limit
    host = HostIdentity(
      name: name, nickname: limit?.nickname ?? nickname, keys: keys, grant: limit?.grant,
      tenure: token.ticket.tenure)
    application = SignedRecord(.certificate(host), by: token.key)
    (settings, roster, contacts) = (token.settings, token.roster, token.contacts)
    if token.ticket.terms.isFounding { roster.merge([application]) }
  }

  package init(file: [UInt8], keys: HostKeys) throws(MembershipError) {
    var reader: ByteReader = try Self.reader(of: file, after: Self.magic)
    application = try SignedRecord(&reader)
    guard let host = application.subject, host.handshakeKey == keys.handshake.publicKey else {
      throw MembershipError("the certificate is for another host key")
    }
    (self.keys, self.host) = (keys, host)
    settings = try ClusterSettings(&reader)
    contacts = try reader.list(Contact.init)
    roster = Roster(try RecordBundle(&reader))
    if !reader.rest.isEmpty { roster.outranked = Set(try reader.list(HostIdentity.init)) }
    try reader.finish()
  }

  /// Verifies the first line and the checksum of a file.
  static func reader(of file: [UInt8], after magic: [UInt8]) throws(MembershipError) -> ByteReader {
    let content: [UInt8] = file.dropLast(32)
    guard content.starts(with: magic), SHA256.digest(of: content) == file.suffix(32) else {
      throw MembershipError("the file is damaged or from a newer version of Weft")
    }
    return ByteReader(Array(content.dropFirst(magic.count)))
  }

  /// Returns the kind of host whose `file` this is; nil if the file is damaged.
  package static func kind(file: [UInt8]) -> HostKind? {
    guard var reader = try? reader(of: file, after: magic) else { return nil }
    return (try? SignedRecord(&reader))?.statement.hostKind
  }

  /// Returns the peer name of the host whose `file` this is; nil if the file is damaged.
  package static func name(file: [UInt8]) -> PeerName? {
    guard var reader = try? reader(of: file, after: magic) else { return nil }
    return (try? SignedRecord(&reader))?.subject?.name
  }

  /// Everything but the keys, `limitedFile` and `ephemeralFile`, followed by a SHA-256 checksum.
  package var file: [UInt8] {
    let outranked: [[UInt8]] = roster.outranked.filter { !$0.isLimited }.map(\.bytes)
    let content = [UInt8](fields: [
      Self.magic, application.bytes, settings.bytes, .init(list: contacts.map(\.bytes)),
      roster.bundle.readable(upTo: .permanent).bytes,
      outranked.isEmpty ? [] : [UInt8](list: outranked),
    ])
    return content + SHA256.digest(of: content)
  }

  package var isMember: Bool { roster.isMember(host) }

  /// Whether the host has created the cluster, or a member has ever accepted the host.
  package var hasJoined: Bool {
    if isMember, roster.memberCount > 1 { return true }
    let hosts: Set<HostIdentity> = roster.hosts
    guard hosts.contains(host) else { return false }
    // Of retired hosts, only their ticket remains.
    return hosts.count > 1 || roster.rootHolder == host
      || roster.tickets.contains { $0.kind == .ephemeral }
  }

  /// Whether nothing lasting can depend on the host's identity. With a bootstrap token that has no
  /// address, a single host is a cluster.
  package var isDisposable: Bool {
    host.isEphemeral || !hasJoined && !(isMember && contacts.isEmpty)
  }

  package func isFrom(_ token: Token) -> Bool { application.signer == token.ticket.key }

  /// Returns the records to present in handshakes.
  ///
  /// A chain that is too long loses the links nearest to the root, which most hosts already know.
  package func credential(lengthMax: Int) -> [UInt8] {
    let own: [SignedRecord] = isMember ? roster.chain(of: host) : roster.withTicket(application)
    var room: Int = lengthMax - RecordBundle(cluster: roster.cluster, records: []).bytes.count
    let records: ArraySlice<SignedRecord> = (roster.successions.suffix(16) + own).prefix {
      room -= $0.bytes.count
      return room >= 0
    }
    return RecordBundle(cluster: roster.cluster, records: Array(records)).bytes
  }

  /// Whether the token named a member with this handshake key, or named no member.
  package func isPinned(_ key: PublicKey) -> Bool {
    contacts.isEmpty || contacts.contains { $0.accepts(key) }
  }
}
