// SPDX-License-Identifier: Apache-2.0

/// One end of `Noise_XX_25519_ChaChaPoly_SHA256` (Noise Protocol Framework, revision 34).
///
///     -> e
///     <- e, ee, s, es
///     -> s, se
///
/// After an error, every further call fails.
public struct NoiseHandshake: Sendable {
  public enum Failure: Error, Sendable, Equatable {
    /// The message is too short, too long or out of turn.
    case malformed
    case notAuthentic
    /// The peer's public key is a low-order point.
    case weakPublicKey
  }

  private enum Token {
    case e, s, ee, es, se
  }

  /// Has exactly the length of a hash, and so is the initial hash without padding.
  private static let protocolName = Array("Noise_XX_25519_ChaChaPoly_SHA256".utf8)
  private static let pattern: [[Token]] = [[.e], [.e, .ee, .s, .es], [.s, .se]]

  /// The transcript hash, which is not secret.
  public private(set) var hash: [UInt8]
  /// The peer's public key. Empty until received, and authentic only once `read` has returned.
  public private(set) var remoteStaticKey: [UInt8] = []

  private let isInitiator: Bool
  private let staticKey: KeyPair
  private let ephemeralKey: KeyPair
  private var remoteEphemeralKey: [UInt8] = []
  private var chainingKey: SecretBytes
  /// Encrypts handshake fields; nil until the first Diffie-Hellman result is mixed in.
  private var cipher: NoiseCipher?
  /// The number of completed messages; nil during a message and after an error.
  private var messageCount: Int? = 0

  /// `ephemeralKey` must be fresh for every handshake.
  public init(isInitiator: Bool, staticKey: KeyPair, ephemeralKey: KeyPair, prologue: [UInt8]) {
    self.isInitiator = isInitiator
    self.staticKey = staticKey
    self.ephemeralKey = ephemeralKey
    chainingKey = SecretBytes(Self.protocolName, isGuarded: false)
    hash = SHA256.digest(of: Self.protocolName + prologue)
  }

  /// Returns the next message. The payload of the first message is not encrypted.
  public mutating func write(_ payload: [UInt8]) throws(Failure) -> [UInt8] {
    let index: Int = try beginMessage(isFromInitiator: isInitiator)
    var message: [UInt8] = []
    for token in Self.pattern[index] {
      switch token {
      case .e:
        message += ephemeralKey.publicKey
        mixHash(ephemeralKey.publicKey)
      case .s: message += encryptAndHash(staticKey.publicKey)
      case .ee, .es, .se: try mixKey(token)
      }
    }
    message += encryptAndHash(payload)
    guard message.count <= NoiseCipher.messageLengthMax else { throw .malformed }
    messageCount = index + 1
    return message
  }

  /// Processes the peer's next message and returns its payload.
  public mutating func read(_ message: [UInt8]) throws(Failure) -> [UInt8] {
    let index: Int = try beginMessage(isFromInitiator: !isInitiator)
    guard message.count <= NoiseCipher.messageLengthMax else { throw .malformed }
    var rest: ArraySlice<UInt8> = message[...]
    func take(_ length: Int) throws(Failure) -> [UInt8] {
      guard rest.count >= length else { throw .malformed }
      defer { rest = rest.dropFirst(length) }
      return Array(rest.prefix(length))
    }
    for token in Self.pattern[index] {
      switch token {
      case .e:
        remoteEphemeralKey = try take(KeyPair.keyLength)
        mixHash(remoteEphemeralKey)
      case .s: remoteStaticKey = try decryptAndHash(take(KeyPair.keyLength + NoiseCipher.tagLength))
      case .ee, .es, .se: try mixKey(token)
      }
    }
    let payload: [UInt8] = try decryptAndHash(Array(rest))
    messageCount = index + 1
    return payload
  }

  /// Returns the keys after the third message. Discard the handshake then, for forward secrecy.
  public func split() -> NoiseSession? {
    guard messageCount == Self.pattern.count else { return nil }
    let keys: [SecretBytes] = Self.expand(chainingKey.authenticator(of: []), count: 3)
    return NoiseSession(
      sending: NoiseCipher(key: keys[isInitiator ? 0 : 1]),
      receiving: NoiseCipher(key: keys[isInitiator ? 1 : 0]), exportedKey: SessionKey(keys[2]))
  }

  private mutating func beginMessage(isFromInitiator: Bool) throws(Failure) -> Int {
    guard let index: Int = messageCount.take(), index < Self.pattern.count,
      index.isMultiple(of: 2) == isFromInitiator
    else { throw .malformed }
    return index
  }

  // MARK: Symmetric state

  private mutating func mixHash(_ data: [UInt8]) { hash = SHA256.digest(of: hash + data) }

  private mutating func mixKey(_ token: Token) throws(Failure) {
    // The first letter of a token names the initiator's key, and the second the responder's.
    let own: KeyPair = token == (isInitiator ? .se : .es) ? staticKey : ephemeralKey
    let remote: [UInt8] = token == (isInitiator ? .es : .se) ? remoteStaticKey : remoteEphemeralKey
    guard let shared: SecretBytes = own.privateKey.x25519(with: remote) else {
      throw .weakPublicKey
    }
    let keys: [SecretBytes] = Self.expand(
      chainingKey.authenticator(of: [], followedBy: shared), count: 2)
    (chainingKey, cipher) = (keys[0], NoiseCipher(key: keys[1]))
  }

  /// HKDF-Expand (RFC 5869) without context.
  private static func expand(_ key: SecretBytes, count: UInt8) -> [SecretBytes] {
    (1...count).reduce(into: []) { outputs, number in
      outputs.append(
        outputs.last?.authenticated(by: key, before: [number]) ?? key.authenticator(of: [number]))
    }
  }

  private mutating func encryptAndHash(_ plaintext: [UInt8]) -> [UInt8] {
    let ciphertext: [UInt8] = cipher?.encrypt(plaintext, associated: hash) ?? plaintext
    mixHash(ciphertext)
    return ciphertext
  }

  private mutating func decryptAndHash(_ ciphertext: [UInt8]) throws(Failure) -> [UInt8] {
    let plaintext: [UInt8]? =
      cipher == nil ? ciphertext : cipher?.decrypt(ciphertext, associated: hash)
    guard let plaintext else { throw .notAuthentic }
    mixHash(ciphertext)
    return plaintext
  }
}

/// The keys that result from a Noise handshake.
public struct NoiseSession: Sendable {
  public var sending: NoiseCipher
  public var receiving: NoiseCipher
  /// The third output of the HKDF in `Split()`, which is independent of both transport keys.
  public let exportedKey: SessionKey
}
