// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import ContainerComponents
internal import ServiceComponents
internal import DNSComponents
package import HostAPI
internal import HostComponents
package import IPAM
internal import IPAMAPI
internal import IPAMComponents
package import Inet
internal import Mesh
internal import MeshComponents
internal import Replication
package import Store

extension ControlPlane {
  /// The state persisted by the previous run.
  package struct SavedState: Sendable {
    var addresses = SavedAllocatorState()
    var subnetRings: [SubnetRingID: [String: PersistedRingRow]] = [:]
    var addressHistory = AddressHistory()
    var loans: [String: Loan] = [:]
    var closedAddresses: [String: IPv4Address] = [:]
    /// The peers to dial.
    var targets = StoredPeerTargets(configured: [], wanted: [])
    var networks = SavedNetworks()
    var containers = SavedContainers()
    var peers = SavedPeers()
    var names = SavedDNSState()
    var portForwards = SavedPortForwards()
    var hostAddressLeases = HostAddressLeases()
    /// Gateways and masquerade exemptions.
    var firewall = SavedFirewall()
    /// Policies, labels and cluster-wide services.
    var cluster = SavedCluster()
    var declarations: [String: AppliedDeclaration] = [:]

    /// Creates an empty state. `isKnown` is false if the store could not be read.
    package init(isKnown: Bool = true) { names.isKnown = isKnown }

    /// Records the store error for the status.
    package mutating func recordFailure(_ error: StoreError) { cluster.failure = error.description }

    /// Decodes the contents of the store at `path`.
    package init(_ stored: StoredState, from path: String) throws(StoreError) {
      addresses = try SavedAllocatorState(stored, from: path)
      subnetRings = try stored.subnetRings(from: path)
      addressHistory = try AddressHistory(stored, from: path)
      loans = try stored.records(.loan, from: path)
      closedAddresses = try stored.records(.closedAddress, from: path)
      networks = try SavedNetworks(stored, from: path)
      containers = try SavedContainers(stored, from: path)
      targets = stored.targets
      peers = SavedPeers(stored, from: path)
      names = try SavedDNSState(stored, from: path)
      portForwards = try SavedPortForwards(stored, from: path)
      hostAddressLeases = try HostAddressLeases(stored, from: path)
      firewall = try SavedFirewall(stored, from: path)
      cluster = try SavedCluster(stored, from: path)
      // A later version may have declared other kinds. What exists then counts as made by commands.
      declarations = (try? stored.records(.declaration, from: path)) ?? [:]
    }
  }
}

extension WeaveDatabase {
  /// Returns the changes that seed a new store with Weave Net's IPAM ring and the addresses in use.
  package func inheritance(
    containers: [AttachmentReport], exposed: [IPv4Prefix]
  ) -> [StoreChange] {
    guard let range, !ring.isEmpty else { return [] }
    let leases = AddressLeases([], at: MeshInstant(nanoseconds: 0))
    // For a duplicate address, the later entry wins.
    var held: [(IPv4Prefix, Owner)] = reserved.map {
      ($0, Owner($1) == .weaveHost ? .host : Owner($1))
    }
    held += exposed.map { ($0, .host) }
    for report in containers { held += report.addresses.map { ($0, leases.holder(of: report)) } }
    return ring.map { StoreChange(.ring($0)) }
      + held.filter { range.contains($0.0.address) }.map { .held($0, holder: "\($1)") }
  }
}

extension ControlPlane.SavedState {
  /// Returns the changes that seed a new store with the pods that Weave Net has started.
  ///
  /// The pods are blocked until weft-kube has sent the policies.
  package static func inheritance(
    pods: [AttachmentReport], exposed: [IPv4Prefix]
  ) -> [StoreChange] {
    let leases = AddressLeases([], at: MeshInstant(nanoseconds: 0))
    var changes: [StoreChange] = exposed.map { .held($0, holder: AddressOwnerReport.host) }
    for pod in pods {
      changes += pod.addresses.map { .held($0, holder: "\(leases.holder(of: pod))") }
      changes.append(
        StoreChange(.labels, "\(pod.mac)", ContainerIdentity(labels: [:], pod: pod.pod)))
    }
    return changes + [SavedCluster.closing(pods.compactMap(\.pod))]
  }
}
