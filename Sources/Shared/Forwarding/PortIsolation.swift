// SPDX-License-Identifier: Apache-2.0

public import Inet

/// The addresses that an isolated port may use. 24 bytes in the snapshot.
public struct PortIsolation: BitwiseCopyable, Sendable, Equatable {
  /// The container's MAC address as a `SnapshotTableKey.station`, or 0 if the port is not isolated.
  public var station: UInt64 = 0
  /// The container's first address, checked first to avoid scanning `addresses`.
  public var address: UInt32 = .max
  /// The netmask of `address`.
  public var mask: UInt32 = .max
  /// All the container's addresses, each with its netmask.
  public var addresses = BitPatternRange()

  public init() {}
}

/// A value and mask that match a subnet, a prefix or an EtherType.
public struct BitPattern: BitwiseCopyable, Sendable, Equatable {
  /// Bits outside of the mask may be set, as in an interface's address.
  public let value: UInt64
  public let mask: UInt64

  public init(value: UInt64, mask: UInt64) {
    self.value = value
    self.mask = mask
  }

  @inlinable
  public func matches(_ bits: UInt64) -> Bool { (bits ^ value) & mask == 0 }
}

/// A contiguous range of a snapshot's `patterns`.
public struct BitPatternRange: BitwiseCopyable, Sendable, Equatable {
  @usableFromInline let start: UInt32
  @usableFromInline let end: UInt32

  public init(_ places: Range<Int> = 0..<0) {
    start = UInt32(clamping: places.lowerBound)
    end = UInt32(clamping: places.upperBound)
  }

  /// Unpacks `bits`.
  @inlinable
  public init(bits: UInt64) {
    (start, end) = (UInt32(truncatingIfNeeded: bits >> 32), UInt32(truncatingIfNeeded: bits))
  }

  /// The form in which one pattern refers to others.
  public var bits: UInt64 { UInt64(start) << 32 | UInt64(end) }

  /// Returns the index range, clamped to `count` patterns.
  @inlinable
  public func places(of count: Int) -> Range<Int> { min(Int(start), count)..<min(Int(end), count) }
}

/// Settings shared by all isolated ports.
public struct IsolationParameters: BitwiseCopyable, Sendable, Equatable {
  /// The isolated subnets. Their senders reach only ports in the same subnet.
  public var subnets = BitPatternRange()
  /// The high 64 bits of IPv6 source addresses allowed besides the link-local address.
  public var ipv6Prefixes = BitPatternRange()
  /// The IPv6 prefix of containers. If nil, subnet isolation does not apply to IPv6.
  public var prefix: ContainerIPv6Prefix?
  /// The EtherTypes allowed besides IPv4, ARP and IPv6.
  public var etherTypes = BitPatternRange()
  /// The host's port, which may reach every port as the gateway and DNS server of all subnets.
  public var gateway = Location(bits: .max)
  /// The host's addresses with their netmasks, if its subnets are nested.
  public var gatewayAddresses = BitPatternRange()
  /// The records of `GrantTable`.
  public var grants = BitPatternRange()

  public init() {}
}
