// SPDX-License-Identifier: Apache-2.0

package import Components
internal import HostNetwork
internal import Inet
package import Mesh
package import Replication

/// Tracks the interface addresses of a Kubernetes node, which Service plans depend on.
package final class NodeAddressMonitor: Component {
  /// kube-proxy in IPVS mode assigns all Service addresses here. They do not count as local.
  private static let ipvsInterface: String = "kube-ipvs0"

  private let host: any HostNetworking
  /// The node addresses last reported. Nil outside of Kubernetes.
  private var lastEmitted: Set<UnderlayAddress>?

  package init(_ dependencies: Dependencies) { host = dependencies.host }

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    switch event {
    case .hostChanged(let events)
    where lastEmitted != nil && events.contains(where: \.changesAddresses): break
    case .minute where lastEmitted != nil: break
    default: return
    }
    refresh(&outbox)
  }

  package func apply(_ view: ClusterView, _ outbox: inout EventOutbox) {
    guard lastEmitted == nil, view.kubernetes != nil else { return }
    lastEmitted = []
    refresh(&outbox)
  }

  private func refresh(_ outbox: inout EventOutbox) {
    guard let found = try? read(), found != lastEmitted else { return }
    lastEmitted = found
    outbox.send(.localAddresses(found))
  }

  /// Returns the addresses of all interfaces except the IPVS one.
  private func read() throws(HostNetworkError) -> Set<UnderlayAddress> {
    var counts: [UnderlayAddress: Int] = [:]
    for one in try host.underlayAddresses(of: nil) { counts[one.address, default: 0] += 1 }
    if let ipvs = try host.link(named: Self.ipvsInterface) {
      for one in try host.underlayAddresses(of: ipvs.index) { counts[one.address, default: 0] -= 1 }
    }
    return Set(counts.filter { $0.value > 0 }.keys)
  }
}
