// SPDX-License-Identifier: Apache-2.0

/// The first 40 bytes of a frame as five little-endian words: Ethernet, IPv4 without options, and
/// ports.
///
/// The caller loads each word with one instruction. Through a span, the compiler would emit
/// bytewise loads whenever only part of a word is used.
public struct HeaderWords: BitwiseCopyable, Sendable, Hashable {
  public static let length = 40

  /// The destination MAC and the first two bytes of the source MAC.
  @usableFromInline let stations: UInt64
  /// The rest of the source MAC, EtherType, then IPv4: version and length, class of service.
  @usableFromInline let type: UInt64
  /// IPv4's total length, identification, flags and offset, time to live and protocol.
  @usableFromInline let middle: UInt64
  /// IPv4's checksum, source address and the first half of the destination address.
  @usableFromInline let addresses: UInt64
  /// The rest of the IPv4 destination, both transport ports and the next two bytes.
  @usableFromInline let ports: UInt64

  /// Takes the words at 0, 8, 16, 24 and 32 bytes from the frame's start.
  @inlinable
  @inline(__always)
  public init(_ first: UInt64, _ second: UInt64, _ third: UInt64, _ fourth: UInt64, _ fifth: UInt64)
  {
    stations = first
    type = second
    middle = third
    addresses = fourth
    ports = fifth
  }

  /// Returns nil if the frame is shorter than 40 bytes.
  public init?(_ frame: Span<UInt8>) {
    guard frame.count >= HeaderWords.length else { return nil }
    func word(_ offset: Int) -> UInt64 { frame.loadUInt64(at: offset).byteSwapped }
    self.init(word(0), word(8), word(16), word(24), word(32))
  }

  /// Whether this is untagged IPv4 without options.
  @inlinable var isPlainIPv4: Bool {
    @inline(__always) get { (type >> 32) & 0xFF_FFFF == 0x45_0008 }
  }

  /// Whether the IPv4 packet is unfragmented.
  @inlinable var isWhole: Bool {
    @inline(__always) get { (middle >> 32) & 0xFF3F == 0 }
  }

  @inlinable var protocolNumber: UInt8 {
    @inline(__always) get { UInt8(truncatingIfNeeded: middle >> 56) }
  }
}
