// SPDX-License-Identifier: Apache-2.0

package import Inet

/// A transport protocol. Raw values are Kubernetes' spellings.
package enum PolicyPortProtocol: String, Codable, CaseIterable, Sendable {
  case tcp = "TCP"
  case udp = "UDP"
  case sctp = "SCTP"

  /// The IP protocol number.
  package var number: UInt8 {
    switch self {
    case .tcp: 6
    case .udp: 17
    case .sctp: 132
    }
  }
}

/// A pod or container that policies can select.
package struct Workload: Codable, Hashable, Sendable {
  /// A named container port.
  package struct Port: Codable, Hashable, Sendable {
    package var name: String
    package var transport: PolicyPortProtocol
    package var port: UInt16

    package init(name: String, transport: PolicyPortProtocol = .tcp, port: UInt16) {
      self.name = name
      self.transport = transport
      self.port = port
    }
  }

  /// The names matched by `matchNames`, such as `db` and `db.weave.local`. A pod has one.
  package var names: [String]
  package var namespace: String
  package var labels: [String: String]
  /// The overlay addresses; for a pod, empty until the kubelet reports one.
  package var addresses: [IPv4Address]
  /// The container ports that have a name, to which policies can refer.
  package var ports: [Port]

  /// `namespace/name`, using the first name.
  package var fullName: String { "\(namespace)/\(names.first ?? "")" }

  package init(
    names: [String] = [], namespace: String = NetworkPolicy.defaultNamespace,
    labels: [String: String] = [:], addresses: [IPv4Address] = [], ports: [Port] = []
  ) {
    self.names = names
    self.namespace = namespace
    self.labels = labels
    self.addresses = addresses
    self.ports = ports
  }
}
