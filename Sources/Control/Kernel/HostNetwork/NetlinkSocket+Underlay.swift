// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc
package import Inet

// Underlay addresses and routes, which may be IPv4 or IPv6.

/// The result of an IPv4 or IPv6 route lookup. The fields are as in `Route`.
struct UnderlayRoute {
  let kind: Route.Kind
  let outInterface: InterfaceIndex?
  /// The next-hop router, usually link-local for IPv6; nil for an on-link route.
  let gateway: UnderlayAddress?
  /// Whether an IPv4 route has an IPv6 next hop (RFC 5549).
  let hasForeignGateway: Bool
  var preferredSource: UnderlayAddress?
  var mtu: Int?
}

extension UnderlayRoute {
  fileprivate init(_ route: Route) {
    self.init(
      kind: route.kind, outInterface: route.outInterface,
      gateway: route.gateway.map { UnderlayAddress($0) },
      hasForeignGateway: route.hasForeignGateway,
      preferredSource: route.preferredSource.map { UnderlayAddress($0) }, mtu: route.mtu)
  }

  /// Parses the reply to an IPv6 `RTM_GETROUTE`.
  fileprivate init?(_ reply: NetlinkReply) throws(HostNetworkError) {
    guard let header = reply.header(rtmsg.self) else { return nil }
    let all: [NetlinkAttribute] = try reply.attributes(after: rtmsg.self, call: "RTM_GETROUTE")
    let metrics: [NetlinkAttribute] = try all[RTA_METRICS]?.nested(call: "RTM_GETROUTE") ?? []
    self.init(
      kind: Route.Kind(header), outInterface: all[RTA_OIF]?.interfaceIndex,
      gateway: all[RTA_GATEWAY]?.underlayAddress, hasForeignGateway: false,
      preferredSource: all[RTA_PREFSRC]?.underlayAddress,
      mtu: metrics[type: RTAX_MTU]?.uint32.map { Int($0) })
  }
}

extension NetlinkSocket {
  /// Like `lookUpRoute`, for either address family.
  mutating func underlayRoute(
    to address: UnderlayAddress
  ) throws(HostNetworkError) -> UnderlayRoute? {
    if let address: IPv4Address = address.ipv4 {
      return try lookUpRoute(to: address).map { UnderlayRoute($0) }
    }
    guard var route = try requestRoute(toIPv6: address, flags: 0) else { return nil }
    if route.mtu != nil {
      route.mtu = try requestRoute(toIPv6: address, flags: UInt32(RTM_F_FIB_MATCH))?.mtu
    }
    // Remote VTEPs and firewalls know the host by its stable address (RFC 8981, section 3.1).
    if let source = route.preferredSource, let interface = route.outInterface {
      let own: [IPv6InterfaceAddress] = try routableIPv6Addresses(of: interface)
      if let chosen = own.first(where: { $0.prefix.address == source }), !chosen.isStable,
        let stable = own.first(where: { $0.isStable && chosen.prefix.contains($0.prefix.address) })
      {
        route.preferredSource = stable.prefix.address
      }
    }
    return route
  }

  private mutating func requestRoute(
    toIPv6 address: UnderlayAddress, flags: UInt32
  ) throws(HostNetworkError) -> UnderlayRoute? {
    var header = rtmsg()
    (header.rtm_family, header.rtm_dst_len, header.rtm_flags) = (address.familyNumber, 128, flags)
    var message = NetlinkRequestBuilder(type: RTM_GETROUTE, header: header)
    message.append(Int(RTA_DST.rawValue), bytes: address.bytes)
    return try lookUp(
      message, call: "RTM_GETROUTE", subject: address.description,
      tolerating: Self.refusals + [EOPNOTSUPP], parse: UnderlayRoute.init)
  }

  /// Returns the addresses of one interface or all, in the order in which peers should use them:
  /// IPv4, stable IPv6, other IPv6, and auxiliary IPv4. IPv6 link-local addresses are omitted.
  package mutating func underlayAddresses(
    of interface: InterfaceIndex? = nil
  ) throws(HostNetworkError) -> [(interface: InterfaceIndex, prefix: UnderlayPrefix)] {
    let ipv4 = try addresses(of: interface).map { ($0.interface, UnderlayPrefix($0.prefix)) }
    let ipv6: [IPv6InterfaceAddress] = try routableIPv6Addresses(of: interface)
    var all: [(InterfaceIndex, UnderlayPrefix)] = ipv4.filter { !$1.address.isAuxiliary }
    all += ipv6.sorted { $0.isStable && !$1.isStable }.map { ($0.interface, $0.prefix) }
    all += ipv4.filter { $1.address.isAuxiliary }
    return all
  }

  private mutating func routableIPv6Addresses(
    of interface: InterfaceIndex?
  ) throws(HostNetworkError) -> [IPv6InterfaceAddress] {
    let header = ifaddrmsg(family: AF_INET6, of: interface)
    // A kernel without IPv6 returns IPv4 addresses or an error.
    do {
      return try dump(NetlinkRequestBuilder(type: RTM_GETADDR, header: header), call: "RTM_GETADDR")
      {
        (reply) throws(HostNetworkError) in try IPv6InterfaceAddress(reply)
      }.filter { interface ?? $0.interface == $0.interface && !$0.isDuplicate }
    } catch .system(let error) where [EOPNOTSUPP, EAFNOSUPPORT].contains(error.errno) {
      return []
    }
  }

  /// Adds an IPv4 or IPv6 address. DAD is skipped, so it is usable immediately.
  package mutating func addUnderlayAddress(
    _ prefix: UnderlayPrefix, to interface: InterfaceIndex
  ) throws(HostNetworkError) {
    if let prefix: IPv4Prefix = prefix.ipv4 { return try addAddress(prefix, to: interface) }
    var header = ifaddrmsg(family: AF_INET6, of: interface, prefixLength: prefix.length)
    header.ifa_flags = UInt8(IFA_F_NODAD)
    var message = NetlinkRequestBuilder(
      type: RTM_NEWADDR, flags: NLM_F_CREATE | NLM_F_EXCL, header: header)
    message.append(IFA_LOCAL, bytes: prefix.address.bytes)
    try request(message, call: "RTM_NEWADDR", subject: prefix.description)
  }

  /// Removes an IPv4 or IPv6 address, if the interface has it.
  package mutating func removeUnderlayAddress(
    _ prefix: UnderlayPrefix, from interface: InterfaceIndex
  ) throws(HostNetworkError) {
    if let prefix: IPv4Prefix = prefix.ipv4 {
      try removeAddress(prefix, from: interface)
      return
    }
    let header = ifaddrmsg(family: AF_INET6, of: interface, prefixLength: prefix.length)
    var message = NetlinkRequestBuilder(type: RTM_DELADDR, header: header)
    message.append(IFA_LOCAL, bytes: prefix.address.bytes)
    try request(
      message, call: "RTM_DELADDR", subject: prefix.description, tolerating: [EADDRNOTAVAIL])
  }

  /// Adds an on-link IPv6 default route.
  package mutating func routeAllIPv6(through interface: InterfaceIndex) throws(HostNetworkError) {
    var header = rtmsg()
    (header.rtm_family, header.rtm_table) = (UInt8(AF_INET6), UInt8(RT_TABLE_MAIN.rawValue))
    (header.rtm_protocol, header.rtm_type) = (UInt8(RTPROT_STATIC), UInt8(RTN_UNICAST))
    var message = NetlinkRequestBuilder(
      type: RTM_NEWROUTE, flags: NLM_F_CREATE | NLM_F_REPLACE, header: header)
    message.append(Int(RTA_OIF.rawValue), interface)
    try request(message, call: "RTM_NEWROUTE", subject: "::/0")
  }
}

/// An interface's IPv6 unicast address that is not link-local.
private struct IPv6InterfaceAddress {
  let interface: InterfaceIndex
  let prefix: UnderlayPrefix
  /// Whether the address is neither temporary, deprecated nor tentative.
  let isStable: Bool
  /// Whether duplicate address detection has failed.
  let isDuplicate: Bool

  /// Parses an `RTM_NEWADDR` or `RTM_DELADDR` message. Returns nil for other kinds of address.
  init?(_ reply: NetlinkReply) throws(HostNetworkError) {
    guard let header = reply.header(ifaddrmsg.self), Int32(header.ifa_family) == AF_INET6 else {
      return nil
    }
    let all: [NetlinkAttribute] = try reply.attributes(after: ifaddrmsg.self, call: "RTM_GETADDR")
    guard let address = (all[type: IFA_LOCAL] ?? all[type: IFA_ADDRESS])?.underlayAddress,
      address.isIPv6, address.isUnicast
    else { return nil }
    interface = InterfaceIndex(rawValue: Int32(bitPattern: header.ifa_index))
    prefix = UnderlayPrefix(address, clamping: header.ifa_prefixlen)
    let flags = Int32(header.ifa_flags)
    isStable = flags & (IFA_F_TEMPORARY | IFA_F_DEPRECATED | IFA_F_TENTATIVE) == 0
    isDuplicate = flags & IFA_F_DADFAILED != 0
  }
}

extension NetworkEvent {
  /// Parses an IPv6 address or route notification, ignoring link-local and local-table entries.
  static func ipv6(_ reply: NetlinkReply) throws(HostNetworkError) -> NetworkEvent? {
    let type = Int(reply.type)
    if type == RTM_NEWADDR || type == RTM_DELADDR {
      return try IPv6InterfaceAddress(reply).map {
        .ipv6Changed(
          addressOf: $0.interface, addsReachability: type == RTM_NEWADDR && !$0.prefix.isSingle)
      }
    }
    guard type == RTM_NEWROUTE || type == RTM_DELROUTE, let header = reply.header(rtmsg.self),
      Int32(header.rtm_family) == AF_INET6, header.rtm_table != RT_TABLE_LOCAL.rawValue
    else { return nil }
    let all: [NetlinkAttribute] = try reply.attributes(after: rtmsg.self, call: "RTM_GETROUTE")
    guard all[RTA_DST]?.underlayAddress?.mapped.isLinkLocal != true else {
      return nil
    }
    return .ipv6Changed(
      addressOf: nil, addsReachability: type == RTM_NEWROUTE && header.rtm_dst_len == 0)
  }
}

extension NetlinkAttribute {
  /// The value if it has the size of an address of either family.
  var underlayAddress: UnderlayAddress? { UnderlayAddress(bytes: payload) }
}

extension UnderlayAddress {
  /// `AF_INET` or `AF_INET6`.
  var familyNumber: UInt8 { UInt8(isIPv6 ? AF_INET6 : AF_INET) }
}
