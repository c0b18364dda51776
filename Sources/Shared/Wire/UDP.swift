// SPDX-License-Identifier: Apache-2.0

/// Offsets in a UDP header (RFC 768).
@usableFromInline
enum UDPLayout {
  @usableFromInline static let sourcePort = 0
  @usableFromInline static let destinationPort = 2
  @usableFromInline static let length = 4
  @usableFromInline static let checksum = 6
  @usableFromInline static let headerLength = 8
}

/// A read-only view of a UDP header.
public struct UDPHeader: ~Escapable {
  @usableFromInline let bytes: Span<UInt8>

  public static let headerLength = 8

  /// Returns nil unless the length field is at least 8 and in bounds. Trailing Ethernet padding is
  /// allowed.
  @inlinable
  @inline(__always)
  @_lifetime(copy bytes)
  public init?(_ bytes: Span<UInt8>) {
    guard bytes.count >= UDPLayout.headerLength else { return nil }
    let length = Int(bytes.loadUInt16(at: UDPLayout.length))
    guard length >= UDPLayout.headerLength, length <= bytes.count else { return nil }
    self.bytes = bytes
  }

  @inlinable public var sourcePort: UInt16 {
    @inline(__always) get { bytes.loadUInt16(at: UDPLayout.sourcePort) }
  }

  @inlinable public var destinationPort: UInt16 {
    @inline(__always) get { bytes.loadUInt16(at: UDPLayout.destinationPort) }
  }

  /// Bytes of header and payload.
  @inlinable public var length: Int {
    @inline(__always) get { Int(bytes.loadUInt16(at: UDPLayout.length)) }
  }

  /// 0 means no checksum.
  @inlinable public var checksum: UInt16 {
    @inline(__always) get { bytes.loadUInt16(at: UDPLayout.checksum) }
  }
}

/// The header of a UDP datagram as a value.
public struct UDPFields: Hashable, Sendable, BitwiseCopyable {
  public var sourcePort: UInt16
  public var destinationPort: UInt16
  /// Bytes of header and payload, at least 8.
  public var length: UInt16
  /// The UDP checksum, or 0 for none.
  public var checksum: UInt16

  @inlinable
  public init(sourcePort: UInt16, destinationPort: UInt16, length: UInt16, checksum: UInt16 = 0) {
    self.sourcePort = sourcePort
    self.destinationPort = destinationPort
    self.length = length
    self.checksum = checksum
  }

  @inlinable
  public init(_ header: borrowing UDPHeader) {
    self.init(
      sourcePort: header.sourcePort, destinationPort: header.destinationPort,
      length: UInt16(truncatingIfNeeded: header.length), checksum: header.checksum)
  }

  /// Writes 8 bytes at `offset`.
  @inlinable
  @_lifetime(bytes: copy bytes)
  public func encode(into bytes: inout MutableSpan<UInt8>, at offset: Int = 0) {
    precondition(
      offset >= 0 && bytes.count &- offset >= UDPLayout.headerLength,
      "a UDP header needs 8 bytes")
    bytes.store(sourcePort, at: offset &+ UDPLayout.sourcePort)
    bytes.store(destinationPort, at: offset &+ UDPLayout.destinationPort)
    bytes.store(length, at: offset &+ UDPLayout.length)
    bytes.store(checksum, at: offset &+ UDPLayout.checksum)
  }
}

extension UDPFields: CustomStringConvertible {
  public var description: String { "UDP \(sourcePort) > \(destinationPort), \(length) bytes" }
}
