// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc
package import Inet
internal import Posix

/// Programs a NIC's filters to receive the frames of a VLAN's containers without promiscuous mode.
///
/// The filters last as long as this object. The MAC addresses belong to a socket, so they are also
/// removed if the process is killed.
package final class VLANReceiveFilter {
  /// The name prefix of Weft's helper VLAN interfaces.
  static let namePrefix: String = "weftq"

  private let socket: FileDescriptor
  private let parent: Link
  private let vlanID: UInt16
  private var acceptedMACs: Set<MACAddress> = []

  /// Enables all-multicast, because the host does not know which groups containers join.
  init(_ vlanID: UInt16, on parent: Link) throws(HostNetworkError) {
    let descriptor = try shimCall("socket", subject: parent.name) { clinux_open_packet_socket() }
    socket = FileDescriptor(owning: descriptor)
    self.parent = parent
    self.vlanID = vlanID
    try set(0, isWanted: true)
  }

  deinit {
    guard var netlink = try? NetlinkSocket(), let link = try? netlink.link(named: name) else {
      return
    }
    _ = try? netlink.deleteLink(link.index)
  }

  /// Replaces the unicast MAC addresses that the NIC accepts for this VLAN.
  package func admit(_ wanted: Set<MACAddress>) throws(HostNetworkError) {
    for mac in acceptedMACs.symmetricDifference(wanted) {
      try set(mac.bits, isWanted: wanted.contains(mac))
      acceptedMACs.formSymmetricDifference([mac])
    }
  }

  /// Adds the VLAN ID to the NIC's hardware filter, if it has one.
  ///
  /// The kernel registers only VLANs that have an interface, so a helper interface is created and
  /// left down, unless the host already has one.
  package func admitTag() throws(HostNetworkError) {
    guard try EthtoolOffloads().isOn("rx-vlan-filter", at: parent.name) else { return }
    var message = NetlinkRequestBuilder(newLink: name)
    message.append(IFLA_LINK, UInt32(parent.index.rawValue))
    message.nest(IFLA_LINKINFO) { information in
      information.append(IFLA_INFO_KIND, text: "vlan")
      information.nest(IFLA_INFO_DATA) { data in
        data.append(IFLA_VLAN_ID, vlanID)
        // VLAN_FLAG_LOOSE_BINDING, as value and mask, keeps it from coming up with its parent.
        data.append(IFLA_VLAN_FLAGS, bytes: [4, 0, 0, 0, 4, 0, 0, 0])
      }
    }
    var netlink = try NetlinkSocket()
    try netlink.request(message, call: "RTM_NEWLINK", subject: name, tolerating: [EEXIST])
  }

  /// Whether the NIC strips VLAN tags before XDP.
  package var hidesTags: Bool {
    (try? EthtoolOffloads().isOn("rx-vlan-hw-parse", at: parent.name)) == true
  }

  private var name: String {
    "\(Self.namePrefix)\(String(parent.index.rawValue, radix: 36).suffix(5)).\(vlanID)"
  }

  private func set(_ station: UInt64, isWanted: Bool) throws(HostNetworkError) {
    let (descriptor, index) = (socket.rawValue, parent.index.rawValue)
    try shimCall("setsockopt", subject: parent.name) {
      clinux_set_reception(descriptor, index, station, isWanted)
    }
  }
}
