// SPDX-License-Identifier: Apache-2.0

internal import HostNetwork
internal import Inet

/// In what a container's interface differs from its record.
struct InterfaceDrift: Equatable {
  /// The interface's new name in the container.
  var newName: String?
  /// Addresses that the container had been given and has no more.
  var lostAddresses: [IPv4Prefix] = []
  /// Why no frame passes, and what to do; nil if they do.
  var problem: String?
  /// The longest packet that both ends carry.
  var mtu: Int

  /// What a container may lower it to: less would have us cut packets into crumbs.
  static let mtuMin = 576

  /// What the kernel says of the two ends.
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
    // Any other pair is down, and only shows addresses that its client has.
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
