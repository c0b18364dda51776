// SPDX-License-Identifier: Apache-2.0

internal import HostNetwork
internal import Inet

/// The differences between a container's interface and its attachment record.
struct InterfaceDrift: Equatable {
  /// The interface's new name in the container.
  var newName: String?
  /// Recorded addresses that the interface no longer has.
  var lostAddresses: [IPv4Prefix] = []
  /// A status message if either end is down.
  var problem: String?
  /// The effective MTU of the veth pair.
  var mtu: Int

  /// The lowest container MTU honoured. Smaller values would force excessive segmentation.
  static let mtuMin = 576

  /// The kernel's state of both veth ends.
  struct VethState: Equatable {
    var hostEnd: String
    var isHostEndUp: Bool
    var hostEndMTU: Int
    var containerEnd: String
    var isContainerEndUp: Bool
    var containerEndMTU: Int
    var addresses: [IPv4Prefix]
  }

  init(_ record: AttachmentRecord, _ ends: VethState) {
    mtu = min(ends.hostEndMTU, max(ends.containerEndMTU, InterfaceDrift.mtuMin))
    if record.hasNamespace, ends.containerEnd != record.containerInterface {
      newName = ends.containerEnd
    }
    // A memif or DPDK port's veth pair stays down, and its addresses are only informational.
    guard record.isVeth else { return }
    lostAddresses = record.addresses.filter { !ends.addresses.contains($0) }
    if !ends.isHostEndUp {
      problem = "\(ends.hostEnd) is down; set it up: ip link set dev \(ends.hostEnd) up"
    } else if !ends.isContainerEndUp {
      problem = "\(ends.containerEnd) is down in the container; set it up there"
    }
  }
}

extension InterfaceDrift.VethState {
  init(_ presence: ContainerLinkState.LinkDetails) {
    hostEnd = presence.hostEnd.name
    isHostEndUp = presence.hostEnd.isUp
    hostEndMTU = presence.hostEnd.mtu
    containerEnd = presence.containerEnd.name
    isContainerEndUp = presence.containerEnd.isUp
    containerEndMTU = presence.containerEnd.mtu
    addresses = presence.addresses
  }
}
