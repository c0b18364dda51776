// SPDX-License-Identifier: Apache-2.0

public import Inet
public import Wire

/// A read-only view of an encrypted sleeve datagram's header.
public struct SleeveEncryptedHeader: ~Escapable {
  @usableFromInline let bytes: Span<UInt8>

  /// The offset of the authentication tag.
  public static let length = 14

  /// Returns nil if there are fewer than 14 bytes. Does not authenticate.
  @inlinable
  @inline(__always)
  @_lifetime(copy bytes)
  public init?(_ bytes: Span<UInt8>) {
    guard bytes.count >= Self.length else { return nil }
    self.bytes = bytes
  }

  /// The peer that sent the datagram over this hop.
  @inlinable public var sender: PeerName {
    @inline(__always) get { PeerName(bits: bytes.loadUInt48(at: 0)) }
  }

  @inlinable public var sequence: SleeveSequence {
    @inline(__always) get { SleeveSequence(bits: bytes.loadUInt64(at: 6)) }
  }
}

extension SleeveSequence {
  public static let nonceLength = 24

  /// Writes the datagram's 24-byte nonce at `offset`.
  ///
  /// `isOutbound` is whether the sender dialled the TCP connection. It separates the nonces of the
  /// two ends, which share a key.
  @inlinable
  @_lifetime(bytes: copy bytes)
  public func encodeNonce(
    into bytes: inout MutableSpan<UInt8>, at offset: Int = 0, isOutbound: Bool
  ) {
    precondition(
      offset >= 0 && bytes.count &- offset >= SleeveSequence.nonceLength,
      "a nonce needs 24 bytes")
    // Bit 62 is set in nonces of the TCP session and clear in those of datagrams.
    bytes.store(isOutbound ? 1 << 63 : 0 as UInt64, at: offset)
    bytes.store(0 as UInt64, at: offset &+ 8)
    bytes.store(bits, at: offset &+ 16)
  }
}
