// SPDX-License-Identifier: Apache-2.0

import CLaboratory
package import Sealing
import Wire

/// The ciphers and packet formats of the `seal` scenario. All but `esp` are sleeve datagrams.
package enum CipherFormat: String, CaseIterable, Sendable {
  case secretbox
  case aes256gcm
  case chacha20poly1305
  /// VXLAN in ESP.
  case esp

  package var suite: CipherSuite {
    switch self {
    case .secretbox: .secretbox
    case .aes256gcm, .esp: .aes256gcm
    case .chacha20poly1305: .chacha20poly1305
    }
  }

  /// The competitor's cipher.
  var sodiumCipher: cprobe_cipher {
    switch self {
    case .secretbox: CPROBE_SECRETBOX
    case .aes256gcm, .esp: CPROBE_AES256GCM
    case .chacha20poly1305: CPROBE_CHACHA20POLY1305
    }
  }

  /// The offset of the encrypted payload in a packet.
  var textOffset: Int {
    self == .esp ? FrameKey.Layout.espTextOffset : FrameKey.Layout.sleeveTextOffset
  }

  /// The encrypted bytes before the frame: a sleeve record header, or UDP and VXLAN headers.
  package var headerLength: Int { self == .esp ? 8 + 8 : 14 }

  /// The encrypted bytes after the frame: ESP's padding, pad length and next header.
  func trailerLength(frame size: Int) -> Int {
    self == .esp ? ESPEncapsulation.trailerLength(innerLength: size) : 0
  }

  /// The length of the encrypted payload.
  func textLength(frame size: Int) -> Int {
    headerLength + size + trailerLength(frame: size)
  }

  func packetLength(frame size: Int) -> Int {
    textOffset + textLength(frame: size) + (self == .esp ? FrameKey.Layout.espTagLength : 0)
  }

  /// Returns the encryption and decryption keys for one of up to 64 peers, or nil if out of memory.
  package func keys(peer: Int) -> (sealing: FrameKey, opening: FrameKey)? {
    // Benchmark keys need not be secret.
    guard let base = SessionKey(bytes: (0..<32).map { UInt8($0 + peer) }) else { return nil }
    let key = { (isEncrypting: Bool) in
      self == .secretbox
        ? FrameKey(secretbox: base, isSenderOutbound: true, isEncrypting: isEncrypting)
        : FrameKey(
          suite, layout: self == .esp ? .esp : .sleeve, isEncrypting: isEncrypting,
          identifier: self == .esp ? 0x1000 + UInt32(peer) : UInt32(peer), from: base,
          nonce: Array(repeating: 7, count: 32), info: Array(repeating: UInt8(peer), count: 8))
    }
    return (key(true), key(false))
  }
}
