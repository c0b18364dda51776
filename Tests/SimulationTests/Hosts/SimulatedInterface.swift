// SPDX-License-Identifier: Apache-2.0

import CLinux
import HostNetwork
import Inet

/// An interface of a played host, as its kernel describes it.
struct SimulatedInterface {
  var index: Int32
  var name: String
  /// What made it; nil for hardware.
  var kind: String?
  var mac: MACAddress
  var mtu = 1500
  var isUp = true
  var alias: String?
  var otherNames: Set<String> = []
  /// The other end, if it is one of a pair.
  var peer: ContainerInterface.Peer?

  /// The kernel's message about it, read as any other.
  ///
  /// It has an XDP program of its own number, so that a port that was opened on it stays open.
  var link: Link {
    get throws(HostNetworkError) {
      var header = ifinfomsg()
      header.ifi_index = index
      header.ifi_type = 1
      header.ifi_flags = isUp ? 0x1_0001 : 0
      var message = NetlinkMessage(type: RTM_NEWLINK, header: header)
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
