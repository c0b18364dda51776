// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc
package import Inet

/// A network interface as reported by rtnetlink.
package struct Link: Equatable, Sendable {
  package let index: InterfaceIndex
  package internal(set) var name: String
  /// The interface's altnames.
  package var otherNames: [String] = []
  /// The free-form description (IFLA_IFALIAS).
  package var alias: String?
  /// The hardware address; nil unless it is six bytes long.
  package var mac: MACAddress?
  package var mtu: Int = 0
  /// The administrative state (IFF_UP).
  package internal(set) var isUp: Bool
  /// The carrier state (IFF_LOWER_UP).
  package let hasCarrier: Bool
  package let isLoopback: Bool
  /// Whether IFF_NOARP is set.
  package let isARPOff: Bool
  package let isEthernet: Bool
  /// The link kind, such as `veth` or `bridge`. Nil for a physical interface.
  package var kind: String?
  /// The number of allocated TX queues. `ActiveQueueCountReader` reports the active ones.
  package var transmitQueueCount = 1
  /// The number of allocated RX queues.
  package var receiveQueueCount = 1
  /// The ifindex of the veth peer or lower device, in that device's namespace.
  package var peerIndex: InterfaceIndex?
  /// The peer's netns ID, or nil if it is in this namespace.
  package var peerNamespace: Int32?
  /// The bridge or bond of which the link is a port.
  package var masterIndex: InterfaceIndex?
  /// Whether the interface has a root qdisc that can queue, which a veth by default has not.
  package var hasQdisc: Bool = false
  /// Whether the driver takes GSO packets of more than 64 KiB.
  package var supportsBigTCP: Bool = false
  /// How many users have made the interface promiscuous. All macvlans on a veth count as one.
  package var promiscuity: Int = 0
  /// Whether the interface takes all multicast, as for a multicast router.
  package var takesAllGroups: Bool = false
  /// The attached XDP program, if any.
  package var program: AttachedProgram?

  /// Parses an `RTM_NEWLINK` or `RTM_DELLINK` message. Returns nil for family-specific ones.
  package init?(_ reply: NetlinkReply) throws(HostNetworkError) {
    let call = "RTM_GETLINK"
    guard let header = reply.header(ifinfomsg.self) else {
      throw .malformedReply(call: call, reason: "\(reply.payload.count) bytes for a link")
    }
    // A bridge reports its ports in the same messages under its own family.
    guard header.ifi_family == UInt8(AF_UNSPEC) else { return nil }
    let attributes = try reply.attributes(after: ifinfomsg.self, call: call)
    guard let name = attributes.last(where: { $0.type == IFLA_IFNAME })?.text, !name.isEmpty,
      header.ifi_index > 0
    else { throw .malformedReply(call: call, reason: "a link without a name or a number") }
    index = InterfaceIndex(rawValue: header.ifi_index)
    self.name = name
    isUp = header.ifi_flags & UInt32(IFF_UP) != 0
    hasCarrier = header.ifi_flags & UInt32(CLINUX_IFF_LOWER_UP) != 0
    isLoopback = header.ifi_flags & UInt32(IFF_LOOPBACK) != 0
    isARPOff = header.ifi_flags & UInt32(IFF_NOARP) != 0
    isEthernet = Int(header.ifi_type) == CLINUX_ARPHRD_ETHER
    takesAllGroups = header.ifi_flags & UInt32(IFF_ALLMULTI) != 0
    for attribute in attributes { try take(attribute, call: call) }
  }

  /// Whether a sniffer or a router wants the floods of others, apart from a macvlan of Weft's.
  package func takesAllFloods(hasMacvlan: Bool = false) -> Bool {
    takesAllGroups || promiscuity > (hasMacvlan ? 1 : 0)
  }

  /// Whether `name` is the link's name or one of its altnames.
  package func isNamed(_ name: String?) -> Bool {
    name.map { $0 == self.name || otherNames.contains($0) } ?? false
  }

  private mutating func take(
    _ attribute: NetlinkAttribute, call: String
  ) throws(HostNetworkError) {
    switch attribute.type {
    case IFLA_PROP_LIST:
      let names = try attribute.nested(call: call).filter { $0.type == IFLA_ALT_IFNAME }
      otherNames = names.map(\.text)
    case IFLA_IFALIAS: alias = attribute.text.isEmpty ? nil : attribute.text
    case IFLA_ADDRESS: mac = attribute.mac
    case IFLA_MTU: mtu = Int(attribute.uint32 ?? 0)
    case IFLA_NUM_TX_QUEUES: transmitQueueCount = Int(attribute.uint32 ?? 1)
    case IFLA_NUM_RX_QUEUES: receiveQueueCount = Int(attribute.uint32 ?? 1)
    case IFLA_LINK: peerIndex = attribute.interfaceIndex
    case IFLA_LINK_NETNSID: peerNamespace = attribute.int32.flatMap { $0 >= 0 ? $0 : nil }
    case IFLA_TSO_MAX_SIZE: supportsBigTCP = attribute.uint32 ?? 0 > 65_536
    case IFLA_PROMISCUITY: promiscuity = Int(attribute.uint32 ?? 0)
    case IFLA_ALLMULTI: takesAllGroups = attribute.uint32 ?? 0 > 0
    case IFLA_MASTER: masterIndex = attribute.interfaceIndex
    case IFLA_QDISC: hasQdisc = !["noqueue", "noop"].contains(attribute.text)
    case IFLA_LINKINFO:
      kind = try attribute.nested(call: call).first { $0.type == IFLA_INFO_KIND }?.text
    case IFLA_XDP: program = AttachedProgram(try attribute.nested(call: call))
    default: break
    }
  }
}

/// An XDP program attached to an interface.
package struct AttachedProgram: Equatable, Sendable {
  /// The XDP attach mode.
  package enum Mode: Equatable, Sendable {
    /// Runs in the driver.
    case native
    /// Runs in the network stack, after skb allocation.
    case generic
    /// Runs on the NIC.
    case offloaded
    /// Several programs in several modes at once.
    case several
  }

  package let mode: Mode
  /// The BPF program ID, or 0 if several are attached.
  package let identifier: UInt32

  init?(_ attributes: [NetlinkAttribute]) {
    let mode = attributes.first { $0.type == IFLA_XDP_ATTACHED }?.uint8 ?? 0
    switch Int(mode) {
    case XDP_ATTACHED_DRV: self.mode = .native
    case XDP_ATTACHED_SKB: self.mode = .generic
    case XDP_ATTACHED_HW: self.mode = .offloaded
    case XDP_ATTACHED_MULTI: self.mode = .several
    default: return nil
    }
    identifier = attributes.first { $0.type == IFLA_XDP_PROG_ID }?.uint32 ?? 0
  }
}
