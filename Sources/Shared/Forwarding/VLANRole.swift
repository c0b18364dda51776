// SPDX-License-Identifier: Apache-2.0

public import Inet
public import Tables

/// Whether a port belongs to a VLAN.
///
/// It is fixed when the port is opened, so no snapshot that comes late lets a frame of a VLAN onto
/// the overlay.
public enum VLANRole: BitwiseCopyable, Sendable, Equatable {
  /// It belongs to the overlay.
  case outside
  /// A container on a VLAN.
  case member
  /// A VLAN's way to the wire; in snapshots this port stands for the VLAN.
  case uplink
}

extension PortIndex {
  /// The ports that uplinks may have; their low bytes differ.
  public static var uplinks: Range<UInt16> { 2048..<2112 }
}

/// Keys of the source table that describe VLANs; all their values are ports.
extension SnapshotKey {
  /// Of a container's uplink.
  @inlinable
  public static func uplink(of member: PortIndex) -> UInt64 { 8 << 56 | UInt64(member.number) }

  /// Of the container that has an address on a VLAN.
  @inlinable
  public static func member(_ mac: MACAddress, of uplink: PortIndex) -> UInt64 {
    9 << 56 | UInt64(uplink.number & 255) << 48 | mac.bits
  }

  /// Of the containers of a VLAN, from place 0 on.
  @inlinable
  public static func member(at place: UInt16, of uplink: PortIndex) -> UInt64 {
    10 << 56 | UInt64(uplink.number & 255) << 48 | UInt64(place)
  }

  /// Whether a key is one of these.
  public static func isOfVLAN(_ key: UInt64) -> Bool { key >> 59 == 1 }
}

extension ForwardingSnapshot {
  /// The port under a key of a VLAN; nil if there is none.
  @inlinable
  public func port(under key: UInt64) -> PortIndex? {
    let value = sources.value(for: key)
    return value == PagedTableReader.missing ? nil : PortIndex(UInt16(truncatingIfNeeded: value))
  }
}
