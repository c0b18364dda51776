// SPDX-License-Identifier: Apache-2.0

/// The 64-byte message in which a receiver announces a frame key.
///
/// Weave Net's layout is a 32-byte nonce, a 4-byte key ID and 28 zero bytes. Weft stores the
/// session key generation in the first of those.
struct FrameKeyOffer: Sendable, Equatable {
  static let length = 64
  static let nonceLength = 32

  /// The nonce for key derivation.
  let nonce: [UInt8]
  /// The key ID in packets; the SPI for ESP.
  let identifier: UInt32
  /// The generation of the session key to derive from.
  let generation: UInt8

  init(nonce: [UInt8], identifier: UInt32, generation: UInt8) {
    precondition(nonce.count == Self.nonceLength, "a nonce has 32 bytes")
    self.nonce = nonce
    self.identifier = identifier
    self.generation = generation
  }

  /// Parses an offer. Returns nil if the length is wrong.
  init?(_ bytes: ArraySlice<UInt8>) {
    guard bytes.count == Self.length else { return nil }
    let rest = bytes.dropFirst(Self.nonceLength)
    nonce = Array(bytes.prefix(Self.nonceLength))
    identifier = UInt32(bigEndianBytes: rest.prefix(4))
    generation = rest[rest.startIndex + 4]
  }

  var bytes: [UInt8] {
    let known = nonce + identifier.bigEndianBytes + [generation]
    return known + [UInt8](repeating: 0, count: Self.length - known.count)
  }
}

extension FixedWidthInteger {
  init(bigEndianBytes bytes: some Sequence<UInt8>) {
    self = bytes.reduce(0) { $0 << 8 | Self(truncatingIfNeeded: $1) }
  }

  var bigEndianBytes: [UInt8] {
    (0..<Self.bitWidth / 8).reversed().map { UInt8(truncatingIfNeeded: self >> Self(8 * $0)) }
  }
}
