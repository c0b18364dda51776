// SPDX-License-Identifier: Apache-2.0

package import Inet
package import Sealing

/// What a certificate says about a host.
package struct HostIdentity: Hashable, Sendable {
  package let name: PeerName
  /// The nickname at the time of joining.
  package let nickname: String
  package let handshakeKey: PublicKey
  let signingKey: PublicKey
  /// Nil for a full member. As a part of the identity, the limit is in every later certificate too.
  package private(set) var grant: Grant.ID?
  /// Nil unless the host is ephemeral.
  package private(set) var tenure: Tenure?

  package init(
    name: PeerName, nickname: String, keys: HostKeys, grant: Grant.ID? = nil, tenure: Tenure? = nil
  ) {
    (self.grant, self.tenure) = (grant, tenure)
    self.name = name
    self.nickname = nickname.asLabel
    handshakeKey = keys.handshake.publicKey
    signingKey = keys.signing.publicKey
  }

  init(_ reader: inout ByteReader) throws(MembershipError) {
    name = try reader.name()
    nickname = try reader.text(lengthMax: String.labelLengthMax)
    handshakeKey = try reader.key()
    signingKey = try reader.key()
  }

  init(_ reader: inout ByteReader, kind: HostKind) throws(MembershipError) {
    try self.init(&reader)
    switch kind {
    case .permanent: break
    case .limited: grant = Grant.ID(try reader.number(width: 3))
    case .ephemeral: tenure = Tenure(seconds: try reader.number(width: 4), ticket: try reader.key())
    }
  }

  var bytes: [UInt8] {
    let terms: [UInt8] = grant.map { .init(number: Int($0), width: 3) } ?? tenure?.bytes ?? []
    return [UInt8](fields: [name.octets, .init(text: nickname), handshakeKey, signingKey, terms])
  }

  package func hash(into hasher: inout Hasher) {
    hasher.combine(name)
    hasher.combine(handshakeKey.prefix(8).reduce(UInt64(0)) { $0 << 8 | UInt64($1) })
  }

  package var isLimited: Bool { grant != nil }
  package var isEphemeral: Bool { tenure != nil }
  package var kind: HostKind { isLimited ? .limited : isEphemeral ? .ephemeral : .permanent }

  package var id: String { fingerprint(of: bytes) }
  package var title: String { "\(nickname) (\(name))" }
}

/// A host's private keys.
package struct HostKeys: Sendable {
  package let handshake: KeyPair
  let signing: SigningKey

  /// Returns the contents of a new key file.
  package static func generate(random: inout some RandomNumberGenerator) -> [UInt8] {
    Array((Armour.hostKey.encode(random.seed() + random.seed()) + "\n").utf8)
  }

  package init(file: [UInt8]) throws(MembershipError) {
    var reader = ByteReader(try Armour.hostKey.decode(file))
    handshake = KeyPair(privateKey: try reader.key())
    signing = SigningKey(seed: try reader.key())
    try reader.finish()
  }
}
