// SPDX-License-Identifier: Apache-2.0

package import Policy

/// The body of `PATCH /kubernetes`: the changed objects of a `KubernetesState`.
///
/// Each value replaces the whole object, and nil deletes it. An empty delta is a keepalive.
package struct KubernetesDelta: Codable, Equatable, Sendable {
  /// The revision of the state that the delta applies to. Applying the delta increments it.
  package var revision: UInt64 = 0
  /// Keyed by `namespace/name`.
  package var pods: [String: Workload?] = [:]
  /// The labels of each changed namespace.
  package var namespaces: [String: [String: String]?] = [:]
  /// Keyed by `namespace/name`.
  package var policies: [String: NetworkPolicy?] = [:]
  /// Keyed by `namespace/name`.
  package var services: [String: KubernetesService?] = [:]
  /// Nil if unchanged.
  package var node: KubernetesState.Node?

  package init() {}

  package var isEmpty: Bool {
    pods.isEmpty && namespaces.isEmpty && policies.isEmpty && services.isEmpty && node == nil
  }

  /// Throws if a key is invalid or differs from its object's name.
  package func check() throws(RequestValidationError) {
    let names: [(key: String, own: String?)] =
      pods.map { ($0, $1?.fullName) } + policies.map { ($0, $1?.fullName) }
      + services.map { ($0, $1?.name) } + namespaces.keys.map { ($0, nil) }
    guard names.allSatisfy({ $0.own ?? $0.key == $0.key }) else {
      throw RequestValidationError(
        "an object's key does not match its name", accepted: "namespace/name")
    }
    try KubernetesState.check(names: names.map(\.key))
  }
}

extension KubernetesState {
  /// The maximum length of `namespace/name` in bytes. Kubernetes allows 317.
  private static let nameLengthMax: Int = 512

  /// Throws if an object's name is empty or too long.
  package func check() throws(RequestValidationError) {
    try Self.check(
      names: pods.map(\.fullName) + policies.map(\.fullName) + services.map(\.name)
        + Array(namespaces.keys))
  }

  fileprivate static func check(names: [String]) throws(RequestValidationError) {
    guard names.allSatisfy({ 1...nameLengthMax ~= $0.utf8.count }) else {
      throw RequestValidationError(
        "an object's name is missing or too long", accepted: "1 to \(nameLengthMax) bytes")
    }
  }
}
