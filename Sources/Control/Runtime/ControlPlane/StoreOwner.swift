// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import IPAM
internal import IPAMComponents
package import Inet
package import Store

/// The registration in a cluster for which a store is written. Field names are persisted.
package struct StoreOwner: Codable, Equatable, Sendable {
  /// How a store relates to the host that opens it.
  package enum Relation: Sendable {
    case own
    /// The store has neither an owner nor a ring.
    case blank
    /// The host has been deleted from its cluster since, and its ranges may belong to others.
    case earlierRegistration
    case otherCluster
  }

  private static let recordName: String = "host"

  /// `store.owner`.
  private let id: String
  /// `mesh.name`, which differs between clusters.
  private let name: PeerName?

  package init(id: String, name: PeerName?) {
    self.id = id
    self.name = name
  }

  package var record: StoreChange { StoreChange(.owner, Self.recordName, self) }

  /// Stores of versions before 0.8.0 have no owner, and are judged by the peer name of their ring.
  package func relation(to stored: StoredState, from path: String) throws(StoreError) -> Relation {
    let owners: [String: StoreOwner] = try stored.records(.owner, from: path)
    if let recorded: StoreOwner = owners[Self.recordName] {
      if recorded.name != name { return .otherCluster }
      return recorded.id == id ? .own : .earlierRegistration
    }
    guard let peer = try SavedAllocatorState(stored, from: path).ringOwner else { return .blank }
    return peer == (name ?? peer) ? .own : .otherCluster
  }
}
