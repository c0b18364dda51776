// SPDX-License-Identifier: Apache-2.0

package import Components
internal import DNSComponents
internal import Forwarding
internal import HostComponents
package import HostNetwork
package import Inet
package import Policy
internal import PolicyComponents
internal import Replication

// Services and policies that containers declare with `NetworkLabels`.
extension ControlPlane {
  /// Applies a declaration to the container with these namespace paths; its rules hold on return.
  /// Returns false if the container is not on the overlay.
  @discardableResult
  package func declare(
    _ declaration: ContainerDeclaration?, inNamespaces paths: [String]
  ) throws(ControlPlaneError) -> Bool {
    let ports: [PortIndex] = dispatcher.containers.ports(inNamespaces: paths)
      .filter { dispatcher.containers.all[$0]?.vlan == nil }
    try change { $1.send(.replicator(.declared(ports, declaration))) }
    return !ports.isEmpty
  }

  /// Returns the host's IPv4 addresses without loopback, in the order of its interfaces. Empty if
  /// they cannot be read, so that a label which names the host allows nothing.
  package func hostAddresses() -> [String] {
    ((try? dependencies.host.addresses(of: nil)) ?? []).map { UnderlayAddress($0.address) }
      .filter { !$0.isLoopback }.map(\.description)
  }

  /// Records the names of a runtime's networks by bridge interface, for messages.
  package func nameBridges(_ names: [String: String]) {
    dispatcher.secondaryInterfaces.nameBridges(names)
  }

  /// Returns nil unless a Weft interface has arrived in one of the namespaces.
  package func networkStack(inNamespaces paths: [String]) -> NetworkStack? {
    dispatcher.containers.ports(inNamespaces: paths).compactMap {
      dispatcher.containers.all[$0].flatMap { NetworkStack.behind($0.interface) }
    }.first
  }

  /// Makes a local container's short name hide the containers of other hosts, as in Docker's DNS.
  package func prefer(_ address: IPv4Prefix, of hostname: String) {
    dispatcher.names?.prefer(address, of: hostname)
  }

  /// Returns an applied policy that admits a local container only by labels of its image.
  package func policy(admitting paths: [String], onlyBy imageKeys: Set<String>) -> String? {
    let view: ClusterView = dispatcher.cluster.replicator.currentView
    guard !view.policies.isEmpty || !view.files.hosts.isEmpty else { return nil }
    return dispatcher.containers.ports(inNamespaces: paths).compactMap { view.ports[$0] }
      .compactMap { view.policy(admitting: $0, onlyBy: imageKeys) }.min()
  }
}
