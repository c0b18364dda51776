// SPDX-License-Identifier: Apache-2.0

package import APIServer
package import ContainerRuntimeAPI
package import ControlPlane
package import DNSAPI
package import HostAPI
package import Inet
package import Policy

/// The Docker-specific operations of the daemon.
package protocol DockerPluginBackend: ControlService {
  var control: ControlPlane { get }

  /// Creates an endpoint's interface. Returns its name on the host and the name prefix that Docker
  /// should use after moving it into the container.
  ///
  /// `isSwarms` means that a Swarm manager owns the address. If the request names an interface, it
  /// is created directly in the container.
  func join(
    _ endpoint: String, _ request: AttachRequest, isSwarms: Bool, mtu: Int?
  ) async throws(ServiceError) -> (name: String, prefix: String)

  /// Deletes an endpoint's interface if it exists.
  func leave(_ endpoint: String) async throws(ServiceError)

  /// Whether the subnet of any host interface overlaps `subnet`.
  func hasRoute(into subnet: IPv4Prefix) async -> Bool

  /// Returns the host's overlay addresses and the DNS domain; nil if DNS is disabled.
  func nameService() async -> (addresses: [IPv4Prefix], domain: String)?

  /// Throws for the first invalid hostname.
  func checkNames(_ hostnames: [String]) async throws(ServiceError)

  /// Adds a DNS name for a container, scoped to the network of each address.
  func addAlias(_ request: DNSRecordRequest) async throws(ServiceError)

  /// Sets the DNS forwarding options of the container with these namespace paths.
  func record(_ options: ResolverOptions, inNamespaces paths: [String]) async

  /// Sets the DNS servers from daemon.json, and whether containers on Docker's bridges use Weft's
  /// resolver.
  func recordDocker(servers: [IPv4Address], isAskedOnHost: Bool) async

  /// Sets the labels of the container with these namespace paths. Call after registering its DNS
  /// names.
  func introduce(_ namespaces: [String], labels: [String: String]) async

  /// Throws if containers cannot currently be attached to the VLAN.
  func check(_ vlan: VLAN) async throws(ServiceError)

  /// Persists a network record, or deletes it if nil.
  func keep(
    network: SavedDockerPluginState.Network?, as identifier: String) async throws(ServiceError)

  /// Persists the policy labels of a container, or deletes them if nil.
  func keep(labels: ContainerDeclaration?, as identifier: String) async throws(ServiceError)
  /// Persists a container record, or deletes it if nil.
  func keep(
    container: SavedDockerPluginState.Container?, as identifier: String) async throws(ServiceError)
}

extension DockerPluginBackend {
  /// Like `release`, but succeeds if IPAM is disabled or the release is not yet persisted.
  func takeBack(_ address: IPv4Address?, of holder: String) async throws(ServiceError) {
    do { _ = try await release(address, of: holder) } catch {
      guard error.kind == .notFound || error.isDone else { throw error }
    }
  }

  /// Runs `body`, ignoring the error for a change that was applied but not persisted. The store
  /// retries the write and reports the problem in the status.
  func step(
    isolation: isolated (any Actor)? = #isolation, _ body: () async throws(ServiceError) -> Void
  ) async throws(ServiceError) {
    do { try await body() } catch {
      guard error.isDone else { throw error }
    }
  }
}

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
    /// Like `eth1.100`; nil for an overlay network.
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
    /// The addresses to assign at each start. Empty means manually detached, overriding
    /// `WEAVE_CIDR`.
    var addresses: [IPv4Prefix]
    /// DNS names; nil to derive them from Docker's metadata.
    var names: [String]?
    /// Labels added to the container's Docker labels.
    var labels: [String: String]?
    /// See `AttachRequest.isolated`.
    var isolated: Bool?
    /// See `AttachRequest.multicastRoute`.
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
