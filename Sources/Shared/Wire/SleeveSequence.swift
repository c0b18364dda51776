// SPDX-License-Identifier: Apache-2.0

/// The sequence field of an encrypted sleeve datagram, which is part of its nonce.
///
/// DF and fragmentable datagrams are numbered separately, from 0 for each connection. The field
/// carries its own DF bit, because routers may change the one in the IPv4 header.
public struct SleeveSequence: Hashable, Sendable, BitwiseCopyable {
  /// The wire value. Bit 63 is the DF bit.
  public let bits: UInt64

  @inlinable
  @inline(__always)
  public init(bits: UInt64) { self.bits = bits }

  /// `number` must be below 2⁶³.
  @inlinable
  @inline(__always)
  public init(number: UInt64, isFragmentable: Bool) {
    bits = number & ~SleeveSequence.unfragmentable | (isFragmentable ? 0 : Self.unfragmentable)
  }

  /// The counter without the DF bit.
  @inlinable public var number: UInt64 {
    @inline(__always) get { bits & ~SleeveSequence.unfragmentable }
  }

  @inlinable public var isFragmentable: Bool {
    @inline(__always) get { bits & SleeveSequence.unfragmentable == 0 }
  }

  public static let nonceLength = 24

  @usableFromInline static let unfragmentable: UInt64 = 1 << 63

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

extension SleeveSequence: CustomStringConvertible {
  public var description: String {
    "number \(number) of those that \(isFragmentable ? "may" : "may not") be fragmented"
  }
}
