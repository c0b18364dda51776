// SPDX-License-Identifier: Apache-2.0

internal import ClusterControl
internal import HostControl
package import IPAM
package import Inet
internal import Mesh
internal import MeshControl
package import Reports
package import Store

extension ControlPlane {
  /// What was there when weftd stopped.
  package struct SavedState: Sendable {
    /// Who has which address.
    var addresses = SavedAddresses()
    /// Whom the mesh is to be connected with.
    var targets = StoredTargets(configured: [], wanted: [])
    /// The names of containers.
    var names = SavedDNSState()
    /// Services, and which addresses of the host do not masquerade.
    var firewall = SavedFirewall()
    /// Policies, labels and the services of all hosts.
    var cluster = SavedCluster()

    /// Nothing, as on a new host; or as nothing can be read.
    package init(isKnown: Bool = true) { names.isKnown = isKnown }

    /// Notes why nothing is kept from now on, for the status.
    package mutating func recordFailure(_ error: StoreError) { cluster.failure = error.description }

    /// Takes what the store at `path` holds.
    package init(_ stored: StoredState, from path: String) throws(StoreError) {
      addresses = try SavedAddresses(stored, from: path)
      targets = stored.targets
      names = try SavedDNSState(stored, from: path)
      firewall = try SavedFirewall(stored, from: path)
      cluster = try SavedCluster(stored, from: path)
    }
  }
}

extension WeaveData {
  /// What a new store begins with, on a host with these containers and addresses of its own.
  package func inheritance(
    containers: [AttachmentReport], exposed: [IPv4Prefix]
  ) -> [StoreChange] {
    guard let range, !ring.isEmpty else { return [] }
    let leases = AddressLeases([], at: MeshInstant(nanoseconds: 0))
    // Of two holders of an address the later one counts.
    var held: [(IPv4Prefix, String)] = reserved.map {
      ($0, $1 == "weave:expose" ? AddressOwnerReport.host : $1)
    }
    held += exposed.map { ($0, AddressOwnerReport.host) }
    for report in containers { held += report.addresses.map { ($0, leases.holder(of: report)) } }
    return ring.map { StoreChange(.ring($0)) }
      + held.filter { range.contains($0.0.address) }.map { .held($0, holder: $1) }
  }
}
