// SPDX-License-Identifier: Apache-2.0

internal import CLinux

extension NetlinkSocket {
  /// Makes a VXLAN device that opens all that comes to a UDP port of this namespace, whatever its
  /// network identifier; the device itself is in the namespace of the descriptor `home`, and down.
  package mutating func createVXLANReceiver(
    named name: String, port: UInt16, home: Int32
  ) throws(HostNetworkError) {
    try checkInterfaceName(name)
    var message = NetlinkMessage(
      type: RTM_NEWLINK, flags: NLM_F_CREATE | NLM_F_EXCL, header: ifinfomsg())
    message.append(IFLA_IFNAME, name: name)
    message.append(IFLA_NET_NS_FD, UInt32(home))
    message.nest(IFLA_LINKINFO) { information in
      information.append(IFLA_INFO_KIND, text: "vxlan")
      information.nest(IFLA_INFO_DATA) { data in
        data.append(IFLA_VXLAN_COLLECT_METADATA, UInt8(1))
        data.append(IFLA_VXLAN_LEARNING, UInt8(0))
        data.append(IFLA_VXLAN_PORT, port.bigEndian)
      }
    }
    try request(message, call: "RTM_NEWLINK", subject: name)
  }
}
