// SPDX-License-Identifier: Apache-2.0

internal import Policy
package import Components
package import Forwarding
internal import HostNetwork
package import Inet
package import Mesh
package import Replication
internal import Routing

/// Preserves client addresses on forwarded ports, so that policies apply to the real client
/// (`firewall.keep_source`).
///
/// Both ends must cooperate: the ingress host skips source NAT, and the backend's port sends
/// replies back through that host. Hosts advertise support in `HostRecord.gateway`.
package final class SourceIPPreserver: Component {
  /// The last cluster view. Nil unless the feature is enabled and the replicator is active.
  private var view: ClusterView?
  private var containerAddresses: [PortIndex: [IPv4Prefix]] = [:]
  /// The ports that carry all of their container's traffic.
  private var routed: Set<PortIndex> = []
  /// The ports whose containers have other interfaces, but reply here to forwarded clients, with
  /// the addresses of those interfaces.
  private var replyPorts: [PortIndex: [IPv4Address]] = [:]
  private var paths = GatewayReturnPaths()
  /// The backends last sent to the firewall; nil while the feature is inactive.
  private var servers: FirewallRules.NoSNATBackends?

  package init() {}

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    // The view update that follows this event recomputes the paths.
    guard case .attachedContainer(let port, let attachedContainer) = event else { return }
    containerAddresses[port] = attachedContainer?.identity.addresses
    if attachedContainer == nil { routed.remove(port) }
  }

  package func apply(_ new: ClusterView, _ outbox: inout EventOutbox) {
    let found: FirewallRules.NoSNATBackends? = new.own.gateway == nil ? nil : servers(in: new)
    view = found == nil ? nil : new
    if found != servers { outbox.send(.firewall(.servers(found))) }
    servers = found
    updateReturnPaths(&outbox)
  }

  package func setSoleEgress(_ isSoleEgress: Bool, at port: PortIndex, _ outbox: inout EventOutbox)
  {
    if isSoleEgress { routed.insert(port) } else { routed.remove(port) }
    updateReturnPaths(&outbox)
  }

  package func setReplyPorts(_ ports: [PortIndex: [IPv4Address]], _ outbox: inout EventOutbox) {
    replyPorts = ports
    updateReturnPaths(&outbox)
  }

  private func updateReturnPaths(_ outbox: inout EventOutbox) {
    let found: GatewayReturnPaths = view.map(returnPaths) ?? GatewayReturnPaths()
    if found != paths { outbox.send(.tables(.returnPaths(found))) }
    paths = found
  }

  /// Incrementally updates the backends that need no source NAT.
  private func servers(in new: ClusterView) -> FirewallRules.NoSNATBackends {
    var found: FirewallRules.NoSNATBackends = servers ?? FirewallRules.NoSNATBackends()
    let local: Set<IPv4Address> = Set(new.ports.values.flatMap(\.addresses))
    let moved: [IPv4Address] = new.containerEntries.changes(
      since: view?.containerEntries ?? ShardedDictionary())
    for address in local.symmetricDifference(found.local).union(moved) {
      let isServer: Bool =
        local.contains(address) || new.containerEntries[address]?.hostRecord.gateway != nil
      guard isServer != found.all.contains(address) else { continue }
      found.all.formSymmetricDifference([address])
    }
    found.local = local
    found.remotePorts = new.portsForVisitors
    return found
  }

  private func returnPaths(in view: ClusterView) -> GatewayReturnPaths {
    var paths = GatewayReturnPaths()
    paths.gateways = view.limitedGateways
    for hostEntry in view.hostEntries {
      if let mac = hostEntry.hostRecord.gateway {
        paths.gateways[mac] = hostEntry.hostRecord.addresses
      }
    }
    for (port, prefixes) in containerAddresses {
      let repliesToAll: Bool = routed.contains(port) || replyPorts[port] != nil
      for one in prefixes {
        paths.servers[one.address] = repliesToAll ? IPv4Prefix(one.address, clamping: 0) : one
        paths.ownAddresses[one.address] = replyPorts[port].map { .init($0, beside: one) }
      }
    }
    return paths
  }
}

extension ClusterView {
  /// On a limited host, the ports at which members accept the clients' own addresses; else nil.
  fileprivate var portsForVisitors: [FirewallRules.BackendPorts]? {
    guard let own: LimitedHost = limitedHosts.first, own.isLocal else { return nil }
    return hostEntries.flatMap(\.hostRecord.members).flatMap { member in
      own.subnets.flatMap { member.publishedPorts(in: $0, at: own) }
    }.map { .init(address: $0.address, transport: $0.transport, ports: $0.ports) }
  }
}
