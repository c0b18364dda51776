// SPDX-License-Identifier: Apache-2.0

/// Identifies a port of the switch, consistently across all workers.
public struct PortIndex: Hashable, Sendable, BitwiseCopyable {
  public let number: UInt16

  @inlinable
  public init(_ number: UInt16) { self.number = number }

  /// The nonzero skb mark of the port's punted frames (`bpf/fastpath.bpf.c`).
  @inlinable
  public var mark: UInt32 { UInt32(number) &+ 1 }

  /// Decodes the low 12 bits of an skb mark. 0 yields an index that is never open.
  @inlinable
  public init(mark: UInt32) { number = UInt16(clamping: mark & 0xFFF &- 1) }
}

/// An index into the snapshot's endpoint array.
public struct EndpointIndex: Hashable, Sendable, BitwiseCopyable {
  public let number: UInt16

  @inlinable
  public init(_ number: UInt16) { self.number = number }
}

/// A local port or a remote endpoint, as the source or destination of frames.
///
/// Packed into one word so that it fits a table value and compares in one instruction.
public struct Location: Hashable, Sendable, BitwiseCopyable {
  /// Bit 31 marks an endpoint and bit 16 a mesh peer. The low 16 bits are the index.
  public let bits: UInt32

  @inlinable
  public init(bits: UInt32) { self.bits = bits }

  @inlinable
  public init(_ port: PortIndex) { bits = UInt32(port.number) }

  @inlinable
  public init(_ endpoint: EndpointIndex) { bits = 0x8000_0000 | UInt32(endpoint.number) }

  @inlinable
  public init(peer: EndpointIndex) { bits = 0x8001_0000 | UInt32(peer.number) }

  /// Whether this is a mesh peer. Peers are also endpoints.
  @inlinable
  public var isPeer: Bool { bits & 0x1_0000 != 0 }

  @inlinable
  public var isEndpoint: Bool { bits & 0x8000_0000 != 0 }

  /// Valid only if `isEndpoint` is false.
  @inlinable
  public var port: PortIndex { PortIndex(UInt16(truncatingIfNeeded: bits)) }

  /// Valid only if `isEndpoint` is true.
  @inlinable
  public var endpoint: EndpointIndex { EndpointIndex(UInt16(truncatingIfNeeded: bits)) }
}

/// The value of a MAC table entry: the address's location and the index of its activity mark.
public struct MACTableEntry: Hashable, Sendable, BitwiseCopyable {
  public let location: Location
  /// The control plane's ID for the entry, and the index of its activity flag for ageing.
  public let entry: UInt32

  @inlinable
  public init(location: Location, entry: UInt32) {
    self.location = location
    self.entry = entry
  }

  /// Unpacks a table value.
  @inlinable
  public init(value: UInt64) {
    location = Location(bits: UInt32(truncatingIfNeeded: value >> 32))
    entry = UInt32(truncatingIfNeeded: value)
  }

  /// The packed table value.
  @inlinable
  public var value: UInt64 { UInt64(location.bits) << 32 | UInt64(entry) }
}
