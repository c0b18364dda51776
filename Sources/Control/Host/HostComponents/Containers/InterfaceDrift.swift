// SPDX-License-Identifier: Apache-2.0

internal import HostNetwork
internal import Inet

/// The differences between a container's interface and its attachment record.
struct InterfaceDrift: Equatable {
  /// The interface's new name in the container.
  var newName: String?
  /// Recorded addresses that the interface no longer has, and that the attachment gives up.
  var lostAddresses: [IPv4Prefix] = []
  /// Recorded addresses that the interface no longer has, but that stay with the attachment.
  var missingAddresses: [IPv4Prefix] = []
  /// A status message if either end is down.
  var problem: String?
  /// The effective MTU of the veth pair.
  var mtu: Int

  /// The lowest container MTU honoured. Smaller values would force excessive segmentation.
  static let mtuMin = 576

  init(_ record: AttachmentRecord, _ ends: ContainerLinkState.LinkDetails) {
    mtu = min(ends.hostEnd.mtu, max(ends.containerEnd.mtu, InterfaceDrift.mtuMin))
    if record.hasNamespace, ends.containerEnd.name != record.containerInterface {
      newName = ends.containerEnd.name
    }
    // A memif or DPDK port's veth pair stays down, and its addresses are only informational.
    guard record.isVeth else { return }
    let absent: [IPv4Prefix] = record.addresses.filter { !ends.addresses.contains($0) }
    if record.keepsAddresses { missingAddresses = absent } else { lostAddresses = absent }
    if !ends.hostEnd.isUp {
      problem = "\(ends.hostEnd.name) is down; set it up: ip link set dev \(ends.hostEnd.name) up"
    } else if !ends.containerEnd.isUp {
      problem = "\(ends.containerEnd.name) is down in the container; set it up there"
    }
  }
}
