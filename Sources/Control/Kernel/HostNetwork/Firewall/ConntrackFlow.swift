// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Forwarding
internal import Glibc
internal import Inet

/// A UDP flow or TCP connection in the kernel's conntrack table.
///
/// NAT rules see only a flow's first packet, and the entry lasts while the client keeps sending, so
/// rule changes apply only once it is deleted. Constants are from
/// linux/netfilter/nfnetlink_conntrack.h.
struct ConntrackFlow {
  let client: SocketAddress
  /// The original destination.
  let asked: SocketAddress
  /// The destination after DNAT.
  let target: SocketAddress
  /// The source after SNAT.
  let seen: SocketAddress
  /// The original tuple, zone and ID, which distinguish this entry from any later one.
  private let identity: [NetlinkAttribute]
  /// CTA_PROTOINFO_TCP_STATE; nil for UDP.
  private let tcpState: UInt8?
  /// The seconds until the entry expires (CTA_TIMEOUT), in the kernel's encoding.
  private let timeout: NetlinkAttribute?

  private static let call: String = "ctnetlink"

  /// Maps an IPv6 address to an IPv4 placeholder.
  typealias IPv6Mapping = (IPv6Address) -> IPv4Address

  private init?(
    _ reply: NetlinkReply, _ transport: UInt8, _ shorten: IPv6Mapping?
  ) throws(HostNetworkError) {
    let attributes = try reply.attributes(after: NetfilterHeader.self, call: Self.call)
    guard let original = try Self.ends(attributes[type: 1], transport, shorten),
      let answer = try Self.ends(attributes[type: 2], transport, shorten)
    else { return nil }
    (client, asked) = original
    (target, seen) = answer
    identity = attributes.filter { [1, 12, 18].contains($0.type) }
    let tcp: NetlinkAttribute? = try attributes[type: 4]?.nested(call: Self.call)[type: 1]
    tcpState = try tcp?.nested(call: Self.call)[type: 1]?.uint8
    timeout = attributes[type: 7]
  }

  /// Whether this is a TCP connection in the state SYN_SENT.
  var isUnanswered: Bool { tcpState == 1 }

  /// Whether this is a TCP connection that neither end has begun to close.
  var isEstablished: Bool { tcpState == 3 }

  /// Whether this is a TCP connection from ESTABLISHED to CLOSE_WAIT, in which an end may send.
  var isOpen: Bool { (3...5).contains(tcpState ?? 0) }

  /// Enters a deleted TCP connection again without NAT, so that its segments are valid and reach
  /// the address that the client has asked for.
  func recreateWithoutNAT(isIPv6: Bool, on netlink: inout NetlinkSocket) throws(HostNetworkError) {
    guard let tcpState, let timeout, let original: NetlinkAttribute = identity[type: 1] else {
      return
    }
    let parts: [NetlinkAttribute] = try original.nested(call: Self.call)
    let addresses: [NetlinkAttribute] = try parts[type: 1]?.nested(call: Self.call) ?? []
    let ports: [NetlinkAttribute] = try parts[type: 2]?.nested(call: Self.call) ?? []
    var entry = NetlinkRequestBuilder(
      type: 0x100, flags: NLM_F_CREATE | NLM_F_EXCL, header: NetfilterHeader(isIPv6: isIPv6))
    entry.append(0x8001, bytes: Array(original.payload))
    // The reply's tuple swaps the types of source and destination.
    entry.nest(2) { reply in
      reply.nest(1) {
        for part in addresses { $0.append(((part.type - 1) ^ 1) + 1, bytes: Array(part.payload)) }
      }
      reply.nest(2) {
        for part in ports {
          $0.append(part.type == 1 ? 1 : part.type ^ 1, bytes: Array(part.payload))
        }
      }
    }
    // CTA_STATUS: IPS_SEEN_REPLY, IPS_ASSURED and IPS_CONFIRMED.
    entry.append(3, UInt32(0x0E).bigEndian)
    entry.append(7, bytes: Array(timeout.payload))
    entry.nest(4) { information in
      information.nest(1) { tcp in
        tcp.append(1, tcpState)
        // IP_CT_TCP_FLAG_BE_LIBERAL in both directions, because the windows are unknown.
        for direction in [4, 5] { tcp.append(direction, bytes: [8, 8]) }
      }
    }
    if let zone: NetlinkAttribute = identity[type: 18] {
      entry.append(18, bytes: Array(zone.payload))
    }
    try netlink.request(
      entry, call: Self.call, subject: "the flow from \(client)", tolerating: [EEXIST, ENOMEM])
  }

  /// Returns `client` and `asked` with real addresses in place of placeholders.
  func realEnds() throws(HostNetworkError) -> (UnderlaySocketAddress, UnderlaySocketAddress) {
    let addresses: [NetlinkAttribute]? = try identity[type: 1]?.nested(call: Self.call)[type: 1]?
      .nested(call: Self.call)
    func real(_ end: SocketAddress, ipv6Type: Int) -> UnderlaySocketAddress {
      let ipv6 = addresses?[type: ipv6Type].flatMap { UnderlayAddress(bytes: $0.payload) }
      return UnderlaySocketAddress(ipv6 ?? UnderlayAddress(end.address), port: end.port)
    }
    return (real(client, ipv6Type: 3), real(asked, ipv6Type: 4))
  }

  /// Returns a tuple's source and destination, or nil if it has another protocol.
  private static func ends(
    _ tuple: NetlinkAttribute?, _ transport: UInt8, _ shorten: IPv6Mapping?
  ) throws(HostNetworkError) -> (SocketAddress, SocketAddress)? {
    func address(_ type: Int, in all: [NetlinkAttribute]) -> IPv4Address? {
      guard let shorten else { return all[type: type]?.address }
      return all[type: type + 2].flatMap { IPv6Address(bytes: $0.payload) }.map(shorten)
    }
    guard let parts = try tuple?.nested(call: call),
      let addresses = try parts[type: 1]?.nested(call: call),
      let ports = try parts[type: 2]?.nested(call: call),
      ports[type: 1]?.uint8 == transport,
      let source = address(1, in: addresses), let destination = address(2, in: addresses),
      let sourcePort = ports[type: 2]?.bigEndian, let port = ports[type: 3]?.bigEndian
    else { return nil }
    return (
      SocketAddress(source, port: UInt16(clamping: sourcePort)),
      SocketAddress(destination, port: UInt16(clamping: port))
    )
  }

  private static func list(
    _ transport: UInt8, _ shorten: IPv6Mapping?, on netlink: inout NetlinkSocket,
    where isWanted: (ConntrackFlow) -> Bool
  ) throws(HostNetworkError) -> [ConntrackFlow] {
    let header = NetfilterHeader(isIPv6: shorten != nil)
    var listing = NetlinkRequestBuilder(type: 0x101, header: header)
    // Have the kernel dump only that protocol's entries (CTA_FILTER).
    listing.nest(1) { $0.nest(2) { $0.append(1, transport) } }
    listing.nest(25) { $0.append(1, UInt32(1 << 3)) }
    return try netlink.dump(listing, call: call) { (reply) throws(HostNetworkError) in
      try ConntrackFlow(reply, transport, shorten).flatMap { isWanted($0) ? $0 : nil }
    }
  }

  /// Returns the targets of the IPv4 flows that have DNAT but no SNAT, by the client's tuple.
  static func redirections() throws(HostNetworkError) -> [ConnectionKey: SocketAddress] {
    var netlink = try NetlinkSocket(family: .netfilter)
    var targets: [ConnectionKey: SocketAddress] = [:]
    for transport in [UInt8(IPPROTO_TCP), UInt8(IPPROTO_UDP)] {
      let flows: [ConntrackFlow] = try list(transport, nil, on: &netlink) {
        $0.asked != $0.target && $0.seen == $0.client
      }
      for flow in flows {
        let key = ConnectionKey(local: flow.client, remote: flow.asked, transport: transport)
        targets[key] = flow.target
      }
    }
    return targets
  }

  /// Deletes stale entries, so that their next packets traverse the NAT rules again.
  ///
  /// Operates on IPv6 flows if `shorten` is given. Returns the deleted entries.
  @discardableResult
  static func delete(
    transport: UInt8 = UInt8(IPPROTO_UDP), shortening shorten: IPv6Mapping? = nil,
    where isStale: (ConntrackFlow) -> Bool
  ) throws(HostNetworkError) -> [ConntrackFlow] {
    let header = NetfilterHeader(isIPv6: shorten != nil)
    var netlink = try NetlinkSocket(family: .netfilter)
    let stale: [ConntrackFlow] = try list(transport, shorten, on: &netlink, where: isStale)
    for flow in stale {
      var deletion = NetlinkRequestBuilder(type: 0x102, header: header)
      for part in flow.identity {
        deletion.append(part.type == 1 ? 0x8001 : part.type, bytes: Array(part.payload))
      }
      // The entry may have expired since the dump.
      try netlink.request(
        deletion, call: call, subject: "the flow from \(flow.client)", tolerating: [ENOENT])
    }
    return stale
  }
}
