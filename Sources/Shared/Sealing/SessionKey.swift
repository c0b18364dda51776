// SPDX-License-Identifier: Apache-2.0

/// The 32-byte key of one mesh connection.
///
/// It combines a Curve25519 exchange with the password, so the password alone cannot decrypt
/// recorded traffic.
public final class SessionKey: Sendable, Equatable {
  public static let length = 32

  let secret: SecretBytes

  /// Computes SHA-256 of NaCl's precomputed key followed by the password. Returns nil if
  /// `remotePublicKey` is invalid.
  public init?(_ pair: KeyPair, remotePublicKey: [UInt8], password: Password) {
    guard let shared = pair.privateKey.shared(with: remotePublicKey) else { return nil }
    secret = shared.digest(followedBy: password.secret)
  }

  /// Derives one key per password, in order. Returns nil if `remotePublicKey` is invalid.
  public static func all(
    _ pair: KeyPair, remotePublicKey: [UInt8], passwords: [Password]
  ) -> [SessionKey]? {
    guard let shared = pair.privateKey.shared(with: remotePublicKey) else { return nil }
    return passwords.map { SessionKey(shared.digest(followedBy: $0.secret)) }
  }

  /// Returns nil unless there are exactly 32 bytes.
  public init?(bytes: [UInt8]) {
    guard bytes.count == SessionKey.length else { return nil }
    secret = SecretBytes(bytes)
  }

  /// Returns the HMAC-SHA256 of a message, which can be sent to prove possession of the key.
  public func authenticator(of message: [UInt8]) -> [UInt8] {
    secret.authenticator(of: message).disclosed()
  }

  /// Derives a key that also depends on `password`: the HMAC-SHA256 of "weft password", the nonce
  /// and the password.
  public func mixed(with password: Password, nonce: [UInt8]) -> SessionKey {
    let message = Array("weft password".utf8) + nonce
    return SessionKey(secret.authenticator(of: message, followedBy: password.secret))
  }

  init(_ secret: SecretBytes) { self.secret = secret }

  /// Compares in constant time.
  public static func == (left: SessionKey, right: SessionKey) -> Bool {
    left.secret == right.secret
  }
}

extension SessionKey: CustomStringConvertible, CustomDebugStringConvertible, CustomReflectable {
  public var description: String { "SessionKey(hidden)" }

  public var debugDescription: String { description }

  public var customMirror: Mirror { Mirror(self, children: []) }
}

/// A Curve25519 key pair.
public final class KeyPair: Sendable {
  public static let keyLength = 32

  public let publicKey: [UInt8]
  let privateKey: SecretBytes

  /// Derives a pair from 32 random bytes, the private key.
  public convenience init(privateKey: [UInt8]) {
    precondition(privateKey.count == KeyPair.keyLength, "a private key has 32 bytes")
    self.init(privateKey: SecretBytes(privateKey))
  }

  /// Generates a key pair. `random` must be cryptographically secure.
  public convenience init(random: inout some RandomNumberGenerator) {
    self.init(privateKey: SecretBytes(count: KeyPair.keyLength, random: &random))
  }

  private init(privateKey: SecretBytes) {
    self.privateKey = privateKey
    publicKey = privateKey.curvePoint()
  }
}

extension KeyPair: CustomStringConvertible, CustomDebugStringConvertible, CustomReflectable {
  public var description: String { "KeyPair(hidden)" }

  public var debugDescription: String { description }

  public var customMirror: Mirror { Mirror(self, children: []) }
}
