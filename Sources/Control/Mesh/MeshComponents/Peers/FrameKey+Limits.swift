// SPDX-License-Identifier: Apache-2.0

internal import Sealing

extension FrameKey {
  /// TLS 1.3 allows an AES-GCM key 2^38.5 bytes (RFC 8446, section 5.5). The difference leaves
  /// 9 s at 100 Gbit/s for the renewal. ChaCha20-Poly1305 has no such limit.
  private static let gcmBytesMax: UInt64 = 1 << 38
  /// What a packet that did not arrive counts for: a jumbo frame with its headers.
  private static let missedPacketLength: UInt64 = 9216

  /// Whether a receive key with these counters is due for renewal.
  func hasReachedLimit(_ counts: KeyUsageCounters) -> Bool {
    // At most a thousandth of the nonce space.
    let numberMax: UInt64 = layout == .sleeve ? 1 << 44 : 1 << 48
    guard counts.newestNumber <= numberMax else { return true }
    guard suite == .aes256gcm else { return false }
    // The limit applies to all that the sender has encrypted.
    let missed: UInt64 = counts.newestNumber - min(counts.opened, counts.newestNumber)
    return counts.openedBytes &+ missed * Self.missedPacketLength > Self.gcmBytesMax
  }
}
