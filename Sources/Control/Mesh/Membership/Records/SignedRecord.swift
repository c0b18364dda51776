// SPDX-License-Identifier: Apache-2.0

internal import Sealing

/// One decision about membership. The root signs every kind that names no other signer.
enum Statement: Sendable {
  /// Replaces the root key. `holder` is the member that stores the new key, if any.
  case succession(root: PublicKey, holder: HostIdentity?)
  case ticket(Ticket)
  /// Certifies a host's name and keys. Signed by a ticket or by the root.
  case certificate(HostIdentity)
  /// A member's countersignature of the certificate with this ID.
  case admission(SignedRecord.ID, isLimited: Bool = false)
  /// The same for an ephemeral host. Of two such hosts with one name, the higher generation wins.
  case ephemeralAdmission(SignedRecord.ID, generation: Int)
  /// Stops further admissions with a ticket, and voids the certificates of a founding ticket. With
  /// the key of a former root, it keeps that root's removals valid.
  case withdrawal(ticket: PublicKey)
  /// Ends a membership, and voids every certificate that the tickets have signed.
  case removal(HostIdentity, tickets: [PublicKey])
  /// The handshake keys of the members to which a ticket's token is pinned. Only for display.
  case pins(ticket: PublicKey, [PublicKey])

  /// The tag on the wire, and the label that separates the signatures of different kinds.
  ///
  /// A record depends only on records with lower tags, or on earlier successions.
  var kind: (tag: UInt8, label: String) {
    switch self {
    case .succession: (1, "succession")
    case .ticket: (2, "ticket")
    case .certificate: (3, "certificate")
    case .admission, .ephemeralAdmission: (4, "admission")
    case .withdrawal: (5, "withdrawal")
    case .removal: (6, "removal")
    case .pins: (7, "pins")
    }
  }

  var hostKind: HostKind {
    switch self {
    case .succession, .withdrawal: .permanent
    case .ticket(let ticket): ticket.kind
    case .certificate(let host), .removal(let host, _): host.kind
    case .admission(_, let isLimited): isLimited ? .limited : .permanent
    // Pins came with the same version.
    case .ephemeralAdmission, .pins: .ephemeral
    }
  }

  var isLimited: Bool { hostKind == .limited }

  fileprivate var wireTag: UInt8 { kind.tag | hostKind.rawValue }

  fileprivate var body: [UInt8] {
    switch self {
    case .succession(let root, let holder): root + (holder.map { [1] + $0.bytes } ?? [0])
    case .ticket(let ticket): ticket.bytes
    case .certificate(let host): host.bytes
    case .admission(let bytes, _), .withdrawal(let bytes): bytes
    case .removal(let host, let tickets): host.bytes + [UInt8](list: tickets)
    case .ephemeralAdmission(let id, let generation): id + [UInt8](number: generation, width: 7)
    case .pins(let ticket, let keys): ticket + [UInt8](list: keys)
    }
  }

  fileprivate init(_ reader: inout ByteReader) throws(MembershipError) {
    let tag = UInt8(try reader.number(width: 1))
    guard let kind = HostKind(rawValue: tag & 0xF0) else { throw .malformed }
    switch tag & 0x0F {
    case 1 where kind == .permanent:
      self = .succession(
        root: try reader.key(), holder: try reader.flag() ? try HostIdentity(&reader) : nil)
    case 2: self = .ticket(try Ticket(&reader, kind: kind))
    case 3: self = .certificate(try HostIdentity(&reader, kind: kind))
    case 4 where kind == .ephemeral:
      self = .ephemeralAdmission(try reader.key(), generation: try reader.number(width: 7))
    case 4: self = .admission(try reader.key(), isLimited: kind == .limited)
    case 5 where kind == .permanent: self = .withdrawal(ticket: try reader.key())
    case 6: self = .removal(try HostIdentity(&reader, kind: kind), tickets: try reader.keys())
    case 7 where kind == .ephemeral: self = .pins(ticket: try reader.key(), try reader.keys())
    default: throw .malformed
    }
  }

  fileprivate func message(by signer: PublicKey) -> [UInt8] {
    let label: String = hostKind.label + kind.label
    return [UInt8](fields: [Array("weft membership 1 \(label)\0".utf8), signer, body])
  }
}

/// A statement with its signer's key and signature. Parsing does not verify the signature.
///
/// A class, because a roster has each record in several indexes.
package final class SignedRecord: Sendable {
  /// The SHA-256 digest of the record without its signature, so signing twice adds no record.
  typealias ID = [UInt8]

  let statement: Statement
  let signer: PublicKey
  let id: ID
  let bytes: [UInt8]

  convenience init(_ statement: Statement, by key: SigningKey) {
    let signature: [UInt8] = key.signature(of: statement.message(by: key.publicKey))
    self.init(statement, signer: key.publicKey, signature: signature)
  }

  convenience init(_ reader: inout ByteReader) throws(MembershipError) {
    self.init(
      try Statement(&reader), signer: try reader.key(),
      signature: try reader.bytes(SigningKey.signatureLength))
  }

  private init(_ statement: Statement, signer: PublicKey, signature: [UInt8]) {
    let content = [UInt8](fields: [[statement.wireTag], statement.body, signer])
    self.statement = statement
    self.signer = signer
    id = SHA256.digest(of: content)
    bytes = content + signature
  }

  var hasValidSignature: Bool {
    SigningKey.isValid(
      bytes.suffix(SigningKey.signatureLength), of: statement.message(by: signer), by: signer)
  }

  /// The host that the record removes; nil for other kinds.
  var removed: HostIdentity? { if case .removal(let host, _) = statement { host } else { nil } }

  /// Whether the record can stay valid after the root key that signed it is replaced.
  var mayBeLate: Bool { if case .succession = statement { true } else { removed != nil } }

  /// Whether the record ends with the retirement of an ephemeral host.
  package var isForgettable: Bool {
    if case .ephemeralAdmission = statement { true } else { subject?.isEphemeral == true }
  }

  /// The host that the record certifies; nil for other kinds.
  var subject: HostIdentity? { if case .certificate(let host) = statement { host } else { nil } }
}

/// Records of one cluster: the format of credentials, gossip, the API and the stored roster.
package struct RecordBundle: Sendable {
  /// The cluster's first root key, which identifies the cluster for ever.
  package let cluster: PublicKey
  package let records: [SignedRecord]

  package init(cluster: PublicKey, records: [SignedRecord]) {
    self.cluster = cluster
    self.records = records
  }

  package init(bytes: [UInt8]) throws(MembershipError) {
    var reader = ByteReader(bytes)
    try self.init(&reader)
    try reader.finish()
  }

  init(_ reader: inout ByteReader) throws(MembershipError) {
    cluster = try reader.key()
    records = try reader.list(SignedRecord.init)
  }

  package var hasLimitedHosts: Bool { records.contains(where: \.statement.isLimited) }

  package var hasEphemeralTags: Bool { records.contains { $0.statement.hostKind == .ephemeral } }

  /// Returns the records that a version can read if `kind` is the latest that it knows.
  package func readable(upTo kind: HostKind) -> RecordBundle {
    filter { $0.statement.hostKind.rawValue <= kind.rawValue }
  }

  /// Without the records that end with a retirement.
  package var lasting: RecordBundle { filter { !$0.isForgettable } }

  /// The lasting records that decide who is a member. Hosts that share these are in sync.
  package var decisive: RecordBundle {
    filter { if case .pins = $0.statement { false } else { !$0.isForgettable } }
  }

  private func filter(_ isKept: (SignedRecord) -> Bool) -> RecordBundle {
    RecordBundle(cluster: cluster, records: records.filter(isKept))
  }

  /// The SHA-256 digest of the records in their order.
  package var digest: [UInt8] { SHA256.digest(of: [UInt8](fields: [cluster] + records.map(\.id))) }

  package var bytes: [UInt8] { cluster + [UInt8](list: records.map(\.bytes)) }
}
