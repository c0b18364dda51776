// SPDX-License-Identifier: Apache-2.0

public import Inet

/// What a snapshot says of an isolated port, by the port's number; 24 bytes.
public struct PortIsolation: BitwiseCopyable, Sendable, Equatable {
  /// The `SnapshotKey.station` of its container; 0 if the port is not isolated.
  public var station: UInt64 = 0
  /// The container's first address, which spares most frames a look at `addresses`.
  public var address: UInt32 = .max
  /// Ones in the network part of that address.
  public var mask: UInt32 = .max
  /// All its addresses, each with the mask of its subnet.
  public var addresses = PatternList()

  /// A port that is not isolated.
  public init() {}
}

/// A subnet, a prefix or an EtherType: the bits of `value` that `mask` has.
public struct BitPattern: BitwiseCopyable, Sendable, Equatable {
  /// Bits outside of the mask may be set, as in an interface's address.
  public let value: UInt64
  /// The bits that are compared.
  public let mask: UInt64

  /// Pairs them.
  public init(value: UInt64, mask: UInt64) {
    self.value = value
    self.mask = mask
  }

  /// Whether a number has the pattern.
  @inlinable
  public func matches(_ bits: UInt64) -> Bool { (bits ^ value) & mask == 0 }
}

/// Some of a snapshot's patterns, which follow each other.
public struct PatternList: BitwiseCopyable, Sendable, Equatable {
  @usableFromInline let start: UInt32
  @usableFromInline let end: UInt32

  /// Those at these places.
  public init(_ places: Range<Int> = 0..<0) {
    start = UInt32(clamping: places.lowerBound)
    end = UInt32(clamping: places.upperBound)
  }

  /// Their places, as far as there are `count` patterns.
  @inlinable
  public func places(of count: Int) -> Range<Int> { min(Int(start), count)..<min(Int(end), count) }
}

/// What holds for all isolated ports.
public struct IsolationParameters: BitwiseCopyable, Sendable, Equatable {
  /// Senders in these reach only ports that share a subnet with them.
  public var subnets = PatternList()
  /// The first halves of addresses of IPv6 that may be used beside the link-local one.
  public var ipv6Prefixes = PatternList()
  /// Nil if containers have no addresses of IPv6; then subnets do not keep that apart.
  public var prefix: ClusterPrefix?
  /// What may be sent beside IPv4, ARP and IPv6.
  public var etherTypes = PatternList()
  /// Whose frames reach every port: the host, which is gateway and name server of all subnets.
  public var gateway = Location(bits: .max)

  /// Terms without any pattern.
  public init() {}
}
