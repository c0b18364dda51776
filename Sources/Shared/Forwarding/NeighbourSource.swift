// SPDX-License-Identifier: Apache-2.0

/// Which mesh packets are accepted from an underlay address: the value of a
/// `SnapshotTableKey.neighbour` key.
public struct NeighbourSource: Hashable, Sendable, BitwiseCopyable {
  /// The kind in the low 16 bits, and above them the ingress port of the kinds that have one.
  public let bits: UInt64

  @inlinable
  public init(bits: UInt64) { self.bits = bits }

  @inlinable public static var unencrypted: Self { Self(bits: 0) }

  /// Only ESP. Encrypted sleeve datagrams are accepted from any address.
  @inlinable public static var encrypted: Self { Self(bits: 1) }

  /// A trusted neighbour whose route does not use the underlay interface. Packets on any other
  /// port have a forged source.
  @inlinable
  public static func unencrypted(onlyThrough port: PortIndex) -> Self {
    Self(bits: 2 | UInt64(port.number) << 16)
  }

  /// This host's own address, from which the datagrams of TCP frame streams arrive.
  @inlinable
  public static func frameStreams(through port: PortIndex) -> Self {
    Self(bits: 3 | UInt64(port.number) << 16)
  }

  @inlinable
  public func acceptsUnencrypted(through port: PortIndex) -> Bool {
    self == .unencrypted || self == .unencrypted(onlyThrough: port)
  }
}
