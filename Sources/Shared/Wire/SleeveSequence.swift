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

  @usableFromInline static let unfragmentable: UInt64 = 1 << 63
}

extension SleeveSequence: CustomStringConvertible {
  public var description: String {
    "number \(number) of those that \(isFragmentable ? "may" : "may not") be fragmented"
  }
}
