// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Reports
package import Store

/// What records of the store are about; the words are stored.
package enum StoreRecordKind: String, Sendable {
  /// A `ServiceRequest`, by its name.
  case service
  /// `false`, by an address of the host that was exposed without masquerade.
  case masquerade
  /// A `PublishedPorts.Record`, by the hardware address of a container of this host.
  case publishedPorts = "published ports"
  /// A network of Docker, by its identifier.
  case dockerNetwork = "docker network"
  /// What a container of Docker is to have at each start, by its short identifier.
  case dockerContainer = "docker container"
  /// `ResolverOptions`, by the hardware address of a container of this host.
  case resolver
  /// A `GlobalDNSName`, by its key.
  case commonName = "common name"
  /// A `ReplicatedRecord`, by its key.
  case document
  /// The same for a policy that only reports; an earlier version could not read it among those.
  case reportOnlyPolicy = "report-only policy"
  /// A `ContainerIdentity`, by the hardware address of a container of this host.
  case labels
  /// The directions in which a container is restricted by what the store has, by its hardware
  /// address.
  case restriction
  /// The head of `KubernetesRecords`.
  case kubernetes
  /// A `Workload` of Kubernetes, by `namespace/name`.
  case pod = "kubernetes pod"
  /// The labels of a namespace, by its name.
  case namespace = "kubernetes namespace"
  /// A `NetworkPolicy` of Kubernetes, by `namespace/name`.
  case clusterPolicy = "kubernetes policy"
  /// A `KubernetesService`, by `namespace/name`.
  case clusterService = "kubernetes service"
  /// `Tombstones.clock`.
  case clock
  /// What the host is called in the mesh, and by what it is known again.
  case identity
}

extension StoredState {
  /// All records of a kind, by name; one that means nothing is an error of the store at `path`.
  package func records<Value: Decodable>(
    _ kind: StoreRecordKind, from path: String
  ) throws(StoreError) -> [String: Value] {
    var values: [String: Value] = [:]
    for (key, json) in records where key.kind == kind.rawValue {
      do { values[key.name] = try JSONCoding.decode(Value.self, from: Data(json.utf8)) } catch {
        throw .damaged(path, "the \(key.kind) \"\(key.name)\" cannot be read")
      }
    }
    return values
  }
}

extension StoreChange {
  /// Writes a record, or with nil removes it.
  package init(_ kind: StoreRecordKind, _ name: String, _ value: (some Encodable)?) {
    // The store refuses an empty text, so that what cannot be written is not taken for removed.
    let json = value.map {
      String(decoding: (try? JSONCoding.compact($0)) ?? Data(), as: UTF8.self)
    }
    self = .record(RecordKey(kind: kind.rawValue, name: name), json: json)
  }
}
