// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc
internal import Inet

/// An interface's MAC address, MTU and addresses, with the routes and static neighbours that the
/// kernel discards when those change. Entries keep all their attributes, as with `ip route save`.
package struct InterfaceSnapshot: Sendable {
  private static let families: [UInt8] = [UInt8(AF_INET), UInt8(AF_INET6)]

  private let link: Link
  /// By family, in the order in which they were added.
  private var addresses: [UInt8: [Entry<ifaddrmsg>]] = [:]
  private var routes: [Entry<rtmsg>] = []
  private var neighbours: [Entry<ndmsg>] = []

  /// Reads an interface of the calling thread's network namespace.
  package init(of name: String) throws(HostNetworkError) {
    var netlink = try NetlinkSocket()
    link = try netlink.existingLink(named: name)
    for family in Self.families {
      addresses[family] = try netlink.staticAddresses(of: link.index, family: family)
      routes += try netlink.staticRoutes(through: link.index, family: family)
      neighbours += try netlink.staticNeighbours(on: link.index, family: family)
    }
    // A route through a gateway needs the route to that gateway, which has a narrower scope.
    routes.sort { $0.rank < $1.rank }
  }

  /// Undoes a change of the MAC address, the MTU or the addresses. Does nothing if those are the
  /// same. Continues past an entry that the kernel refuses, and then throws the first error.
  package func restore() throws(HostNetworkError) {
    var netlink = try NetlinkSocket()
    guard let present: Link = try netlink.link(at: link.index) else { return }
    let hasOtherLink: Bool = present.mac != link.mac || present.mtu != link.mtu
    if hasOtherLink { try netlink.change(link.index, LinkChanges(mtu: link.mtu, mac: link.mac)) }
    var requests: [Request] = []
    for family in Self.families {
      let found: [Entry<ifaddrmsg>] = try netlink.staticAddresses(of: link.index, family: family)
      let wanted: [Entry<ifaddrmsg>] = addresses[family] ?? []
      guard found.map(\.attributes) != wanted.map(\.attributes) else { continue }
      // The order decides which address is the source of a packet, so all are added again.
      requests += found.reversed().map { $0.request(RTM_DELADDR, "RTM_DELADDR", flags: 0) }
      requests += wanted.map { $0.request(RTM_NEWADDR, "RTM_NEWADDR") }
    }
    guard hasOtherLink || !requests.isEmpty else { return }
    requests += routes.map { $0.request(RTM_NEWROUTE, "RTM_NEWROUTE") }
    requests += neighbours.map {
      $0.request(RTM_NEWNEIGH, "RTM_NEWNEIGH", flags: NLM_F_CREATE | NLM_F_REPLACE)
    }
    var failure: HostNetworkError?
    for request in requests {
      do {
        try netlink.request(
          request.message, call: request.call, subject: link.name, tolerating: [EEXIST])
      } catch {
        failure = failure ?? error
      }
    }
    if let failure { throw failure }
  }
}

private struct Request {
  let message: NetlinkRequestBuilder
  let call: String
}

/// An entry of a kernel table, in the form in which the kernel takes it back.
private struct Entry<Header: NetlinkFamilyHeader & Sendable>: Sendable {
  struct Attribute: Equatable {
    let type: Int
    let bytes: [UInt8]
  }

  var header: Header
  let attributes: [Attribute]

  /// Keeps the attributes whose types pass `isKept`. Returns nil if the reply has no header.
  init?(_ reply: NetlinkReply, call: String, keeping isKept: (Int) -> Bool) throws(HostNetworkError)
  {
    guard let header: Header = reply.header(Header.self) else { return nil }
    self.header = header
    attributes = try reply.attributes(after: Header.self, call: call)
      .filter { isKept($0.type) }.map { Attribute(type: $0.type, bytes: Array($0.payload)) }
  }

  func request(_ type: Int, _ call: String, flags: Int32 = NLM_F_CREATE | NLM_F_EXCL) -> Request {
    var message = NetlinkRequestBuilder(type: type, flags: flags, header: header)
    for attribute in attributes { message.append(attribute.type, bytes: attribute.bytes) }
    return Request(message: message, call: call)
  }
}

extension Entry<rtmsg> {
  /// 0 for a route to the link itself, and 1 for one through a gateway.
  fileprivate var rank: Int {
    let types: [Int] = [RTA_GATEWAY, RTA_VIA, RTA_MULTIPATH].map { Int($0.rawValue) }
    return attributes.contains { types.contains($0.type) } ? 1 : 0
  }
}

extension NetlinkSocket {
  /// Omits the addresses that the kernel configures by itself, and those with a lifetime.
  fileprivate mutating func staticAddresses(
    of index: InterfaceIndex, family: UInt8
  ) throws(HostNetworkError) -> [Entry<ifaddrmsg>] {
    let call: String = "RTM_GETADDR"
    var header = ifaddrmsg()
    header.ifa_family = family
    let isIPv6: Bool = family == AF_INET6
    let message = NetlinkRequestBuilder(type: RTM_GETADDR, header: header)
    let found: [Entry<ifaddrmsg>] = try dump(message, call: call) {
      (reply) throws(HostNetworkError) -> Entry<ifaddrmsg>? in
      guard let header: ifaddrmsg = reply.header(ifaddrmsg.self), header.ifa_family == family,
        header.ifa_index == index.rawValue, header.ifa_flags & UInt8(IFA_F_PERMANENT) != 0,
        !isIPv6 || header.ifa_scope != RT_SCOPE_LINK.rawValue
      else { return nil }
      return try Entry(reply, call: call) { $0 != IFA_CACHEINFO }
    }
    // The kernel lists the newest IPv6 address first.
    return isIPv6 ? found.reversed() : found
  }

  /// Omits the routes that the kernel derives from addresses and router advertisements, and those
  /// through next hop objects, which outlast the addresses.
  fileprivate mutating func staticRoutes(
    through index: InterfaceIndex, family: UInt8
  ) throws(HostNetworkError) -> [Entry<rtmsg>] {
    let call: String = "RTM_GETROUTE"
    var header = rtmsg()
    header.rtm_family = family
    var message = NetlinkRequestBuilder(type: RTM_GETROUTE, header: header)
    message.append(Int(RTA_OIF.rawValue), index)
    return try dump(message, call: call) { (reply) throws(HostNetworkError) -> Entry<rtmsg>? in
      var entry: Entry<rtmsg>? = try Entry(reply, call: call) { $0 != RTA_CACHEINFO.rawValue }
      // The other flags report the route's state.
      entry?.header.rtm_flags &= UInt32(RTNH_F_ONLINK)
      guard let entry, entry.header.rtm_family == family,
        ![RTPROT_KERNEL, RTPROT_RA].contains(Int32(entry.header.rtm_protocol)),
        !entry.attributes.contains(where: { $0.type == RTA_NH_ID.rawValue })
      else { return nil }
      return entry
    }
  }

  fileprivate mutating func staticNeighbours(
    on index: InterfaceIndex, family: UInt8
  ) throws(HostNetworkError) -> [Entry<ndmsg>] {
    let call: String = "RTM_GETNEIGH"
    var header = ndmsg()
    header.ndm_family = family
    let message = NetlinkRequestBuilder(type: RTM_GETNEIGH, header: header)
    return try dump(message, call: call) { (reply) throws(HostNetworkError) -> Entry<ndmsg>? in
      guard let header: ndmsg = reply.header(ndmsg.self), header.ndm_family == family,
        header.ndm_ifindex == index.rawValue, header.ndm_state & UInt16(NUD_PERMANENT) != 0
      else { return nil }
      return try Entry(reply, call: call) { $0 == NDA_DST || $0 == NDA_LLADDR }
    }
  }
}
