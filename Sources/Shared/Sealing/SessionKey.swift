// SPDX-License-Identifier: Apache-2.0

/// The key of one connection, 32 bytes.
///
/// Both ends derive it from the password, their own private key and the other's public key, so
/// that neither a recording nor the password alone opens what was said.
public final class SessionKey: Sendable, Equatable {
  /// Bytes of a key.
  public static let length = 32

  let secret: SecretBytes

  /// SHA-256 of NaCl's precomputed key followed by the password; nil if `remotePublicKey` is one
  /// that leads to no secret, or has not 32 bytes.
  public init?(_ pair: KeyPair, remotePublicKey: [UInt8], password: Password) {
    guard let shared = pair.privateKey.shared(with: remotePublicKey) else { return nil }
    secret = shared.digest(followedBy: password.secret)
  }

  /// The keys that several passwords lead to, in their order; nil for the same reasons.
  public static func all(
    _ pair: KeyPair, remotePublicKey: [UInt8], passwords: [Password]
  ) -> [SessionKey]? {
    guard let shared = pair.privateKey.shared(with: remotePublicKey) else { return nil }
    return passwords.map { SessionKey(shared.digest(followedBy: $0.secret)) }
  }

  /// Wraps 32 bytes.
  public init?(bytes: [UInt8]) {
    guard bytes.count == SessionKey.length else { return nil }
    secret = SecretBytes(bytes)
  }

  /// HMAC-SHA256 of a message with this key, 32 bytes; it may be sent, and shows who has the key.
  public func authenticator(of message: [UInt8]) -> [UInt8] {
    secret.authenticator(of: message).disclosed()
  }

  /// Another key, which only those derive who have this one and the password.
  ///
  /// It is HMAC-SHA256 with this key of "weft password", the nonce and the password.
  public func mixed(with password: Password, nonce: [UInt8]) -> SessionKey {
    let message = Array("weft password".utf8) + nonce
    return SessionKey(secret.authenticator(of: message, followedBy: password.secret))
  }

  private init(_ secret: SecretBytes) { self.secret = secret }

  /// Whether two keys have the same bytes, in a time that tells nothing about them.
  public static func == (left: SessionKey, right: SessionKey) -> Bool {
    left.secret == right.secret
  }
}

extension SessionKey: CustomStringConvertible, CustomDebugStringConvertible, CustomReflectable {
  /// That there is one.
  public var description: String { "SessionKey(hidden)" }

  /// That there is one.
  public var debugDescription: String { description }

  /// A mirror without children.
  public var customMirror: Mirror { Mirror(self, children: []) }
}

/// A Curve25519 key pair.
public final class KeyPair: Sendable {
  /// Bytes of a public key, and of a private one.
  public static let keyLength = 32

  /// The public key, 32 bytes.
  public let publicKey: [UInt8]
  let privateKey: SecretBytes

  /// Derives a pair from 32 random bytes, the private key.
  public convenience init(privateKey: [UInt8]) {
    precondition(privateKey.count == KeyPair.keyLength, "a private key has 32 bytes")
    self.init(privateKey: SecretBytes(privateKey))
  }

  /// Draws a pair; `random` is one whose numbers nobody can guess, as the system's.
  public convenience init(random: inout some RandomNumberGenerator) {
    self.init(privateKey: SecretBytes(count: KeyPair.keyLength, random: &random))
  }

  private init(privateKey: SecretBytes) {
    self.privateKey = privateKey
    publicKey = privateKey.curvePoint()
  }
}

extension KeyPair: CustomStringConvertible, CustomDebugStringConvertible, CustomReflectable {
  /// That there is one.
  public var description: String { "KeyPair(hidden)" }

  /// That there is one.
  public var debugDescription: String { description }

  /// A mirror without children.
  public var customMirror: Mirror { Mirror(self, children: []) }
}
