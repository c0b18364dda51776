// SPDX-License-Identifier: Apache-2.0

package import ControlAPI
package import ControlPlane
package import Inet
package import Reports

/// What the daemon does for Docker beside what it does for others.
package protocol DockerService: ControlService {
  var control: ControlPlane { get }

  /// Makes the interface of an endpoint, for Docker to move it into its container; gives its name,
  /// and what Docker is to call it there.
  ///
  /// If it `isSwarms`, a swarm's manager holds its address. If the request names an interface, it
  /// is made in the container, and Docker has nothing to move.
  func join(
    _ endpoint: String, _ request: AttachRequest, isSwarms: Bool, mtu: Int?
  ) async throws(ServiceError) -> (name: String, prefix: String)

  /// Deletes the interface of an endpoint, if it is there.
  func leave(_ endpoint: String) async throws(ServiceError)

  /// Whether one of the host's interfaces has an address whose subnet reaches into this one.
  func hasRoute(into subnet: IPv4Prefix) async -> Bool

  /// The host's own addresses on the overlay, and the domain of names; nil if none are kept.
  func nameService() async -> (addresses: [IPv4Prefix], domain: String)?

  /// Throws for the first name that no container can have.
  func checkNames(_ hostnames: [String]) async throws(ServiceError)

  /// Gives a container a name on the network of each address.
  func addAlias(_ request: NameRequest) async throws(ServiceError)

  /// Says what becomes of queries for other names of the container that some paths lead to.
  func record(_ options: ResolverOptions, inNamespaces paths: [String]) async

  /// Says which name servers Docker's settings have, and whether containers on its bridges ask us.
  func recordDocker(servers: [IPv4Address], isAskedOnHost: Bool) async

  /// Says which labels the container has that some paths lead to, once it has its names.
  func introduce(_ namespaces: [String], labels: [String: String]) async

  /// Throws if no container could be put on a VLAN now.
  func check(_ vlan: VLAN) async throws(ServiceError)

  /// Makes the record of a network durable, or with nil removes it.
  func keep(network: DockerRecords.Network?, as identifier: String) async throws(ServiceError)

  /// The same for a container.
  func keep(container: DockerRecords.Container?, as identifier: String) async throws(ServiceError)
}

extension DockerService {
  /// As `release`, but a host that gives out no addresses just has none to take back.
  func takeBack(_ address: IPv4Address?, of holder: String) async throws(ServiceError) {
    do { _ = try await release(address, of: holder) } catch {
      guard error.kind == .notFound || error.isDone else { throw error }
    }
  }

  /// Does a step that others follow, for which it is enough that it holds: what the store does not
  /// take is tried again, and the status says so until then.
  func step(
    isolation: isolated (any Actor)? = #isolation, _ body: () async throws(ServiceError) -> Void
  ) async throws(ServiceError) {
    do { try await body() } catch {
      guard error.isDone else { throw error }
    }
  }
}

/// What is in the store for Docker; the names of fields are stored.
package struct DockerRecords: Sendable {
  /// A network of one of our drivers.
  package struct Network: Codable, Equatable, Sendable {
    /// Its addresses.
    let subnet: IPv4Prefix
    /// Whether its containers have no way to the rest of the world.
    let isInternal: Bool
    /// Whether its containers send multicast there.
    let hasMulticast: Bool
    /// Whether a swarm's manager has its addresses from Weft.
    let isSwarms: Bool
    /// Whether its containers are isolated; nil in records from before there was a choice.
    var isIsolated: Bool?
    /// Its VLAN, like `eth1.100`; nil on the overlay.
    var vlan: String?
    /// That VLAN's router.
    var gateway: IPv4Address?
    /// The MTU of its containers in bytes, unless the overlay's is less.
    var mtu: Int?
    /// Options that were to restrict its containers and do not, like `key=value`.
    var unenforced: [String]?
  }

  /// What somebody has chosen for a container by `weft attach` and `weft detach`.
  package struct Container: Codable, Equatable, Sendable {
    /// What it gets at each start; none: it stays detached, whatever its environment says.
    var addresses: [IPv4Prefix]
    /// Its names; nil: those that Docker has for it.
    var names: [String]?
    /// Labels beside those that Docker has for it.
    var labels: [String: String]?
    /// As in `AttachRequest`.
    var isolated: Bool?
    /// As in `AttachRequest`.
    var multicastRoute: Bool?
    /// As in `DockerAttachRequest`.
    var hosts: [String]?
  }

  /// By identifier.
  package var networks: [String: Network] = [:]
  /// By short identifier.
  package var containers: [String: Container] = [:]

  /// Nothing, as on a new host.
  package init() {}
}
