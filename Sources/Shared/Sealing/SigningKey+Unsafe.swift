// SPDX-License-Identifier: Apache-2.0

internal import CSodium

/// An Ed25519 key pair (RFC 8032). The private key is in protected memory.
///
/// Why this is sound: every libsodium call gets buffers of exactly the required lengths, which are
/// checked beforehand and stay valid during the call.
public final class SigningKey: Sendable {
  /// The length of a seed and of a public key.
  public static let keyLength: Int = 32
  public static let signatureLength: Int = 64

  public let publicKey: [UInt8]
  private let secret: SecretBytes

  public init(seed: [UInt8]) {
    precondition(seed.count == Self.keyLength, "a seed has 32 bytes")
    var point = [UInt8](repeating: 0, count: Self.keyLength)
    secret = unsafe SecretBytes(count: 2 * Self.keyLength) { memory in
      unsafe _ = crypto_sign_ed25519_seed_keypair(&point, memory, seed)
    }
    publicKey = point
  }

  /// Copies the private seed out of protected memory, to write a key file or a token.
  public func exportSeed() -> [UInt8] { secret.prefix(Self.keyLength).disclosed() }

  public func signature(of message: [UInt8]) -> [UInt8] {
    var signature = [UInt8](repeating: 0, count: Self.signatureLength)
    unsafe secret.withBytes { key in
      unsafe _ = crypto_sign_ed25519_detached(&signature, nil, message, UInt64(message.count), key)
    }
    return signature
  }

  /// Also rejects non-canonical signatures and keys of small order.
  public static func isValid(_ signature: [UInt8], of message: [UInt8], by key: [UInt8]) -> Bool {
    guard signature.count == signatureLength, key.count == keyLength else { return false }
    let length = UInt64(message.count)
    return unsafe crypto_sign_ed25519_verify_detached(signature, message, length, key) == 0
  }
}
