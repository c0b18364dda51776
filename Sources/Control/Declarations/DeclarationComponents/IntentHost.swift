// SPDX-License-Identifier: Apache-2.0

package import Claims
package import Components
package import DNS
package import DNSAPI
package import IPAM
package import IPAMAPI
package import Inet
package import Mesh
package import Policy
package import Presence
package import Replication
package import ServiceAPI

/// The features, as the reconciler sees them. Each change is delivered before its call returns.
package protocol IntentHost: AnyObject {
  var dependencies: Dependencies { get }
  var options: ControlPlaneOptions { get }
  var presence: PresenceTable { get }
  @discardableResult
  func run<Value, Failure>(
    _ body: (inout EventOutbox) throws(Failure) -> Value
  ) throws(Failure) -> Value

  // MARK: The cluster

  var view: ClusterView { get }
  var hasAllHostRecords: Bool { get }
  var hostsWithoutFiles: Set<PeerName> { get }
  var claimConflicts: [ClaimConflict] { get }
  var truncatedFilePolicies: [NetworkPolicy] { get }
  func title(of host: PeerName) -> String
  func checkNotRemoved() throws(ControlPlaneError)
  func announce(yieldingTopics: [String])
  func write(
    _ kind: ReplicatedRecord.Kind, _ bodies: [String: String], yields: Bool, expired: Set<String>)
    throws(ControlPlaneError)

  // MARK: The allocator

  /// Nil if IPAM is disabled, as is `networkRegistry`.
  var allocator: (any AllocatorState)? { get }
  var networkRegistry: (any NetworkRegistry)? { get }
  var allocationBlocker: String { get }
  var allocationRanges: [IPv4Prefix] { get }
  func checkMayCreateRing() throws(ControlPlaneError)
  func establishRing() throws(ControlPlaneError)
  func place(_ order: AddressOrder, _ outbox: inout EventOutbox)
  func withdraw(_ order: AddressOrder)
  func setAside(_ order: AddressOrder, after error: ControlPlaneError) -> Bool
  func checkUnused(_ addresses: [IPv4Address]) throws(ControlPlaneError)
  /// Answers `Message.addressWanted`, and releases an address that is no longer wanted.
  func provide(_ result: Result<IPv4Prefix, ControlPlaneError>, to: AddressUser, in: IPv4Prefix)

  // MARK: The host's addresses

  var ownAddresses: [IPv4Prefix] { get }
  var gateways: [IPv4Prefix] { get }
  func checkFreeForHost(_ prefixes: [IPv4Prefix]) throws(ControlPlaneError)
  func addOwnAddresses(_ prefixes: [IPv4Prefix], isPinned: Bool) throws(ControlPlaneError)
  func unpin(_ prefix: IPv4Prefix)
  /// Nil keeps a setting.
  func setRouting(of prefixes: [IPv4Prefix], isGateway: Bool?, masquerades: Bool?)

  // MARK: Services, exports and imports

  var balancer: any ServiceRegistry { get }
  var forwards: any ForwardRegistry { get }
  func wasDeleted(service name: String) -> Bool
  func checkFirewall() throws(ControlPlaneError)
  func checkUnbound(_ ports: PortRange, isUDP: Bool) throws(ControlPlaneError)
  /// Each throws if a limit is exceeded, or another owner has what the request would claim.
  func check(_ service: BalancedService) throws(ControlPlaneError)
  func check(_ forward: PortForwardRequest) throws(ControlPlaneError)
  func check(_ record: ImportRecord) throws(ControlPlaneError)
  func importRecord(for request: ImportRequest) throws(ControlPlaneError) -> ImportRecord
  func isPending(_ request: ImportRequest) -> Bool

  // MARK: Names

  /// Nil if DNS is disabled.
  var nameRegistry: (any MachineNameRegistry)? { get }
  func checkNames(_ hostnames: [String]) throws(ControlPlaneError)
}

package protocol AllocatorState {
  var hasRing: Bool { get }
  var hasLent: Bool { get }
  var reachableSpace: [AddressRange]? { get }
}

package protocol NetworkRegistry {
  var reports: [NetworkReport] { get }
  var declaredSubnets: [String: IPv4Prefix] { get }
  var adviceAboutAbsentHosts: String { get }
  func network(named name: String) -> (subnet: IPv4Prefix, created: Int)?
  func otherHosts(ofNetwork name: String) -> [PeerName]
  func setDeclared(
    _ requests: [NetworkRequest], ended: Set<String>, at: MeshInstant, _ outbox: inout EventOutbox)
  func propose(
    _ name: String, at subnet: IPv4Prefix, at: MeshInstant, _ outbox: inout EventOutbox
  )
    throws(ControlPlaneError) -> String?
  func claim(
    _ name: String, in space: [AddressRange], at: MeshInstant, _ outbox: inout EventOutbox
  )
    throws(ControlPlaneError) -> IPv4Prefix?
  func claim(
    _ name: String, at subnet: IPv4Prefix, exists: Bool, at: MeshInstant,
    _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) -> IPv4Prefix
  func abandon(_ name: String, _ outbox: inout EventOutbox)
  func beginBatch()
  func endBatch(_ outbox: inout EventOutbox)
}

package protocol ServiceRegistry {
  func subnet(
    for service: BalancedService, defaultSubnet: IPv4Prefix, ranges: [IPv4Prefix]
  )
    throws(ControlPlaneError) -> IPv4Prefix?
  func replacement(
    _ service: BalancedService, mayDiffer: Bool
  )
    throws(ControlPlaneError) -> BalancedService
}

package protocol ForwardRegistry {
  var services: [PortForwardReport] { get }
  var importNames: [String] { get }
  func request(called name: String) -> PortForwardRequest?
  func check(_ service: PortForwardRequest) throws(ControlPlaneError)
  func set(_ services: [String: PortForwardRequest?], _ outbox: inout EventOutbox)
}

package protocol MachineNameRegistry {
  var entriesOfMachines: [GossipedDNSRecord] { get }
  func container(called text: String?) -> String
  func set(
    _ requests: [DNSRecordRequest], exist: Bool, _ outbox: inout EventOutbox
  )
    -> [ControlPlaneError?]
}
