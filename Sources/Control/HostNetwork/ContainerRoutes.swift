// SPDX-License-Identifier: Apache-2.0

package import Inet

/// How a container reaches addresses outside of its subnets, as far as one interface is concerned.
package struct ContainerRoutes: Equatable, Sendable {
  /// Where its default route by that interface leads, in use or not; nil if it has none.
  package var gateway: IPv4Address?
  /// Whether all that it sends leaves by that interface.
  package var isOnlyWayOut: Bool = false

  /// Those of a container that has no default route.
  package init() {}
}

extension IPv4Address {
  /// One for documentation (RFC 5737), so what leads there is the default route.
  static let faraway = IPv4Address(bits: 0xcb00_7101)
}

extension ContainerInterface {
  /// Looks at the container's routes; a port that is no veth has none.
  package func routes() throws(HostNetworkError) -> ContainerRoutes {
    guard record.isVeth, !record.isAwaited else { return ContainerRoutes() }
    let name: String = record.containerInterface
    return try ownNamespace().run { () throws(HostNetworkError) in
      var netlink = try NetlinkSocket()
      let own: InterfaceIndex = try netlink.existingLink(named: name).index
      var routes = ContainerRoutes()
      routes.gateway = try netlink.gateway(to: .faraway, through: own)
      guard try netlink.lookUpRoute(to: .faraway)?.outInterface == own else { return routes }
      // Loopback is the first interface of each namespace.
      routes.isOnlyWayOut = try netlink.addresses().allSatisfy {
        $0.interface == own || $0.interface.rawValue == 1
      }
      return routes
    }
  }
}
