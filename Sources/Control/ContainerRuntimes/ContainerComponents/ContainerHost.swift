// SPDX-License-Identifier: Apache-2.0

package import APICore
package import Components
package import DNSAPI
package import HostAPI
package import HostNetwork
package import IPAMAPI
package import Inet
package import Logging
package import Mesh
package import Policy
package import Store

/// The rest of the control plane, as the reconciler sees it. `paths` are those that may lead to one
/// container's network namespace.
package protocol ContainerHost: AnyObject {
  var now: MeshInstant { get }
  var logger: Logger { get }
  /// The store retries a failed write, and reports it in the status.
  func save(_ change: StoreChange)

  // MARK: Addresses

  var hasRing: Bool { get }
  var defaultSubnet: IPv4Prefix? { get }
  var history: AddressHistory { get }
  var owners: [Owner] { get }
  func owner(of address: IPv4Address) -> Owner?
  func addresses(of owner: Owner) -> [IPv4Prefix]
  /// Whether this host can allocate the address.
  func isFree(_ address: IPv4Address) -> Bool
  /// Whether this host owns a free address in `range` that no stopped container has reserved.
  func hasSpareAddress(in range: IPv4Prefix) -> Bool
  func expect(_ request: ContainerStartRequest)
  func place(_ order: AddressOrder)
  /// Releases one address of the owner, or all.
  func release(_ address: IPv4Address?, of owner: Owner)
  /// Records addresses in the history. If `areAll`, the container's other reservations end.
  func assign(_ addresses: [ContainerAddress], to id: String, areAll: Bool)
  /// Returns the containers that have lost the address of their mark since the last call.
  func takeDisplaced() -> [String]

  // MARK: Interfaces

  var macPrefix: UInt32? { get }
  /// Omits the interfaces on VLANs.
  func attachments(in paths: [String]) -> [AttachmentReport]
  func hasInterface(in path: String) -> Bool
  func isAttached(_ address: IPv4Address) -> Bool
  func join(
    _ endpoint: DockerEndpoint, _ request: AttachRequest, mtu: Int?)
    throws(ControlPlaneError)
  func detach(_ request: DetachRequest) throws(ControlPlaneError) -> [AttachmentReport]
  /// Returns whether each port has a listening socket.
  func areListening(_ ports: [AwaitedPort]) throws(HostNetworkError) -> [Bool]

  // MARK: Names

  /// Ends in a dot; nil if DNS is disabled.
  var domain: String? { get }
  /// Returns a local replica's name in the cluster; nil without a mesh.
  func memberName(of container: String) -> String?
  func hostnames(at address: IPv4Address) -> [String]
  func lookUp(_ name: String) -> [IPv4Address]
  func addName(_ request: DNSRecordRequest) throws(ControlPlaneError)
  func addName(_ name: String, to attachment: AttachmentReport) throws(ControlPlaneError)
  func removeNames(_ request: DNSRecordRequest) throws(ControlPlaneError)
  /// Makes a local container's short name hide the containers of other hosts, as in Docker's DNS.
  func prefer(_ address: IPv4Prefix, of hostname: String)
  /// Nil means that the container is not running.
  func setNetworking(_ networking: DockerNetworking?, of id: String, in paths: [String])
  /// Sets Docker's default DNS servers, and whether containers on its bridges query weftd.
  func setDockerResolvers(_ servers: [UnderlayAddress], isAskedOnHost: Bool)

  // MARK: Labels

  func declare(_ declaration: ContainerDeclaration?, in paths: [String])
  func setLabels(_ labels: [String: String], in paths: [String])
  func setBindings(_ bindings: [RuntimePortBinding], in paths: [String])
  func nameBridges(_ names: [String: String])
  /// Returns an applied policy that admits a container only by labels of its image.
  func policy(admitting paths: [String], onlyBy imageKeys: Set<String>) -> String?
}

/// The port at which a replica is expected to listen.
package struct AwaitedPort {
  package let paths: [String]
  package let number: UInt16
  package let transport: UInt8
}

/// Gives the containers that weftd attaches itself a namespace path that outlasts their restarts.
package protocol NamespaceLinks: Sendable {
  func path(_ id: String) -> String
  func leads(_ id: String, to namespace: String) -> Bool
  /// Whether the path resolves to an existing namespace.
  func exists(_ path: String) -> Bool
  /// The link must not exist yet.
  func make(_ id: String, to namespace: String) throws(ServiceError)
  func remove(_ id: String)
}
