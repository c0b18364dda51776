// SPDX-License-Identifier: Apache-2.0

public import Inet
public import Tables

/// A port's VLAN membership.
///
/// Fixed when the port is opened, so that a stale snapshot cannot leak VLAN frames onto the
/// overlay.
public enum VLANRole: BitwiseCopyable, Sendable, Equatable {
  /// The port belongs to the overlay.
  case outside
  /// A container on a VLAN.
  case member
  /// The VLAN's port on its parent interface. Its index also identifies the VLAN in snapshots.
  case uplink
}

extension PortIndex {
  /// The port indices reserved for VLAN uplinks. Their low bytes are unique.
  public static var uplinks: Range<UInt16> { 2048..<2112 }
}

/// Keys of the source table that describe VLANs; all their values are ports.
extension SnapshotTableKey {
  /// The key for a member port's uplink.
  @inlinable
  public static func uplink(of member: PortIndex) -> UInt64 { 8 << 56 | UInt64(member.number) }

  /// The key for the member port with this MAC address.
  @inlinable
  public static func member(_ mac: MACAddress, of uplink: PortIndex) -> UInt64 {
    9 << 56 | UInt64(uplink.number & 255) << 48 | mac.bits
  }

  /// The key for the nth member of a VLAN, counting from 0.
  @inlinable
  public static func member(at place: UInt16, of uplink: PortIndex) -> UInt64 {
    10 << 56 | UInt64(uplink.number & 255) << 48 | UInt64(place)
  }

  public static func isOfVLAN(_ key: UInt64) -> Bool { key >> 59 == 1 }
}

extension ForwardingSnapshot {
  /// Looks up a VLAN key in the source table.
  @inlinable
  public func port(under key: UInt64) -> PortIndex? {
    let value = sources.value(for: key)
    return value == PagedTableReader.missing ? nil : PortIndex(UInt16(truncatingIfNeeded: value))
  }
}
