// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc
package import Inet

/// A route that Weft keeps through the router of a memif or DPDK underlay.
package struct GatewayRoute: Hashable, Sendable {
  /// Marks these routes as Weft's. The metric is higher than those of DHCP clients and network
  /// managers, so the host's own route to the same destination takes precedence.
  package static let metric: UInt32 = 100_000

  package let destination: UnderlayPrefix
  package let gateway: UnderlayAddress

  package init(to destination: UnderlayPrefix, via gateway: UnderlayAddress) {
    self.destination = destination
    self.gateway = gateway
  }
}

extension NetlinkSocket {
  /// Makes `wanted` the only gateway routes of an interface. A changed route is replaced in one
  /// step, and no route is removed unless all wanted ones exist.
  package mutating func setGatewayRoutes(
    _ wanted: [GatewayRoute], through interface: InterfaceIndex
  ) throws(HostNetworkError) {
    let present: [GatewayRoute] = try gatewayRoutes(through: interface)
    for route in wanted where !present.contains(route) {
      let isChanged: Bool = present.contains { $0.destination == route.destination }
      let flags: Int32 = NLM_F_CREATE | (isChanged ? NLM_F_REPLACE : NLM_F_EXCL)
      try request(
        message(RTM_NEWROUTE, flags: flags, route, interface), call: "RTM_NEWROUTE",
        subject: route.destination.description)
    }
    for route in present where !wanted.contains(where: { $0.destination == route.destination }) {
      try request(
        message(RTM_DELROUTE, flags: 0, route, interface), call: "RTM_DELROUTE",
        subject: route.destination.description, tolerating: [ESRCH])
    }
  }

  /// Returns the interface of another route that the kernel prefers to a gateway route, if any.
  /// A route to only a part of a subnet does not count.
  package mutating func interface(
    overriding route: GatewayRoute, through interface: InterfaceIndex
  ) throws(HostNetworkError) -> Link? {
    let call: String = "RTM_GETROUTE"
    let destination: UnderlayPrefix = route.destination
    let outside: UnderlayAddress =
      route.gateway.isIPv6
      ? UnderlayAddress(IPv6Address.defaultRouteProbe)
      : UnderlayAddress(IPv4Address.defaultRouteProbe)
    let probe: UnderlayAddress = destination.length == 0 ? outside : destination.network
    var header = rtmsg()
    header.rtm_family = probe.familyNumber
    header.rtm_dst_len = probe.isIPv6 ? 128 : 32
    header.rtm_flags = UInt32(RTM_F_FIB_MATCH)
    var message = NetlinkRequestBuilder(type: RTM_GETROUTE, header: header)
    message.append(Int(RTA_DST.rawValue), bytes: probe.bytes)
    let length: UInt8? = try lookUp(
      message, call: call, subject: probe.description, tolerating: Self.refusals
    ) { (reply) throws(HostNetworkError) -> UInt8? in reply.header(rtmsg.self)?.rtm_dst_len }
    guard let length, length <= destination.length else { return nil }
    return try uplinks(to: probe).first { $0.index != interface }
  }

  private mutating func gatewayRoutes(
    through interface: InterfaceIndex
  ) throws(HostNetworkError) -> [GatewayRoute] {
    let call: String = "RTM_GETROUTE"
    // Family 0 asks for all families.
    var message = NetlinkRequestBuilder(type: RTM_GETROUTE, header: rtmsg())
    message.append(Int(RTA_OIF.rawValue), interface)
    return try dump(message, call: call) { (reply) throws(HostNetworkError) in
      guard Int(reply.type) == RTM_NEWROUTE, let header = reply.header(rtmsg.self),
        header.rtm_table == RT_TABLE_MAIN.rawValue
      else { return nil }
      let all: [NetlinkAttribute] = try reply.attributes(after: rtmsg.self, call: call)
      guard all[RTA_PRIORITY]?.uint32 == GatewayRoute.metric,
        all[RTA_OIF]?.interfaceIndex == interface,
        let gateway: UnderlayAddress = all[RTA_GATEWAY]?.underlayAddress
      else { return nil }
      let network: UnderlayAddress = all[RTA_DST]?.underlayAddress ?? gateway.unspecified
      return GatewayRoute(to: UnderlayPrefix(network, clamping: header.rtm_dst_len), via: gateway)
    }
  }

  private func message(
    _ type: Int, flags: Int32, _ route: GatewayRoute, _ interface: InterfaceIndex
  ) -> NetlinkRequestBuilder {
    var header = rtmsg()
    header.rtm_family = route.gateway.familyNumber
    header.rtm_dst_len = route.destination.length
    header.rtm_table = UInt8(RT_TABLE_MAIN.rawValue)
    header.rtm_protocol = UInt8(RTPROT_STATIC)
    header.rtm_type = UInt8(RTN_UNICAST)
    // The interface's address may have no subnet that contains the gateway.
    header.rtm_flags = route.gateway.mapped.isLinkLocal ? 0 : UInt32(RTNH_F_ONLINK)
    var message = NetlinkRequestBuilder(type: type, flags: flags, header: header)
    message.append(Int(RTA_DST.rawValue), bytes: route.destination.network.bytes)
    message.append(Int(RTA_OIF.rawValue), interface)
    message.append(Int(RTA_GATEWAY.rawValue), bytes: route.gateway.bytes)
    message.append(Int(RTA_PRIORITY.rawValue), GatewayRoute.metric)
    return message
  }
}

extension UnderlayAddress {
  /// 0.0.0.0 or ::, in the family of this address.
  package var unspecified: UnderlayAddress {
    isIPv6 ? UnderlayAddress(IPv6Address.unspecified) : .any
  }
}
