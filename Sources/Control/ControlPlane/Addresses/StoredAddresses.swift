// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import IPAM
internal import Inet
internal import Reports
package import Store

// How what the allocator remembers is written down. A row of the ring is JSON; its form is part of
// what is stored, and a test holds it.

extension StoreChange {
  init(_ change: AddressChange) {
    switch change {
    case .held(let prefix, let holder): self = .held(prefix, holder: holder)
    case .released(let address): self = .released(address)
    case .ring(let change):
      // Numbers and texts can always be written. If not, the next start refuses an empty row, and
      // does not take it for one that was deleted.
      let row = change.row.map { row in Array((try? JSONForm.compact(row)) ?? Data()) }
      self = .ring(key: change.key, row)
    }
  }
}

extension ControlPlane {
  /// What was there when weftd stopped.
  package struct Saved: Sendable {
    /// Who has which address.
    var addresses = SavedAddresses()
    /// Whom the mesh is to be connected with.
    var targets = StoredTargets(configured: [], wanted: [])
    /// The names of containers.
    var names = SavedNames()
    /// Services, and which addresses of the host do not masquerade.
    var firewall: SavedFirewall = SavedFirewall()
    /// Policies, labels and the services of all hosts.
    var cluster: SavedCluster = SavedCluster()

    /// Nothing, as on a new host; or as nothing can be read.
    package init(isKnown: Bool = true) { names.isKnown = isKnown }

    /// Notes why nothing is kept from now on, for the status.
    package mutating func noteFailure(_ error: StoreError) { cluster.failure = error.description }

    /// Takes what the store at `path` holds.
    package init(_ stored: StoredState, from path: String) throws(StoreError) {
      addresses = try SavedAddresses(stored, from: path)
      targets = stored.targets
      names = SavedNames(
        names: stored.names, rules: stored.rules,
        common: try stored.records(.commonName, from: path),
        resolvers: try stored.records(.resolver, from: path))
      firewall = SavedFirewall(
        services: try stored.records(.service, from: path),
        masquerades: try stored.records(.masquerade, from: path),
        published: try stored.records(.publishedPorts, from: path))
      cluster = SavedCluster(
        documents: try stored.records(.document, from: path)
          .merging(try stored.records(.reportOnlyPolicy, from: path)) { first, _ in first },
        badges: try stored.records(.labels, from: path),
        restrictions: try stored.records(.restriction, from: path))
      (cluster.kubernetes, cluster.records) = try KubernetesRecords.read(stored, from: path)
      let clocks: [String: UInt32] = try stored.records(.clock, from: path)
      cluster.clock = Int(clocks[SavedCluster.clockName] ?? 0)
    }
  }
}

extension SavedAddresses {
  /// Takes what a store holds; a row that means nothing is an error, not a new beginning.
  init(_ stored: StoredState, from path: String) throws(StoreError) {
    self.init()
    for (key, bytes) in stored.ring {
      do {
        rows[key] = try JSONForm.decode(RingRow.self, from: .init(bytes))
      } catch {
        throw .damaged(path, "row \"\(key)\" of the ring cannot be read")
      }
    }
    for held in stored.held {
      self.held[held.address.address] = IPAM.HeldAddress(held.address, holder: held.holder)
    }
  }
}
