// SPDX-License-Identifier: Apache-2.0

package import Inet
internal import Sealing

/// A member to dial.
package struct Contact: Hashable, Sendable {
  /// The member's peer name; `.unknown` if the token was made without a roster.
  package let name: PeerName
  /// `host` or `host:port`.
  package let address: String
  private let handshakeKeyHash: [UInt8]

  package init(_ host: HostIdentity?, address: String) {
    name = host?.name ?? .unknown
    self.address = address
    // A token vouches for the keys in it as those of permanent members.
    handshakeKeyHash = Self.hash(
      host.flatMap { $0.kind == .permanent ? $0.handshakeKey : nil } ?? [])
  }

  init(_ reader: inout ByteReader) throws(MembershipError) {
    name = try reader.name()
    address = try reader.text()
    handshakeKeyHash = try reader.bytes(16)
  }

  var bytes: [UInt8] { [UInt8](fields: [name.octets, .init(text: address), handshakeKeyHash]) }

  /// Nil for a hostname, or if the member at the address is unknown.
  package var socketAddress: UnderlaySocketAddress? {
    name == .unknown ? nil : UnderlaySocketAddress(address)
  }

  func accepts(_ key: PublicKey) -> Bool { name == .unknown || handshakeKeyHash == Self.hash(key) }

  private static func hash(_ key: PublicKey) -> [UInt8] { Array(SHA256.digest(of: key).prefix(16)) }
}

/// The configuration keys that all hosts of a cluster share.
package struct ClusterSettings: Equatable, Sendable {
  /// A token can set no other key. The position is the key's tag in tokens and files.
  package static let keys: [String] = [
    "ipam.range", "ipam.default_subnet", "ipam.ipv6_prefix", "dns.domain", "mesh.port",
    "mesh.trusted_subnets", "overlay.mtu",
  ]

  /// Single-line TOML values by dotted key.
  package private(set) var values: [String: String] = [:]

  package init(_ values: [String: String] = [:]) {
    self.values = values.filter { Self.keys.contains($0.key) }
  }

  init(_ reader: inout ByteReader) throws(MembershipError) {
    for _ in 0..<(try reader.number(width: 3)) {
      let (tag, value) = (try reader.number(width: 1), try reader.text(lengthMax: .max))
      guard value.allSatisfy(\.isASCII) else { throw .malformed }
      if tag < Self.keys.count { values[Self.keys[tag]] = value }
    }
  }

  var bytes: [UInt8] {
    [UInt8](
      list: Self.keys.enumerated().compactMap { tag, key in
        values[key].map { [UInt8(tag)] + [UInt8](text: $0) }
      })
  }
}

/// Everything that a host needs to join. A token is a secret until its ticket admits no more hosts.
package struct Token: Sendable {
  package static let contactCountMax: Int = 3

  /// The records that prove the ticket: the root key replacements and the signed ticket.
  package let roster: Roster
  package let ticket: Ticket
  /// The ticket's private key, with which a joining host signs its own certificate.
  let key: SigningKey
  package let settings: ClusterSettings
  package let contacts: [Contact]

  package var text: String {
    Armour.token.encode(
      [UInt8](fields: [
        roster.bundle.bytes, key.exportSeed(), settings.bytes, .init(list: contacts.map(\.bytes)),
      ]))
  }
}

extension Token {
  package init(text: [UInt8]) throws(MembershipError) {
    try self.init(payload: try Armour.token.decode(text))
  }

  package init(payload: [UInt8]) throws(MembershipError) {
    var reader = ByteReader(payload)
    roster = Roster(try RecordBundle(&reader))
    key = SigningKey(seed: try reader.key())
    settings = try ClusterSettings(&reader)
    contacts = try reader.list(Contact.init)
    try reader.finish()
    guard contacts.count <= Self.contactCountMax else { throw .malformed }
    guard let ticket = roster.ticket(key.publicKey) else {
      throw MembershipError("the cluster's root key has not signed the token: get a new token")
    }
    self.ticket = ticket
  }
}
