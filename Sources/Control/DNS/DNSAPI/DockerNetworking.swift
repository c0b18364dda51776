// SPDX-License-Identifier: Apache-2.0

package import Inet

/// The networks and DNS settings of a running Docker container.
package struct DockerNetworking: Equatable, Sendable {
  package struct Network: Hashable, Sendable {
    package let name: String
    /// Nil unless the network is one of Weft's overlays.
    package let subnet: IPv4Prefix?
    /// The endpoint's `gw-priority`.
    package var priority: Int = 0
    package var isInternal: Bool = false
    /// True for an internal network before Docker 26.1.3. With its fix for CVE-2024-29018, that
    /// Docker forwards no DNS queries of a container whose networks are all internal.
    package var blocksForwarding: Bool = false
    package var hasIPv6: Bool = false
    /// The container's `--link` targets by alias, in lower case.
    package var links: [String: String] = [:]

    package init(_ name: String, subnet: IPv4Prefix?) { (self.name, self.subnet) = (name, subnet) }

    /// Docker's sort key (`Endpoint.Less` in libnetwork). Networks with more gateways come first.
    fileprivate func rank(hasGateway: Bool) -> (Int, Int, Int, String) {
      (~priority, isInternal ? 1 : 0, isInternal || !hasGateway ? 0 : hasIPv6 ? -2 : -1, name)
    }
  }

  package var networks: [Network]
  /// The value of `--dns`.
  package var servers: [UnderlayAddress]
  /// By network name, the lower-case names that Docker's DNS server resolves to this container.
  package var names: [String: Set<String>]
  /// The search list in the container's resolv.conf.
  package var searchDomains: [String] = []

  package init(
    networks: [Network], servers: [UnderlayAddress], names: [String: Set<String>] = [:]
  ) {
    (self.networks, self.servers, self.names) = (networks, servers, names)
  }

  /// Whether the container is on an internal overlay, and has no way out through another network.
  package var isInternal: Bool {
    networks.contains { $0.subnet != nil } && networks.allSatisfy(\.isInternal)
  }

  /// The order in which Docker would search the networks for a name if all were bridges.
  package var intendedOrder: [Network] {
    networks.sorted { $0.rank(hasGateway: true) < $1.rank(hasGateway: true) }
  }

  /// The order in which Docker does search the networks. An overlay has no gateway.
  package var actualOrder: [Network] {
    networks.sorted {
      $0.rank(hasGateway: $0.subnet == nil) < $1.rank(hasGateway: $1.subnet == nil)
    }
  }
}
