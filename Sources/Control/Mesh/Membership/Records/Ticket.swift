// SPDX-License-Identifier: Apache-2.0

/// The public part of an invitation: a key that may sign certificates.
package struct Ticket: Hashable, Sendable {
  /// What the certificate of a limited host must say.
  package struct Limit: Hashable, Sendable {
    package let nickname: String
    package let grant: Grant.ID
  }

  package struct Terms: Hashable, Sendable {
    /// When the ticket expires, in Unix seconds; nil if it never does.
    package var expiry: Int?
    package var isReusable: Bool
    /// Whether the ticket's certificates need no countersignature, as a cluster's first hosts have
    /// no member to ask.
    package var isFounding: Bool
    package let note: String
    /// Nil for an invitation of full members.
    package internal(set) var limit: Limit?
    /// The term of ephemeral hosts in seconds; nil for an invitation of other hosts.
    package internal(set) var term: Int?

    package init(
      expiry: Int? = nil, isReusable: Bool = false, isFounding: Bool = false, note: String = "",
      term: Int? = nil
    ) {
      self.expiry = expiry.map { min(max($0, 1), 1 << 40 - 1) }
      self.isReusable = isReusable
      self.isFounding = isFounding
      self.note = note.asLabel
      self.term = term.map { min(max($0, 1), Int(UInt32.max)) }
    }
  }

  package enum State: String, Sendable {
    case open, used, expired, withdrawn
    /// A host that joined with the ticket was removed.
    case closed
  }

  /// Verifies the certificates that joining hosts sign with the token's private key.
  package let key: PublicKey
  package let terms: Terms

  package var id: String { fingerprint(of: key) }
  var kind: HostKind { terms.limit != nil ? .limited : terms.term != nil ? .ephemeral : .permanent }
  var tenure: Tenure? { terms.term.map { Tenure(seconds: $0, ticket: key) } }
}

extension Ticket {
  init(_ reader: inout ByteReader, kind: HostKind) throws(MembershipError) {
    key = try reader.key()
    let expiry: Int = try reader.number(width: 5)
    var terms = Terms(
      expiry: expiry == 0 ? nil : expiry, isReusable: try reader.flag(),
      isFounding: try reader.flag(), note: try reader.text(lengthMax: String.labelLengthMax))
    if kind == .limited {
      guard !terms.isReusable, !terms.isFounding else { throw .malformed }
      terms.limit = Limit(
        nickname: try reader.text(lengthMax: String.labelLengthMax),
        grant: Grant.ID(try reader.number(width: 3)))
    }
    if kind == .ephemeral {
      terms.term = try reader.number(width: 4)
      guard terms.term != 0, !terms.isFounding else { throw .malformed }
    }
    self.terms = terms
  }

  var bytes: [UInt8] {
    let flags: [UInt8] = [terms.isReusable ? 1 : 0, terms.isFounding ? 1 : 0]
    var fields: [[UInt8]] = [
      key, .init(number: terms.expiry ?? 0, width: 5), flags, .init(text: terms.note),
    ]
    if let limit: Limit = terms.limit {
      fields += [.init(text: limit.nickname), .init(number: Int(limit.grant), width: 3)]
    }
    if let term: Int = terms.term { fields.append(.init(number: term, width: 4)) }
    return [UInt8](fields: fields)
  }

  /// A ticket certifies only hosts of its kind, and a limited one only the host that it names.
  func mayCertify(_ host: HostIdentity) -> Bool {
    terms.limit == host.grant.map { Limit(nickname: host.nickname, grant: $0) }
      && tenure == host.tenure
  }
}
