// SPDX-License-Identifier: Apache-2.0

package import Inet

/// The layer 2 and layer 3 parameters for sending a frame to another host.
package struct NextHop: Hashable, Sendable {
  package let interface: InterfaceIndex
  package let sourceAddress: UnderlayAddress
  package let sourceMAC: MACAddress
  /// The destination or its gateway, whose neighbour entry the kernel keeps resolved.
  package let neighbour: UnderlayAddress
  package let destinationMAC: MACAddress
  /// The lower of the interface MTU and the route MTU.
  package let mtu: Int
}

/// The result of resolving the next hop to another host.
package enum NextHopState: Hashable, Sendable {
  case resolved(NextHop)
  case unresolved(Reason)

  /// Why a host cannot be reached at the moment.
  package enum Reason: Hashable, Sendable {
    /// There is no route, or only a reject route.
    case noRoute
    /// The address is this host's own.
    case local
    /// The route has no single output interface, or its gateway is of the other address family.
    case unsupportedRoute
    /// The route uses an interface other than the requested one.
    case otherInterface(interface: String)
    /// The route has no source address.
    case noSourceAddress(interface: String)
    /// The interface is down or has no carrier.
    case interfaceDown(interface: String)
    case notEthernet(interface: String)
    /// ARP or NDP resolution is in progress.
    case resolving(UnderlayAddress)
    /// ARP or NDP resolution failed. The kernel keeps retrying.
    case silent(UnderlayAddress)
  }
}

extension NextHopState {
  /// The address of the neighbour entry, if resolution got that far.
  package var neighbour: UnderlayAddress? {
    switch self {
    case .resolved(let hop): hop.neighbour
    case .unresolved(.resolving(let address)), .unresolved(.silent(let address)): address
    case .unresolved: nil
    }
  }
}

extension NextHopState.Reason: CustomStringConvertible {
  package var description: String {
    switch self {
    case .noRoute: "no route"
    case .local: "the address is this host's own"
    case .unsupportedRoute: "the route is not a plain one through one interface"
    case .otherInterface(let name): "the route leaves by \(name), which is not the underlay"
    case .noSourceAddress(let name): "no source address on \(name)"
    case .interfaceDown(let name): "\(name) is down"
    case .notEthernet(let name): "\(name) is not an Ethernet interface"
    case .resolving(let address): "waiting for the MAC address of \(address)"
    case .silent(let address):
      "\(address) does not answer \(address.isIPv6 ? "neighbour discovery" : "ARP")"
    }
  }
}

extension NetlinkSocket {
  /// Resolves the next hop to `address`, optionally only through the interface `wanted`.
  ///
  /// An unknown MAC address starts neighbour resolution (`resolveNeighbour`). Call this again after
  /// any `NetworkEvent` for a neighbour, link, address or route.
  package mutating func resolveNextHop(
    for address: UnderlayAddress, through wanted: InterfaceIndex? = nil
  ) throws(HostNetworkError) -> NextHopState {
    guard let route = try underlayRoute(to: address) else { return .unresolved(.noRoute) }
    guard route.kind != .local else { return .unresolved(.local) }
    guard route.kind == .unicast, !route.hasForeignGateway, let index = route.outInterface,
      let link = try link(at: index)
    else { return .unresolved(.unsupportedRoute) }
    if let wanted, wanted != index { return .unresolved(.otherInterface(interface: link.name)) }
    guard link.isUp, link.hasCarrier else {
      return .unresolved(.interfaceDown(interface: link.name))
    }
    guard link.isEthernet, !link.isLoopback, let sourceMAC = link.mac else {
      return .unresolved(.notEthernet(interface: link.name))
    }
    guard let sourceAddress = route.preferredSource else {
      return .unresolved(.noSourceAddress(interface: link.name))
    }
    let target = route.gateway ?? address
    let neighbour = try resolveNeighbour(target, on: index)
    guard let destinationMAC = neighbour?.usableMAC else {
      return .unresolved(neighbour?.state == .failed ? .silent(target) : .resolving(target))
    }
    return .resolved(
      NextHop(
        interface: index, sourceAddress: sourceAddress, sourceMAC: sourceMAC,
        neighbour: target, destinationMAC: destinationMAC, mtu: min(link.mtu, route.mtu ?? link.mtu)
      ))
  }
}
