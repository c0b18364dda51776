// SPDX-License-Identifier: Apache-2.0

package import ControlEvents
package import Forwarding
internal import HostNetwork
internal import Inet
package import Mesh
internal import Routing

/// Has policies judge the clients of ports that hosts pass on (`firewall.keep_source`).
///
/// It takes both ends: the packet filter of the host that a connection enters leaves its source
/// alone, and the port of the container that gets it sends the answers back there. Hosts that do
/// this say so by `HostRecord.gateway`.
package final class SourceIPPreserver: Component {
  /// Nil unless this host takes part, and the directory is awake.
  private var view: ClusterView?
  private var subnets: [PortIndex: [IPv4Prefix]] = [:]
  /// The containers that send all that they send by their ports.
  private var routed: Set<PortIndex> = []
  private var paths = ReturnPaths()
  private var servers: FirewallRules.NoSNATBackends?

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    // A view follows.
    guard case .occupant(let port, let occupant) = event else { return }
    subnets[port] = occupant?.identity.addresses
    if occupant == nil { routed.remove(port) }
  }

  func apply(_ new: ClusterView, _ outbox: inout EventOutbox) {
    let found: FirewallRules.NoSNATBackends? = new.own.gateway == nil ? nil : servers(in: new)
    view = found == nil ? nil : new
    if found != servers { outbox.send(.firewall(.servers(found))) }
    servers = found
    updateReturnPaths(&outbox)
  }

  package func setOnlyWayOut(_ isOnlyWay: Bool, at port: PortIndex, _ outbox: inout EventOutbox) {
    if isOnlyWay { routed.insert(port) } else { routed.remove(port) }
    updateReturnPaths(&outbox)
  }

  private func updateReturnPaths(_ outbox: inout EventOutbox) {
    let found: ReturnPaths = view.map(returnPaths) ?? ReturnPaths()
    if found != paths { outbox.send(.tables(.returnPaths(found))) }
    paths = found
  }

  /// Looks only at what differs from the last view.
  private func servers(in new: ClusterView) -> FirewallRules.NoSNATBackends {
    var found: FirewallRules.NoSNATBackends = servers ?? FirewallRules.NoSNATBackends()
    let local: Set<IPv4Address> = Set(new.ports.values.flatMap(\.addresses))
    let moved: [IPv4Address] = new.containerEntries.changes(
      since: view?.containerEntries ?? ShardedDictionary())
    for address in local.symmetricDifference(found.local).union(moved) {
      let isServer: Bool =
        local.contains(address) || new.containerEntries[address]?.home.gateway != nil
      guard isServer != found.all.contains(address) else { continue }
      found.all.formSymmetricDifference([address])
    }
    found.local = local
    return found
  }

  private func returnPaths(in view: ClusterView) -> ReturnPaths {
    var paths = ReturnPaths()
    for home in view.homes {
      if let mac = home.hostRecord.gateway { paths.gateways[mac] = home.hostRecord.addresses }
    }
    for (port, prefixes) in subnets {
      for one in prefixes {
        paths.servers[one.address] =
          routed.contains(port) ? IPv4Prefix(one.address, clamping: 0) : one
      }
    }
    return paths
  }
}
