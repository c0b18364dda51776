// SPDX-License-Identifier: Apache-2.0

/// A 12-bit peer ID. A source and a destination ID together form a VXLAN VNI.
///
/// Peers choose theirs at random. On a collision the peer with the lowest name keeps it and the
/// others choose again.
public struct ShortID: Hashable, Sendable, BitwiseCopyable, Comparable {
  /// The peer's 12-bit ID, from 0 to 4095.
  public let number: UInt16

  public static let count = 4096

  /// Returns nil outside 0 to 4095.
  @inlinable
  public init?(_ number: some BinaryInteger) {
    guard let number = UInt16(exactly: number), number < 4096 else { return nil }
    self.number = number
  }

  /// Takes the low 12 bits.
  @inlinable
  public init(truncating bits: UInt32) {
    number = UInt16(truncatingIfNeeded: bits & 0xFFF)
  }

  public static func < (left: ShortID, right: ShortID) -> Bool { left.number < right.number }
}

extension VirtualNetwork {
  /// Builds a mesh VNI, with the destination in the high 12 bits.
  @inlinable
  public init(from source: ShortID, to destination: ShortID) {
    self.init(bits: UInt32(destination.number) << 12 | UInt32(source.number))
  }

  /// The short ID of the peer that originated the frame.
  @inlinable
  public var source: ShortID { ShortID(truncating: bits) }

  /// The short ID of the destination peer.
  @inlinable
  public var destination: ShortID { ShortID(truncating: bits >> 12) }
}
