// SPDX-License-Identifier: Apache-2.0

internal import CSodium

/// The DH and cipher functions of the Noise specification, sections 12.1 and 12.3.
///
/// Why this is sound: the lengths of keys, points and nonces are checked or fixed before each
/// libsodium call, output arrays are allocated with the length that the call writes, and
/// `SecretBytes` stays valid during the call.
extension SecretBytes {
  /// Returns X25519 of this private key and `point`, or nil if the result is all zero.
  func x25519(with point: [UInt8]) -> SecretBytes? {
    guard count == KeyPair.keyLength, point.count == KeyPair.keyLength else { return nil }
    var status: CInt = -1
    let shared: SecretBytes = unsafe withBytes { scalar in
      unsafe SecretBytes(count: KeyPair.keyLength) { output in
        status = unsafe crypto_scalarmult(output, scalar, point)
      }
    }
    return status == 0 ? shared : nil
  }

  /// Encrypts with ChaCha20-Poly1305 under this key. The tag follows the ciphertext.
  func encrypt(_ plaintext: [UInt8], counter: UInt64, associated: [UInt8]) -> [UInt8] {
    precondition(count == SessionKey.length, "a key has 32 bytes")
    var ciphertext = [UInt8](repeating: 0, count: plaintext.count + NoiseCipher.tagLength)
    unsafe withBytes { key in
      unsafe _ = crypto_aead_chacha20poly1305_ietf_encrypt(
        &ciphertext, nil, plaintext, UInt64(plaintext.count), associated, UInt64(associated.count),
        nil, Self.nonce(counter), key)
    }
    return ciphertext
  }

  /// Returns nil if authentication fails.
  func decrypt(_ ciphertext: [UInt8], counter: UInt64, associated: [UInt8]) -> [UInt8]? {
    guard count == SessionKey.length, ciphertext.count >= NoiseCipher.tagLength else { return nil }
    var plaintext = [UInt8](repeating: 0, count: ciphertext.count - NoiseCipher.tagLength)
    let status: CInt = unsafe withBytes { key in
      unsafe crypto_aead_chacha20poly1305_ietf_decrypt(
        &plaintext, nil, nil, ciphertext, UInt64(ciphertext.count), associated,
        UInt64(associated.count), Self.nonce(counter), key)
    }
    return status == 0 ? plaintext : nil
  }

  /// Four zero bytes and the little-endian counter.
  private static func nonce(_ counter: UInt64) -> [UInt8] {
    [0, 0, 0, 0]
      + (0..<8).map { (index: UInt64) in UInt8(truncatingIfNeeded: counter >> (8 * index)) }
  }
}
