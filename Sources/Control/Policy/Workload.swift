// SPDX-License-Identifier: Apache-2.0

package import Inet

/// A protocol that has ports, as Kubernetes spells it.
package enum PortTransport: String, Codable, CaseIterable, Sendable {
  /// RFC 9293.
  case tcp = "TCP"
  /// RFC 768.
  case udp = "UDP"
  /// RFC 9260.
  case sctp = "SCTP"

  /// Its number in a header of IPv4.
  package var number: UInt8 {
    switch self {
    case .tcp: 6
    case .udp: 17
    case .sctp: 132
    }
  }
}

/// A pod or a container, as policies see it.
package struct Workload: Codable, Hashable, Sendable {
  /// A port that rules can name.
  package struct Port: Codable, Hashable, Sendable {
    /// What they call it.
    package var name: String
    /// What it is a port of.
    package var transport: PortTransport
    /// Its number.
    package var port: UInt16

    /// Names a port.
    package init(name: String, transport: PortTransport = .tcp, port: UInt16) {
      self.name = name
      self.transport = transport
      self.port = port
    }
  }

  /// All that `matchNames` finds it by, such as `db` and `db.weave.local`; a pod has one.
  package var names: [String]
  /// Whose policies are about it.
  package var namespace: String
  /// What selectors look at.
  package var labels: [String: String]
  /// None for a pod that the kubelet has not yet reported on.
  package var addresses: [IPv4Address]
  /// Its ports that have names.
  package var ports: [Port]

  /// `namespace/name`, by its first name.
  package var fullName: String { "\(namespace)/\(names.first ?? "")" }

  /// Describes a workload.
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
