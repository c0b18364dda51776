// SPDX-License-Identifier: Apache-2.0

internal import CCiphers

/// The authenticated cipher used between two peers.
public enum CipherSuite: UInt8, CaseIterable, Sendable, BitwiseCopyable {
  /// NaCl's XSalsa20-Poly1305, as used by Weave Net.
  case secretbox
  /// AES-256 in Galois/Counter mode (NIST SP 800-38D).
  case aes256gcm
  /// ChaCha20 and Poly1305 (RFC 8439).
  case chacha20poly1305

  /// The name used in the configuration, status and mesh handshake.
  public var name: String { String(describing: self) }

  public init?(name: some StringProtocol) {
    guard let suite = CipherSuite.allCases.first(where: { $0.name == name }) else { return nil }
    self = suite
  }
}

extension CipherSuite {
  /// Whether this machine supports the suite. Only `aes256gcm` can be missing: it needs hardware
  /// AES and no `libraryProblem`.
  public var isAvailable: Bool { self != .aes256gcm || cciphers_has_aes() }

  /// Why the loaded libipsec-mb was rejected, if it was.
  public static var libraryProblem: String? {
    let version: UInt32 = cciphers_refused_version()
    guard version != 0 else { return nil }
    return "libipsec-mb \(version >> 16).\(version >> 8 & 0xFF).\(version & 0xFF) is not used, as"
      + " Weft knows only the memory layout of releases \(CCIPHERS_KNOWN_RELEASES)"
  }

  /// Whether AES-256-GCM is Weft's own code instead of a library's.
  public static var usesOwnAES: Bool { cciphers_uses_own_aes() }

  /// Whether Weft's own AES-256-GCM is unused because it disagreed with libsodium.
  public static var hasOwnAESFailed: Bool { cciphers_has_own_aes_failed() }

  /// Call before any key exists.
  public static func useLibrariesOnly() { cciphers_use_libraries_only() }

  /// The supported suites in order of preference.
  public static var available: [CipherSuite] {
    [.aes256gcm, .chacha20poly1305, .secretbox].filter(\.isAvailable)
  }
}
