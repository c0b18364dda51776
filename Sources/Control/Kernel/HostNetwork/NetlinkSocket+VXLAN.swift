// SPDX-License-Identifier: Apache-2.0

internal import CLinux

extension NetlinkSocket {
  /// Creates a VXLAN device that decapsulates all VNIs on a UDP port of this namespace.
  ///
  /// The device is left down in the namespace with descriptor `home`. It is deleted along with
  /// `lower`, an interface of this namespace.
  package mutating func createVXLANReceiver(
    named name: String, port: UInt16, home: Int32, above lower: InterfaceIndex? = nil
  ) throws(HostNetworkError) {
    try checkInterfaceName(name)
    var message = NetlinkRequestBuilder(newLink: name)
    message.append(IFLA_NET_NS_FD, UInt32(home))
    message.nest(IFLA_LINKINFO) { information in
      information.append(IFLA_INFO_KIND, text: "vxlan")
      information.nest(IFLA_INFO_DATA) { data in
        data.append(IFLA_VXLAN_COLLECT_METADATA, UInt8(1))
        data.append(IFLA_VXLAN_LEARNING, UInt8(0))
        data.append(IFLA_VXLAN_PORT, port.bigEndian)
        // Accept zero UDP checksums over IPv6, as the workers do (RFC 6936).
        data.append(IFLA_VXLAN_UDP_ZERO_CSUM6_RX, UInt8(1))
        // Allow any source port when sending (`name_ipv6_outer` in bpf/outer_ipv6.h).
        data.append(IFLA_VXLAN_PORT_RANGE, bytes: [0, 0, 0xFF, 0xFF])
        if let lower { data.append(IFLA_VXLAN_LINK, UInt32(lower.rawValue)) }
      }
    }
    try request(message, call: "RTM_NEWLINK", subject: name)
  }

  /// Stops GRO from coalescing, while letting it set the header offsets.
  ///
  /// With GRO disabled, a decapsulated packet's transport offset still points to the outer UDP
  /// header, and newer kernels refuse to forward such a GSO packet.
  package mutating func disableGROCoalescing(at link: Link) throws(HostNetworkError) {
    var message = NetlinkRequestBuilder(type: RTM_SETLINK, header: linkHeader(link.index))
    message.append(IFLA_GRO_MAX_SIZE, UInt32(1))
    try request(message, call: "RTM_SETLINK", subject: link.name)
  }
}
