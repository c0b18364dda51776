// SPDX-License-Identifier: Apache-2.0

import APICore
import FoundationEssentials
import Inet

/// The part of the API server that decides who divides the range. Every read is current.
protocol NetworkRegistry {
  func record() throws(KubeError) -> VersionedRecord
  /// Returns false if the record no longer has this version.
  func write(_ record: NetworkRecord, ifAt version: String) throws(KubeError) -> Bool
  func nodes() throws(KubeError) -> [String: ClusterNode]
  /// Sets a Node's mark, or deletes it if nil.
  func setMark(_ mark: NetworkMark?, of node: String) throws(KubeError)
  /// Returns the names of the nodes on which a pod of Weft or Weave Net has passed its init
  /// containers.
  func nodesWithRouter() throws(KubeError) -> Set<String>
}

extension NetworkRegistry {
  /// Compare-and-swap. Returns false if another node has written since `old` was read.
  func replace(_ old: VersionedRecord, by new: NetworkRecord) throws(KubeError) -> Bool {
    var next: NetworkRecord = new
    next.generation = (old.record?.generation ?? 0) &+ 1
    return try write(next, ifAt: old.version)
  }

  /// Lists the nodes, with what their pods add to `ClusterNode.showsRouter`.
  func census() throws(KubeError) -> [String: ClusterNode] {
    // Pods come first: this version marks its Node before its pod runs.
    let running: Set<String> = try nodesWithRouter()
    var all: [String: ClusterNode] = try nodes()
    for name in running { all[name]?.showsRouter = true }
    return all
  }
}

/// The registry in a real API server.
struct APIServerRegistry: NetworkRegistry {
  /// The pods of a removal run no router.
  private static let routerLabels: [String] = [
    "app.kubernetes.io/name=weft,app.kubernetes.io/component!=removal", WeaveDaemonSet.podLabel,
  ]

  let server: KubernetesClient
  /// The namespace of Weft's pods.
  let namespace: String

  private var recordPath: String {
    "/api/v1/namespaces/\(FormParameters.encoded(namespace))/configmaps/\(NetworkRecord.name)"
  }

  func record() throws(KubeError) -> VersionedRecord {
    struct ConfigMap: Decodable {
      struct Metadata: Decodable { let resourceVersion: String }
      let metadata: Metadata
      let data: [String: String]?
    }
    let body: Data
    do { body = try server.send(KubernetesClient.Request(path: recordPath)) } catch {
      guard error.status == 404 else { throw error }
      throw KubeError(
        "there is no ConfigMap \(NetworkRecord.name) in \(namespace): apply the chart or "
          + "configs/kubernetes/weft.yaml of this version", status: error.status)
    }
    let map: ConfigMap = try KubernetesClient.decode(ConfigMap.self, body)
    return VersionedRecord(
      record: try NetworkRecord(data: map.data ?? [:]), version: map.metadata.resourceVersion)
  }

  func write(_ record: NetworkRecord, ifAt version: String) throws(KubeError) -> Bool {
    do {
      try server.patch(
        recordPath, ["metadata": ["resourceVersion": version], "data": record.data])
      return true
    } catch {
      guard error.status == 409 else { throw error }
      return false
    }
  }

  func nodes() throws(KubeError) -> [String: ClusterNode] { try server.nodes() }

  func setMark(_ mark: NetworkMark?, of node: String) throws(KubeError) {
    try server.patch(node: node, annotations: [NetworkMark.key: mark?.description])
  }

  /// Publishes a Node's key, or deletes it if nil.
  func setKey(_ key: NodeKey?, of node: String) throws(KubeError) {
    try server.patch(node: node, annotations: [NodeKey.annotation: key?.description])
  }

  func nodesWithRouter() throws(KubeError) -> Set<String> {
    var names: Set<String> = []
    for label in Self.routerLabels {
      let pods: [String: PodObject] =
        try server.list(PodObject.self, at: PodObject.paths[0], labelled: label).objects
      names.formUnion(
        pods.values.filter { $0.status?.phase == "Running" }.compactMap(\.spec.nodeName))
    }
    return names
  }
}
