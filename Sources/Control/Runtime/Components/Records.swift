// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import FoundationEssentials
package import Store

/// The kinds of records in the store. The raw values are persisted.
package enum StoreRecordKind: String, Sendable {
  /// A `PortForwardRequest`, keyed by name.
  case service
  /// A `PortForwardRequest` with a scope. Older versions would fail on it as a `service`.
  case privateExport = "private export"
  /// A `PortForwardRequest` with a range of ports, likewise.
  case rangeForward = "range forward"
  /// `false`, keyed by a host address that was exposed without masquerading.
  case masquerade
  /// One record, with the host addresses that route for other machines.
  case gateways
  /// A `HostAddressLease`, keyed by subnet.
  case hostAddressLease = "host address lease"
  /// A `PublishedPorts.Record`, keyed by container MAC address.
  case publishedPorts = "published ports"
  /// A Docker network, keyed by ID.
  case dockerNetwork = "docker network"
  /// The settings to reapply whenever a Docker container starts, keyed by short ID.
  case dockerContainer = "docker container"
  /// `HostNetworkClaims`, keyed by peer name.
  case networkClaims = "network claims"
  /// A `PersistedRingRow` of a subnet outside the allocation range, keyed by `SUBNET@CREATED KEY`.
  case subnetRing = "subnet ring"
  /// An `AddressHistory.Entry`, keyed by address.
  case addressHistory = "address history"
  /// A `Loan`, keyed by its first address.
  case loan
  /// An address that is closed because another permanent host uses it, keyed by itself.
  case closedAddress = "closed address"
  /// The subnet of a named network, keyed by its name in podman.
  case podmanNetwork = "podman network"
  /// The `ContainerDeclaration` of a Docker container with Weft's labels, keyed by short ID.
  case dockerLabels = "docker labels"
  /// The `PodmanLabelsRequest` of a running replica, keyed by container ID.
  case podmanReplica = "podman replica"
  /// One record, with the `SavedDiscovery` of the cluster's Docker socket.
  case discovery
  /// `ResolverOptions`, keyed by container MAC address.
  case resolver
  /// An `Interception`, keyed by a container's host interface.
  case interceptedNames = "intercepted names"
  /// The `RetainedNames` of another host's containers, keyed by peer name.
  case remoteNames = "remote names"
  /// A `GlobalDNSName`: a manually added container name that resolves on all networks.
  case commonName = "common name"
  /// A `ReplicatedRecord`: a policy, a service or a host's announcement.
  case document
  /// A report-only `ReplicatedRecord`. Older versions would fail on it as a `document`.
  case reportOnlyPolicy = "report-only policy"
  /// The `ReplicatedRecord` of an import, which is kept apart for the same reason.
  case `import`
  /// An `AppliedDeclaration`, keyed by its subject.
  case declaration
  /// A `ContainerIdentity`, keyed by container MAC address.
  case labels
  /// The directions in which the stored policies restrict a container, keyed by MAC address.
  case restriction
  /// The expiry of an address that egress by name has allowed, keyed by `MAC ADDRESS NAME`.
  case resolvedName = "resolved name"
  /// The summary record of the Kubernetes state, which older versions read as the whole state.
  case kubernetes
  /// A `Workload`, keyed by `namespace/name`.
  case pod = "kubernetes pod"
  /// A namespace's labels, keyed by name.
  case namespace = "kubernetes namespace"
  /// A `NetworkPolicy`, keyed by `namespace/name`.
  case clusterPolicy = "kubernetes policy"
  /// A `KubernetesService`, keyed by `namespace/name`.
  case clusterService = "kubernetes service"
  /// The running time by which tombstones age (`Tombstones.clock`).
  case clock
  /// `true` after `weft reset`: the store describes a cluster that the host has left.
  case reset
  /// The host's peer name and the data that ties it to this machine.
  case identity
  /// One record, with the `StoreOwner`.
  case owner
  /// `SavedPeers`: neighbours through which to rejoin the mesh if no configured peer answers.
  case discoveredPeers = "discovered peers"
}

extension StoredState {
  /// Decodes all records of a kind, keyed by name. Throws `damaged` if one is invalid.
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
  /// Writes a record, or deletes it if `value` is nil.
  package init(_ kind: StoreRecordKind, _ name: String, _ value: (some Encodable)?) {
    // An encoding failure yields an empty string, which the store rejects instead of deleting the
    // record.
    let json = value.map {
      String(decoding: (try? JSONCoding.compact($0)) ?? Data(), as: UTF8.self)
    }
    self = .record(RecordKey(kind: kind.rawValue, name: name), json: json)
  }
}
