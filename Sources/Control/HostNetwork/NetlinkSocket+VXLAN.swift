// SPDX-License-Identifier: Apache-2.0

internal import CLinux

extension NetlinkSocket {
  /// Makes a VXLAN device that opens all that comes to a UDP port of this namespace, whatever its
  /// network identifier; the device itself is in the namespace of the descriptor `home`, and down.
  ///
  /// It is deleted with the interface `above` which it is, one of this namespace.
  package mutating func createVXLANReceiver(
    named name: String, port: UInt16, home: Int32, above lower: InterfaceIndex? = nil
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
        // As the workers do (RFC 6936).
        data.append(IFLA_VXLAN_UDP_ZERO_CSUM6_RX, UInt8(1))
        // All source ports, for what it sends (`name_ipv6_outer` in bpf/outer_ipv6.h).
        data.append(IFLA_VXLAN_PORT_RANGE, bytes: [0, 0, 0xFF, 0xFF])
        if let lower { data.append(IFLA_VXLAN_LINK, UInt32(lower.rawValue)) }
      }
    }
    try request(message, call: "RTM_NEWLINK", subject: name)
  }

  /// Has an interface's GRO join nothing, and yet find the headers of what it receives.
  ///
  /// Behind a VXLAN device without GRO a packet has the place of the outer UDP header for that of
  /// its own, and newer kernels refuse to send such a GSO packet on.
  package mutating func leaveSegmentsApart(at link: Link) throws(HostNetworkError) {
    var message = NetlinkMessage(type: RTM_SETLINK, header: linkHeader(link.index))
    message.append(IFLA_GRO_MAX_SIZE, UInt32(1))
    try request(message, call: "RTM_SETLINK", subject: link.name)
  }
}
