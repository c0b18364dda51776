// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// An immutable traffic key for one direction of one link.
///
/// Keys compare by identity. Printing and reflection never reveal their bytes.
public final class FrameKey: Sendable, Hashable {
  /// The wire format of encrypted packets. Field sizes are in bytes.
  public enum Layout: UInt8, Sendable, BitwiseCopyable {
    /// In bytes: sender name 6, sequence number 8, tag 16, then the ciphertext.
    case sleeve
    /// RFC 4303 and 4106: SPI 4, low sequence number 4, IV 8, ciphertext with trailer, tag 16.
    case esp

    /// The offset of the ciphertext in a sleeve datagram.
    public static var sleeveTextOffset: Int { 30 }
    /// The offset of the ciphertext in an ESP packet.
    public static var espTextOffset: Int { 16 }
    public static var espTagLength: Int { 16 }
  }

  public let suite: CipherSuite
  public let layout: Layout
  /// True for a transmit key, false for a receive key.
  public let isEncrypting: Bool
  /// The key ID on the wire: the ESP SPI, or 7 bits of the sleeve sequence field; 0 for secretbox.
  public let identifier: UInt32
  /// The 32-byte key. For `secretbox`, the direction's subkey.
  let secret: SecretBytes
  /// The first 4 bytes of the nonces; not used by `secretbox`.
  let salt: SecretBytes
  /// For a key that another data plane has used: the first number that is free to send or to
  /// accept, for each `PacketSequence`.
  let firstNumbers: [UInt64]?
  private let installed = Atomic<Bool>(false)

  /// Whether the key comes from another daemon, so that its sequence numbers did not start at 0.
  public var isContinued: Bool { firstNumbers != nil }

  /// Whether a data plane has ever had this key.
  public var wasInstalled: Bool { installed.load(ordering: .relaxed) }

  public func markInstalled() { installed.store(true, ordering: .relaxed) }

  /// Creates the sleeve secretbox key for one direction of a connection.
  public init(
    secretbox key: SessionKey, isSenderOutbound: Bool, isEncrypting: Bool
  ) {
    suite = .secretbox
    layout = .sleeve
    self.isEncrypting = isEncrypting
    identifier = 0
    secret = key.secret.subkey(isSenderOutbound: isSenderOutbound)
    salt = SecretBytes([0, 0, 0, 0])
    firstNumbers = nil
  }

  /// Derives a 32-byte key and a 4-byte nonce salt from the session key, using HKDF-SHA256 (RFC
  /// 5869) salted with `nonce`.
  public init(
    _ suite: CipherSuite, layout: Layout, isEncrypting: Bool, identifier: UInt32,
    from base: SessionKey, nonce: [UInt8], info: [UInt8]
  ) {
    precondition(suite != .secretbox, "secretbox uses the connection's key itself")
    self.suite = suite
    self.layout = layout
    self.isEncrypting = isEncrypting
    self.identifier = identifier
    (secret, salt) = base.secret.derived(salt: nonce, info: info)
    firstNumbers = nil
  }

  /// Creates a sleeve key that goes on where another data plane has stopped.
  init(
    continuing suite: CipherSuite, isEncrypting: Bool, identifier: UInt32, secret: SecretBytes,
    salt: SecretBytes, firstNumbers: [UInt64]
  ) {
    (self.suite, layout, self.isEncrypting) = (suite, .sleeve, isEncrypting)
    (self.identifier, self.secret, self.salt) = (identifier, secret, salt)
    self.firstNumbers = firstNumbers
  }

  public static func == (left: FrameKey, right: FrameKey) -> Bool { left === right }

  public func hash(into hasher: inout Hasher) { hasher.combine(ObjectIdentifier(self)) }
}

extension FrameKey: CustomStringConvertible, CustomDebugStringConvertible, CustomReflectable {
  public var description: String { "FrameKey(hidden)" }

  public var debugDescription: String { description }

  public var customMirror: Mirror { Mirror(self, children: []) }
}
