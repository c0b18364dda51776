// SPDX-License-Identifier: Apache-2.0

internal import Wire

// Proof of safety: only complete words within the borrowed span are read.

/// A faster `InternetChecksum.sum` for long input. Adds in host byte order, which the compiler
/// vectorises (RFC 1071, section 2).
func longSum(_ bytes: Span<UInt8>) -> UInt64 {
  let count = bytes.count / 4
  let sum: UInt64 = unsafe bytes.withUnsafeBytes { raw in
    guard let start = raw.baseAddress else { return 0 }
    var sum: UInt64 = 0
    for word in 0..<count {
      sum &+= UInt64(unsafe start.loadUnaligned(fromByteOffset: word &* 4, as: UInt32.self))
    }
    return sum
  }
  return UInt64(UInt16(bigEndian: InternetChecksum.fold(sum)))
    &+ InternetChecksum.sum(bytes.extracting(droppingFirst: count &* 4))
}
