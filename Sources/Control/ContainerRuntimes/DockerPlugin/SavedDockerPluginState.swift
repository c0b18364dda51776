// SPDX-License-Identifier: Apache-2.0

package import ContainerRuntimeAPI
import Inet
package import Policy

/// The Docker plugin's persistent state. Field names are part of the storage format.
package struct SavedDockerPluginState: Sendable {
  /// A Docker network that uses Weft's network driver.
  package struct Network: Codable, Equatable, Sendable {
    let subnet: IPv4Prefix
    /// Whether the network was created with `--internal` (no external connectivity).
    let isInternal: Bool
    /// Whether containers get a multicast route through this network.
    let hasMulticast: Bool
    /// Whether this is a Swarm network that uses Weft's IPAM driver.
    let isSwarms: Bool
    /// Whether containers are restricted to their own addresses and subnets. Nil in older records.
    var isIsolated: Bool?
    /// The VLAN interface, like `eth1.100`; nil for an overlay network.
    var vlan: String?
    /// The VLAN's default gateway.
    var gateway: IPv4Address?
    /// The container MTU in bytes, capped by the overlay MTU.
    var mtu: Int?
    /// Restrictive Docker options that Weft does not enforce, as `key=value`.
    var unenforced: [String]?
  }

  /// A container's manual settings from `weft attach` and `weft detach`.
  package struct Container: Codable, Equatable, Sendable {
    /// The addresses to assign at each start. Empty after a manual detach, overriding `WEAVE_CIDR`.
    var addresses: [IPv4Prefix]
    /// DNS names; nil to derive them from Docker's metadata.
    var names: [String]?
    /// Labels added to the container's Docker labels.
    var labels: [String: String]?
    /// Whether the container is restricted to its own addresses and subnets; nil for the default.
    var isolated: Bool?
    /// Whether multicast is routed through the overlay interface; nil for the default.
    var multicastRoute: Bool?
    /// Extra /etc/hosts entries; see `DockerAttachRequest.hosts`.
    var hosts: [String]?
  }

  /// Keyed by network ID.
  package var networks: [String: Network] = [:]
  /// Keyed by short container ID.
  package var containers: [String: Container] = [:]
  /// Keyed by short container ID.
  package var labels: [String: ContainerDeclaration] = [:]
  /// Keyed by full container ID.
  package var podmanReplicas: [String: PodmanLabelsRequest] = [:]

  package init() {}
}
