// SPDX-License-Identifier: Apache-2.0

internal import CSodium

/// Key derivation.
///
/// Why this is sound: every libsodium call gets buffers of exactly the required lengths, and
/// `SecretBytes` keeps them valid during the call.
extension SecretBytes {
  /// Returns the XSalsa20 subkey for one sleeve direction: HSalsa20 of the key and the first 16
  /// nonce bytes, which encode only the direction.
  func subkey(isSenderOutbound: Bool) -> SecretBytes {
    precondition(count == SessionKey.length, "a session's key has 32 bytes")
    var nonce = [UInt8](repeating: 0, count: 16)
    nonce[0] = isSenderOutbound ? 0x80 : 0
    return unsafe withBytes { key in
      unsafe SecretBytes(count: 32) { output in
        unsafe _ = crypto_core_hsalsa20(output, nonce, key, nil)
      }
    }
  }

  /// Derives a 32-byte key and a 4-byte salt with HKDF-SHA256 (RFC 5869).
  func derived(salt: [UInt8], info: [UInt8]) -> (key: SecretBytes, salt: SecretBytes) {
    let pseudorandom = SecretBytes.authenticator(of: self, by: salt)
    let first = pseudorandom.authenticator(of: info + [1])
    let second = first.authenticated(by: pseudorandom, before: info + [2])
    return (first, second.prefix(4))
  }

  /// HMAC-SHA256 of a message with these bytes as the key.
  func authenticator(of message: [UInt8]) -> SecretBytes {
    unsafe withBytes { key in
      unsafe hmac(key, count) { state in
        unsafe _ = crypto_auth_hmacsha256_update(&state, message, UInt64(message.count))
      }
    }
  }

  /// HMAC-SHA256 of a message and then secret bytes, with these bytes as the key.
  func authenticator(of message: [UInt8], followedBy tail: SecretBytes) -> SecretBytes {
    unsafe withBytes { key in
      unsafe hmac(key, count) { state in
        unsafe _ = crypto_auth_hmacsha256_update(&state, message, UInt64(message.count))
        unsafe tail.withBytes { bytes in
          unsafe _ = crypto_auth_hmacsha256_update(&state, bytes, UInt64(tail.count))
        }
      }
    }
  }

  /// Copies the bytes out of protected memory. Only for values that may be public.
  func disclosed() -> [UInt8] {
    unsafe withBytes { bytes in unsafe Array(UnsafeBufferPointer(start: bytes, count: count)) }
  }

  /// HMAC-SHA256 of these bytes followed by `tail`.
  func authenticated(by key: SecretBytes, before tail: [UInt8]) -> SecretBytes {
    unsafe key.withBytes { bytes in
      unsafe hmac(bytes, key.count) { state in
        unsafe withBytes { text in
          unsafe _ = crypto_auth_hmacsha256_update(&state, text, UInt64(count))
        }
        unsafe _ = crypto_auth_hmacsha256_update(&state, tail, UInt64(tail.count))
      }
    }
  }

  /// HMAC-SHA256 of secret bytes with a non-secret key.
  private static func authenticator(of text: SecretBytes, by key: [UInt8]) -> SecretBytes {
    unsafe text.hmac(key, key.count) { state in
      unsafe text.withBytes { bytes in
        unsafe _ = crypto_auth_hmacsha256_update(&state, bytes, UInt64(text.count))
      }
    }
  }

  @unsafe
  private func hmac(
    _ key: UnsafePointer<UInt8>, _ keyCount: Int,
    _ update: (inout crypto_auth_hmacsha256_state) -> Void
  ) -> SecretBytes {
    var state = crypto_auth_hmacsha256_state()
    unsafe crypto_auth_hmacsha256_init(&state, key, keyCount)
    update(&state)
    let result = unsafe SecretBytes(count: 32) { output in
      unsafe _ = crypto_auth_hmacsha256_final(&state, output)
    }
    unsafe sodium_memzero(&state, MemoryLayout<crypto_auth_hmacsha256_state>.size)
    return result
  }

  func prefix(_ length: Int) -> SecretBytes {
    unsafe withBytes { bytes in
      unsafe SecretBytes(count: length) { output in
        unsafe output.update(from: bytes, count: length)
      }
    }
  }
}

/// SHA-256 (FIPS 180-4).
public enum SHA256 {
  public static func digest(of message: [UInt8]) -> [UInt8] {
    var digest = [UInt8](repeating: 0, count: 32)
    _ = unsafe crypto_hash_sha256(&digest, message, UInt64(message.count))
    return digest
  }
}
