// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Wire

/// Switches frames within a VLAN, replacing all overlay stages (docs/how-to/vlan.md).
///
/// Frames are untagged here; the uplink's driver strips and inserts the tag.
enum VLANStage {
  /// Assigns verdicts to a batch from a VLAN member or uplink. Runs after the parse stage.
  @inline(never)
  static func process(
    _ batch: inout Batch, _ role: VLANRole, memory: borrowing FrameMemory,
    snapshot: ForwardingSnapshot
  ) {
    let port = Location(bits: batch.origins[0]).port
    var uplink: PortIndex? = port
    if case .member = role { uplink = snapshot.uplink(of: Location(port)) }
    for row in batch.rows where batch.verdicts[row].isByAddress {
      batch.verdicts[row] = verdict(
        on: memory.bytes(of: batch.frames[row]), from: port, uplink: uplink, snapshot)
    }
  }

  private static func verdict(
    on bytes: Span<UInt8>, from port: PortIndex, uplink: PortIndex?, _ snapshot: ForwardingSnapshot
  ) -> Verdict {
    guard let uplink else { return .drop(.portGone) }
    let (receiver, sender) = (bytes.loadMACAddress(at: 0), bytes.loadMACAddress(at: 6))
    // Prevents VLAN hopping: a switch that strips its native VLAN's tag would honour the inner tag.
    let type = bytes.loadUInt16(at: 12)
    if type == 0x8100 || type == 0x88A8 || type == 0x9100 { return .drop(.nestedTag) }
    guard receiver.isMulticast else {
      let next = snapshot.port(under: SnapshotTableKey.member(receiver, of: uplink)) ?? uplink
      return next == port ? .drop(.samePort) : .forward(Location(next))
    }
    // Some switches reflect floods, which the sender would mistake for an address conflict.
    let isEcho =
      port == uplink && snapshot.port(under: SnapshotTableKey.member(sender, of: uplink)) != nil
    return isEcho ? .drop(.samePort) : .flood(on: uplink)
  }
}

extension ForwardingSnapshot {
  /// The uplink of a member of a VLAN; nil for all others.
  func uplink(of member: Location) -> PortIndex? {
    member.isEndpoint ? nil : port(under: SnapshotTableKey.uplink(of: member.port))
  }

  /// Returns whether a location is a VLAN member or uplink, to which connection tracking does not
  /// apply.
  func isOnVLAN(_ location: Location) -> Bool {
    !location.isEndpoint && PortIndex.uplinks.contains(location.port.number)
      || uplink(of: location) != nil
  }
}
