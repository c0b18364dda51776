// SPDX-License-Identifier: Apache-2.0

import CLinux
import HostNetwork
import Inet

/// A simulated network interface.
struct SimulatedInterface {
  var index: Int32
  var name: String
  /// The link kind, such as "veth"; nil for hardware.
  var kind: String?
  var mac: MACAddress
  var mtu = 1500
  var isUp = true
  var alias: String?
  var otherNames: Set<String> = []
  /// The veth peer.
  var peer: ContainerInterface.Peer?

  /// The link, parsed from a synthesised netlink message.
  ///
  /// The XDP program ID equals the interface index, so that its port is not reopened.
  var link: Link {
    get throws(HostNetworkError) {
      var header = ifinfomsg()
      header.ifi_index = index
      header.ifi_type = 1
      header.ifi_flags = isUp ? 0x1_0001 : 0
      var message = NetlinkRequestBuilder(type: RTM_NEWLINK, header: header)
      message.append(IFLA_IFNAME, name: name)
      message.append(IFLA_ADDRESS, mac)
      message.append(IFLA_MTU, UInt32(mtu))
      if let alias { message.append(IFLA_IFALIAS, name: alias) }
      if let peer {
        message.append(IFLA_LINK, UInt32(peer.index.rawValue))
        if let namespace = peer.namespace {
          message.append(IFLA_LINK_NETNSID, UInt32(namespace))
        }
      }
      if let kind {
        message.nest(IFLA_LINKINFO) { $0.append(IFLA_INFO_KIND, name: kind) }
      }
      message.nest(IFLA_XDP) { program in
        program.append(IFLA_XDP_ATTACHED, UInt8(XDP_ATTACHED_DRV))
        program.append(IFLA_XDP_PROG_ID, UInt32(index))
      }
      let replies = try NetlinkReply.parse(Array(message.bytes), call: "a played interface")
      guard let reply = replies.first, var link = try Link(reply) else {
        throw .interfaceMissing(name: name)
      }
      link.otherNames = otherNames.sorted()
      return link
    }
  }
}
