// SPDX-License-Identifier: Apache-2.0

package import APICore

/// The body of `PATCH /kubernetes`: the objects of a `KubernetesState` that have changed.
///
/// Each is whole, under its name; nil removes it. Without any it says that the sender still
/// watches the cluster.
package struct KubernetesDelta: Codable, Equatable, Sendable {
  /// The revision of the state that it changes; the result has the next number.
  package var revision: UInt64 = 0
  /// By `namespace/name`.
  package var pods: [String: Workload?] = [:]
  /// Their labels.
  package var namespaces: [String: [String: String]?] = [:]
  /// By `namespace/name`.
  package var policies: [String: NetworkPolicy?] = [:]
  /// By `namespace/name`.
  package var services: [String: KubernetesService?] = [:]
  /// Nil if it is as it was.
  package var node: KubernetesState.Node?

  /// Changes nothing.
  package init() {}

  /// Whether it changes nothing.
  package var isEmpty: Bool {
    pods.isEmpty && namespaces.isEmpty && policies.isEmpty && services.isEmpty && node == nil
  }

  /// Throws if an object is not under its own name.
  package func check() throws(RequestError) {
    let names: [(key: String, own: String?)] =
      pods.map { ($0, $1?.fullName) } + policies.map { ($0, $1?.fullName) }
      + services.map { ($0, $1?.name) } + namespaces.keys.map { ($0, nil) }
    guard names.allSatisfy({ $0.own ?? $0.key == $0.key }) else {
      throw RequestError("an object's key does not match its name", accepted: "namespace/name")
    }
    try KubernetesState.check(names: names.map(\.key))
  }
}

extension KubernetesState {
  /// Bytes of an object's name with its namespace; Kubernetes gives 317 at most.
  private static let nameLengthMax: Int = 512

  /// Throws if an object has a name that it cannot be kept by.
  package func check() throws(RequestError) {
    try Self.check(
      names: pods.map(\.fullName) + policies.map(\.fullName) + services.map(\.name)
        + Array(namespaces.keys))
  }

  fileprivate static func check(names: [String]) throws(RequestError) {
    guard names.allSatisfy({ 1...nameLengthMax ~= $0.utf8.count }) else {
      throw RequestError(
        "an object's name is missing or too long", accepted: "1 to \(nameLengthMax) bytes")
    }
  }
}
