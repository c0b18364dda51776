// SPDX-License-Identifier: Apache-2.0

internal import CSodium

/// NaCl's secretbox (XSalsa20-Poly1305), with the tag before the ciphertext.
///
/// Why this is sound: libsodium reads the input span, a 24-byte nonce and a 32-byte key, and writes
/// within the output array. These sizes are checked or allocated right before each call, during
/// which the spans and `SecretBytes` stay valid.
public enum SecretBox {
  /// The length of the authentication tag.
  public static let overhead = 16
  public static let nonceLength = 24

  /// Encrypts a message. The 24-byte `nonce` must never be reused with the same key.
  public static func seal(_ text: [UInt8], nonce: [UInt8], key: SessionKey) -> [UInt8] {
    var box: [UInt8] = []
    seal(text.span, nonce: nonce, key: key, appendingTo: &box)
    return box
  }

  /// Encrypts a message and appends it to `output`.
  public static func seal(
    _ text: Span<UInt8>, nonce: [UInt8], key: SessionKey, appendingTo output: inout [UInt8]
  ) {
    precondition(nonce.count == nonceLength, "a nonce has 24 bytes")
    let start = output.count
    output.append(contentsOf: repeatElement(0, count: overhead + text.count))
    unsafe output.withUnsafeMutableBufferPointer { output in
      guard let box = unsafe output.baseAddress?.advanced(by: start) else { return }
      unsafe text.withUnsafeBufferPointer { text in
        unsafe key.secret.withBytes { key in
          unsafe _ = crypto_secretbox_easy(box, text.baseAddress, UInt64(text.count), nonce, key)
        }
      }
    }
  }

  /// Decrypts a message. Returns nil if authentication fails.
  public static func open(_ box: [UInt8], nonce: [UInt8], key: SessionKey) -> [UInt8]? {
    open(box.span, nonce: nonce, key: key)
  }

  /// Decrypts a message. Returns nil if authentication fails.
  public static func open(
    _ box: Span<UInt8>, nonce: [UInt8], key: SessionKey
  ) -> [UInt8]? {
    precondition(nonce.count == nonceLength, "a nonce has 24 bytes")
    guard box.count >= overhead else { return nil }
    var text = [UInt8](repeating: 0, count: box.count - overhead)
    let status = unsafe box.withUnsafeBufferPointer { box -> CInt in
      guard let address = box.baseAddress else { return -1 }
      return unsafe key.secret.withBytes { key in
        unsafe crypto_secretbox_open_easy(&text, address, UInt64(box.count), nonce, key)
      }
    }
    return status == 0 ? text : nil
  }
}
