// SPDX-License-Identifier: Apache-2.0

package import Inet

/// The route that a kernel socket uses to reach a host.
package struct SocketRoute: Hashable, Sendable {
  /// The output interface; loopback for a local address.
  package let interface: String
  /// The source address for unbound sockets.
  package let sourceAddress: UnderlayAddress
  /// The lower of the interface MTU and the route MTU.
  package let mtu: Int

  package init(interface: String, sourceAddress: UnderlayAddress, mtu: Int) {
    self.interface = interface
    self.sourceAddress = sourceAddress
    self.mtu = mtu
  }
}

extension NetlinkSocket {
  /// Looks up the unicast or local route to `address`, on any type of interface and without
  /// neighbour resolution. The result can change with links, addresses and routes.
  package mutating func socketRoute(
    to address: UnderlayAddress
  ) throws(HostNetworkError) -> SocketRoute? {
    guard let route = try underlayRoute(to: address),
      route.kind == .unicast || route.kind == .local || address.isMulticast,
      let index = route.outInterface,
      let sourceAddress = route.preferredSource, let link = try link(at: index)
    else { return nil }
    return SocketRoute(
      interface: link.name, sourceAddress: sourceAddress,
      mtu: min(link.mtu, route.mtu ?? link.mtu))
  }
}
