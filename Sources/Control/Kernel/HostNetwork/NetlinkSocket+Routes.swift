// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc
package import Inet

/// An IPv4 route from a table dump or a route lookup.
package struct Route: Hashable, Sendable {
  /// The route type (`RTN_…`).
  package enum Kind: Hashable, Sendable {
    case unicast
    case local
    /// Any other type, such as broadcast, multicast or unreachable.
    case other(UInt8)
  }

  /// The destination prefix; a /32 in the result of a lookup.
  package let destination: IPv4Prefix
  package let kind: Kind
  /// The routing table ID; 254 is the main table.
  package let table: UInt32
  /// The output interface; nil if the route has none, or several.
  package let outInterface: InterfaceIndex?
  /// The next-hop router; nil for an on-link route.
  package let gateway: IPv4Address?
  /// Whether the next hop is an IPv6 address (RFC 5549).
  package let hasForeignGateway: Bool
  /// The source address for unbound sockets.
  package let preferredSource: IPv4Address?
  /// The route's configured MTU, if any.
  package fileprivate(set) var mtu: Int?

  package var isDefault: Bool { destination.length == 0 && kind == .unicast }

  /// Whether the route leads to addresses of a subnet. Routes wider than a /8 do not count: VPNs
  /// replace the default route with two halves.
  package func overlaps(_ subnet: IPv4Prefix) -> Bool {
    (kind == .unicast || kind == .local) && destination.length >= 8
      && (destination.covers(subnet) || subnet.covers(destination))
  }

  /// Parses an `RTM_NEWROUTE` or `RTM_DELROUTE` message. Returns nil unless it is IPv4.
  init?(_ reply: NetlinkReply) throws(HostNetworkError) {
    let call = "RTM_GETROUTE"
    guard let header = reply.header(rtmsg.self) else {
      throw .malformedReply(call: call, reason: "\(reply.payload.count) bytes for a route")
    }
    guard Int32(header.rtm_family) == AF_INET else { return nil }
    let attributes: [NetlinkAttribute] = try reply.attributes(after: rtmsg.self, call: call)
    let address = attributes[RTA_DST]?.address ?? IPv4Address(bits: 0)
    guard let destination = IPv4Prefix(address, length: Int(header.rtm_dst_len)) else {
      throw .malformedReply(call: call, reason: "a prefix of \(header.rtm_dst_len) bits")
    }
    self.destination = destination
    kind = Kind(header)
    table = attributes[RTA_TABLE]?.uint32 ?? UInt32(header.rtm_table)
    outInterface = attributes[RTA_OIF]?.interfaceIndex
    gateway = attributes[RTA_GATEWAY]?.address
    hasForeignGateway = attributes[RTA_VIA] != nil
    preferredSource = attributes[RTA_PREFSRC]?.address
    let metrics = try attributes[RTA_METRICS]?.nested(call: call) ?? []
    mtu = metrics[type: RTAX_MTU]?.uint32.map { Int($0) }
  }
}

extension Route.Kind {
  init(_ header: rtmsg) {
    self =
      switch Int(header.rtm_type) {
      case RTN_UNICAST: .unicast
      case RTN_LOCAL: .local
      default: .other(header.rtm_type)
      }
  }
}

extension [NetlinkAttribute] {
  /// The first route attribute of a type.
  subscript(type: rtattr_type_t) -> NetlinkAttribute? { self[type: Int(type.rawValue)] }
}

extension NetlinkSocket {
  /// Returns the IPv4 routes of all tables, optionally filtered by output interface.
  package mutating func routes(
    through interface: InterfaceIndex? = nil
  ) throws(HostNetworkError) -> [Route] {
    var header = rtmsg()
    header.rtm_family = UInt8(AF_INET)
    var message = NetlinkRequestBuilder(type: RTM_GETROUTE, header: header)
    if let interface { message.append(Int(RTA_OIF.rawValue), interface) }
    return try dump(message, call: "RTM_GETROUTE") { (reply) throws(HostNetworkError) in
      guard Int(reply.type) == RTM_NEWROUTE, let route = try Route(reply),
        interface == nil || interface == route.outInterface
      else { return nil }
      return route
    }
  }

  /// Describes, for each subnet that has one, the widest overlapping route not through weft0.
  mutating func routes(
    overlapping subnets: [IPv4Prefix]
  ) throws(HostNetworkError) -> [IPv4Prefix: String] {
    let overlay: InterfaceIndex? = try link(named: FirewallRules.interface)?.index
    let foreign: [Route] = try routes().filter { overlay == nil || $0.outInterface != overlay }
    var found: [IPv4Prefix: String] = [:]
    for subnet in subnets {
      let overlapping: [Route] = foreign.filter { $0.overlaps(subnet) }
      guard let route = overlapping.min(by: { $0.destination.length < $1.destination.length })
      else { continue }
      var text: String = "the route to \(route.destination)"
      if let index = route.outInterface, let name = try link(at: index)?.name {
        text += " through \(name)"
      }
      found[subnet] = text
    }
    return found
  }

  /// Adds an on-link route with metric 1, so that other routes to the prefix take precedence.
  mutating func appendRoute(
    to addresses: IPv4Prefix, through interface: InterfaceIndex
  ) throws(HostNetworkError) {
    var message = routeMessage(
      RTM_NEWROUTE, flags: NLM_F_CREATE | NLM_F_APPEND, addresses, interface, nil)
    // Docker adds the same route with metric 0, and fails if it exists.
    message.append(Int(RTA_PRIORITY.rawValue), UInt32(1))
    try request(message, call: "RTM_NEWROUTE", subject: addresses.description, tolerating: [EEXIST])
  }

  /// Adds or removes a local route, which accepts addresses without assigning them. The kernel
  /// removes it with the interface or the interface's last address.
  mutating func setLocalRoute(
    to addresses: IPv4Prefix, on interface: InterfaceIndex, from source: IPv4Address? = nil,
    exists: Bool
  ) throws(HostNetworkError) {
    var header = rtmsg()
    header.rtm_family = UInt8(AF_INET)
    header.rtm_dst_len = addresses.length
    header.rtm_table = UInt8(RT_TABLE_LOCAL.rawValue)
    header.rtm_protocol = UInt8(RTPROT_STATIC)
    header.rtm_scope = UInt8(RT_SCOPE_HOST.rawValue)
    header.rtm_type = UInt8(RTN_LOCAL)
    var message = NetlinkRequestBuilder(
      type: exists ? RTM_NEWROUTE : RTM_DELROUTE, flags: exists ? NLM_F_CREATE | NLM_F_EXCL : 0,
      header: header)
    message.append(Int(RTA_DST.rawValue), addresses.network)
    if let source { message.append(Int(RTA_PREFSRC.rawValue), source) }
    message.append(Int(RTA_OIF.rawValue), interface)
    try request(
      message, call: exists ? "RTM_NEWROUTE" : "RTM_DELROUTE", subject: addresses.description,
      tolerating: [EEXIST, ESRCH])
  }

  /// Adds a route to the main table. Returns false if one for the destination exists.
  ///
  /// With `isFallback` the route is appended anyway, and takes effect once earlier ones are
  /// removed.
  @discardableResult
  package mutating func addRoute(
    _ destination: IPv4Prefix, through interface: InterfaceIndex, gateway: IPv4Address? = nil,
    isFallback: Bool = false
  ) throws(HostNetworkError) -> Bool {
    let message = routeMessage(
      RTM_NEWROUTE, flags: NLM_F_CREATE | (isFallback ? NLM_F_APPEND : NLM_F_EXCL), destination,
      interface, gateway)
    return try request(
      message, call: "RTM_NEWROUTE", subject: destination.description, tolerating: [EEXIST])
  }

  /// Removes a route from the main table. Returns false if it does not exist.
  @discardableResult
  package mutating func removeRoute(
    _ destination: IPv4Prefix, through interface: InterfaceIndex, gateway: IPv4Address? = nil
  ) throws(HostNetworkError) -> Bool {
    let message = routeMessage(RTM_DELROUTE, flags: 0, destination, interface, gateway)
    return try request(
      message, call: "RTM_DELROUTE", subject: destination.description, tolerating: [ESRCH])
  }

  /// Looks up the route to `address`, or returns nil if there is none.
  ///
  /// The path MTU learned from ICMP is ignored, because it can be forged.
  package mutating func lookUpRoute(
    to address: IPv4Address
  ) throws(HostNetworkError) -> Route? {
    guard var route = try requestRoute(to: address, flags: 0) else { return nil }
    if route.mtu != nil {
      // The result may hold a learned MTU. The FIB entry has only the configured one.
      route.mtu = try requestRoute(to: address, flags: UInt32(RTM_F_FIB_MATCH))?.mtu
    }
    return route
  }

  /// Returns the gateway of the best route to an address through one interface, if any.
  mutating func gateway(
    to address: IPv4Address, through interface: InterfaceIndex
  ) throws(HostNetworkError) -> IPv4Address? {
    try requestRoute(to: address, flags: 0, through: interface)?.gateway
  }

  private mutating func requestRoute(
    to address: IPv4Address, flags: UInt32, through interface: InterfaceIndex? = nil
  ) throws(HostNetworkError) -> Route? {
    var header = rtmsg()
    header.rtm_family = UInt8(AF_INET)
    header.rtm_dst_len = 32
    header.rtm_flags = flags
    var message = NetlinkRequestBuilder(type: RTM_GETROUTE, header: header)
    message.append(Int(RTA_DST.rawValue), address)
    if let interface { message.append(Int(RTA_OIF.rawValue), interface) }
    return try lookUp(
      message, call: "RTM_GETROUTE", subject: address.description, tolerating: Self.refusals,
      parse: Route.init)
  }

  /// The lookup errors for a missing, unreachable, prohibit or blackhole route.
  static var refusals: [Int32] { [ENETUNREACH, EHOSTUNREACH, EACCES, EINVAL] }

  /// Adds or removes a route through `lo`. Unlike a local route, it gives the host no address.
  mutating func setLoopbackRoute(
    to address: IPv4Address, from source: IPv4Address, exists: Bool
  ) throws(HostNetworkError) {
    var message: NetlinkRequestBuilder = routeMessage(
      exists ? RTM_NEWROUTE : RTM_DELROUTE, flags: exists ? NLM_F_CREATE | NLM_F_EXCL : 0,
      IPv4Prefix(address, clamping: 32), InterfaceIndex(rawValue: 1), nil)
    message.append(Int(RTA_PREFSRC.rawValue), source)
    try request(
      message, call: exists ? "RTM_NEWROUTE" : "RTM_DELROUTE", subject: "\(address)",
      tolerating: [EEXIST, ESRCH])
  }

  private func routeMessage(
    _ type: Int, flags: Int32, _ destination: IPv4Prefix, _ interface: InterfaceIndex,
    _ gateway: IPv4Address?
  ) -> NetlinkRequestBuilder {
    var header = rtmsg()
    header.rtm_family = UInt8(AF_INET)
    header.rtm_dst_len = destination.length
    header.rtm_table = UInt8(RT_TABLE_MAIN.rawValue)
    header.rtm_protocol = UInt8(type == RTM_NEWROUTE ? RTPROT_STATIC : 0)
    let scope = gateway == nil ? RT_SCOPE_LINK : RT_SCOPE_UNIVERSE
    header.rtm_scope = UInt8(type == RTM_NEWROUTE ? scope.rawValue : RT_SCOPE_NOWHERE.rawValue)
    header.rtm_type = UInt8(type == RTM_NEWROUTE ? RTN_UNICAST : 0)
    var message = NetlinkRequestBuilder(type: type, flags: flags, header: header)
    message.append(Int(RTA_DST.rawValue), destination.network)
    message.append(Int(RTA_OIF.rawValue), interface)
    if let gateway { message.append(Int(RTA_GATEWAY.rawValue), gateway) }
    return message
  }
}
