// SPDX-License-Identifier: Apache-2.0

package import Inet

/// The role of one interface in a container's default routing.
package struct DefaultRouteRole: Equatable, Sendable {
  /// The gateway of the default route on this interface, even if another route is preferred.
  package var gateway: IPv4Address?
  /// Whether all of the container's traffic leaves through this interface.
  package var isSoleEgress: Bool = false

  package init() {}
}

extension IPv4Address {
  /// A documentation address (RFC 5737), used to look up the default route.
  package static let defaultRouteProbe = IPv4Address(bits: 0xcb00_7101)
}

extension IPv6Address {
  /// Likewise, from RFC 9637.
  package static let defaultRouteProbe = IPv6Address(high: 0x3fff << 48, low: 1)
}

extension ContainerInterface {
  /// Reads the container's routes. Empty for ports that are not veths.
  package func routes() throws(HostNetworkError) -> DefaultRouteRole {
    guard record.isVeth, !record.isAwaited else { return DefaultRouteRole() }
    let name: String = record.containerInterface
    return try ownNamespace().run { () throws(HostNetworkError) in
      var netlink = try NetlinkSocket()
      let own: InterfaceIndex = try netlink.existingLink(named: name).index
      var routes = DefaultRouteRole()
      routes.gateway = try netlink.gateway(to: .defaultRouteProbe, through: own)
      guard try netlink.lookUpRoute(to: .defaultRouteProbe)?.outInterface == own else {
        return routes
      }
      // Loopback is the first interface of each namespace.
      routes.isSoleEgress = try netlink.addresses().allSatisfy {
        $0.interface == own || $0.interface.rawValue == 1
      }
      return routes
    }
  }
}
