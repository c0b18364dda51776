// SPDX-License-Identifier: Apache-2.0

import Inet
import Policy

/// The fields of Kubernetes `ObjectMeta` that Weft uses.
struct ObjectMetadata: Decodable, Equatable {
  let name: String
  let namespace: String?
  let uid: String?
  let labels: [String: String]?
  let creationTimestamp: String?
  let deletionTimestamp: String?

  var fullName: String { "\(namespace ?? "")/\(name)" }
}

/// The fields of a Kubernetes Namespace that Weft uses.
struct NamespaceObject: WatchableResource {
  static let paths: [String] = ["/api/v1/namespaces"]

  let metadata: ObjectMetadata

  var key: String { metadata.name }
}

extension NetworkPolicy: WatchableResource {
  static let paths: [String] = ["/apis/networking.k8s.io/v1/networkpolicies"]

  var key: String { fullName }
}

/// The fields of a Kubernetes Pod that Weft uses.
struct PodObject: WatchableResource {
  struct Port: Decodable, Equatable {
    let name: String?
    let `protocol`: String?
    let containerPort: UInt16
  }

  struct Container: Decodable, Equatable {
    let ports: [Port]?
    let restartPolicy: String?
  }

  struct Spec: Decodable, Equatable {
    let nodeName: String?
    let hostNetwork: Bool?
    let containers: [Container]?
    let initContainers: [Container]?
  }

  struct Status: Decodable, Equatable {
    struct Address: Decodable, Equatable { let ip: String? }

    let phase: String?
    let podIPs: [Address]?
  }

  static let paths: [String] = ["/api/v1/pods"]

  let metadata: ObjectMetadata
  let spec: Spec
  let status: Status?

  var key: String { metadata.fullName }

  /// Whether this is a pod of Weft's DaemonSet on the node.
  func isWefts(on node: String, in namespace: String) -> Bool {
    spec.nodeName == node && metadata.namespace == namespace
      && metadata.labels?["app.kubernetes.io/name"] == "weft"
  }

  /// Breaks ties between pods that report the same IP. The greater value wins; the other status is
  /// stale.
  var claim: (Int, String, String) {
    (metadata.deletionTimestamp == nil ? 1 : 0, metadata.creationTimestamp ?? "", metadata.name)
  }

  /// Nil for host-network pods and for finished pods, whose status still shows a released address.
  var workload: Workload? {
    guard spec.hostNetwork != true, !["Succeeded", "Failed"].contains(status?.phase) else {
      return nil
    }
    let sidecars = (spec.initContainers ?? []).filter { $0.restartPolicy == "Always" }
    let ports = ((spec.containers ?? []) + sidecars).flatMap { $0.ports ?? [] }
    return Workload(
      names: [metadata.name], namespace: metadata.namespace ?? "", labels: metadata.labels ?? [:],
      addresses: (status?.podIPs ?? []).compactMap { IPv4Address($0.ip ?? "") },
      ports: ports.compactMap { port in
        guard let name = port.name,
          let transport = PolicyPortProtocol(rawValue: port.protocol ?? "TCP")
        else { return nil }
        return Workload.Port(name: name, transport: transport, port: port.containerPort)
      })
  }
}
