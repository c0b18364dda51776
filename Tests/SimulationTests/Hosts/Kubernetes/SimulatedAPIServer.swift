// SPDX-License-Identifier: Apache-2.0

import Inet

@testable import weft_kube

/// The objects of one Kubernetes cluster.
final class SimulatedAPIServer: NetworkRegistry {
  let mapping: NodePeerMapping
  var objects: [String: ClusterNode] = [:]
  /// Runs before and after each request, and fails the request by returning false. A failure
  /// afterwards is a lost response.
  var passes: () -> Bool = { true }
  private var stored = VersionedRecord(record: nil, version: "0")
  private var writeCount = 0

  init(identity: String) { mapping = NodePeerMapping(identity: identity) }

  /// As if the chart were uninstalled and installed again.
  func emptyRecord() { store(nil) }

  func record() throws(KubeError) -> VersionedRecord { try request { stored } }

  func write(_ record: NetworkRecord, ifAt version: String) throws(KubeError) -> Bool {
    try request {
      guard version == stored.version else { return false }
      // A write that changes nothing leaves the resource version.
      if record != stored.record { store(record) }
      return true
    }
  }

  func nodes() throws(KubeError) -> [String: ClusterNode] { try request { objects } }

  func setMark(_ mark: NetworkMark?, of node: String) throws(KubeError) {
    let exists = try request {
      objects[node]?.mark = mark
      return objects[node] != nil
    }
    guard exists else { throw KubeError(refusal: 404, nil) }
  }

  func nodesWithRouter() throws(KubeError) -> Set<String> { try request { [] } }

  private func store(_ record: NetworkRecord?) {
    writeCount += 1
    stored = VersionedRecord(record: record, version: "\(writeCount)")
  }

  private func request<Value>(_ body: () -> Value) throws(KubeError) -> Value {
    guard passes() else { throw KubeError("the API server is down") }
    let value = body()
    guard passes() else { throw KubeError("the response is lost") }
    return value
  }
}
