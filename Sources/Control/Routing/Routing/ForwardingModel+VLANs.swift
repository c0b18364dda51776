// SPDX-License-Identifier: Apache-2.0

public import Forwarding
public import Inet

/// For each VLAN uplink, the member ports by MAC address.
public typealias VLANTable = [PortIndex: [MACAddress: PortIndex]]

extension ForwardingModel {
  /// Replaces all VLANs at the next commit. VLANs do no MAC learning; unknown addresses go to the
  /// uplink.
  public mutating func setVLANs(_ table: VLANTable) {
    var wanted: [UInt64: PortIndex] = [:]
    for (uplink, members) in table {
      for (place, member) in members.sorted(by: { $0.value.number < $1.value.number }).enumerated()
      {
        wanted[SnapshotTableKey.uplink(of: member.value)] = uplink
        wanted[SnapshotTableKey.member(member.key, of: uplink)] = member.value
        wanted[SnapshotTableKey.member(at: UInt16(place), of: uplink)] = member.value
      }
    }
    // VLAN keys share the lookup table of peer names.
    for key in mesh.names.keys.filter(SnapshotTableKey.isOfVLAN) + wanted.keys {
      let value = wanted[key].map { EndpointIndex($0.number) }
      guard mesh.names[key] != value else { continue }
      mesh.names[key] = value
      mesh.pendingNames.insert(key)
    }
  }
}
