// SPDX-License-Identifier: Apache-2.0

import ControlPlane
import Flows
import HostAPI
import Inet

extension ConnectionPath {
  /// A route of this host to another network, such as a VPN, that shares addresses with a
  /// container's subnet.
  struct RouteOverlap {
    /// The container's subnet, which overlaps the destination of the host's `route`.
    let subnet: IPv4Prefix
    let route: IPv4Prefix
    let interface: String

    func sentence(effect: String) -> String {
      "the subnet \(subnet.subnet) overlaps this host's route to \(route) through "
        + "\(interface), so \(effect); remove the route, or give the containers another subnet "
        + "or range (ipam.range on all hosts)"
    }
  }

  func overlaps(of end: End) -> [RouteOverlap] {
    // A container on a VLAN is meant to share the subnet of a physical network.
    guard end.interfaces.allSatisfy({ $0.vlan == nil }) else { return [] }
    return end.subnets.flatMap { subnet in
      local.routes(overlapping: subnet).map {
        RouteOverlap(subnet: subnet, route: $0.destination, interface: $0.interface)
      }
    }
  }

  /// Reports an overlap with a local container's subnet: as a problem if the other end is in the
  /// hidden network, and otherwise as a note. `checkRoutes` covers this host's own connections.
  func checkOverlaps(wasAnswered: Bool, _ diagnosis: inout ConnectivityDiagnosis) {
    guard !server.address.isIPv6 else { return }
    for (own, other) in [(client, server), (server, client)] where own.isLocal && !other.isThisHost
    {
      let all: [RouteOverlap] = overlaps(of: own)
      let address: IPv4Address = other.party.address
      if !other.isKnown, case .overlay = local.route(from: own.container, to: other.address),
        let hiding = all.first(where: { $0.route.contains(address) && $0.subnet.contains(address) })
      {
        diagnosis.add(
          local.knowsAllContainers && !wasAnswered ? .problem : .note, "subnet",
          hiding.sentence(effect: "\(own.title) looks for \(address) on the overlay"))
      } else if let first: RouteOverlap = all.first {
        diagnosis.add(
          .note, "subnet",
          first.sentence(effect: "containers cannot reach the shared addresses in that network"))
      }
    }
  }
}
