// SPDX-License-Identifier: Apache-2.0

package import APICore

/// Who may talk to whom: `NetworkPolicy` of `networking.k8s.io/v1`, with the same JSON.
///
/// Decoding takes all that a later Kubernetes may send; a value that is not understood admits
/// nobody. What people write goes through `PolicyFile` or `init(checking:)`.
package struct NetworkPolicy: Codable, Hashable, Sendable {
  /// What it is called.
  package struct Metadata: Codable, Hashable, Sendable {
    /// No other policy of the namespace has it.
    package var name: String
    /// Nil: `default`.
    package var namespace: String?
  }

  /// What it says.
  package struct Spec: Codable, Hashable, Sendable {
    /// Whom of its namespace it is about; nil: all.
    package var podSelector: LabelSelector?
    /// The directions that it isolates them in.
    package var policyTypes: [String]?
    /// Connections that they accept.
    package var ingress: [Rule]?
    /// Connections that they may open.
    package var egress: [Rule]?
  }

  /// Connections that are admitted; a list that is empty or missing does not restrict them.
  package struct Rule: Codable, Hashable, Sendable {
    /// Clients, in a rule of ingress.
    package var from: [Peer]?
    /// Servers, in a rule of egress.
    package var to: [Peer]?
    /// Ports of the server.
    package var ports: [Port]?
  }

  /// Some at the other end: a block, or those that both selectors choose.
  package struct Peer: Codable, Hashable, Sendable {
    /// Nil: all of the namespaces.
    package var podSelector: LabelSelector?
    /// Nil: the policy's own namespace.
    package var namespaceSelector: LabelSelector?
    /// Addresses, whoever has them.
    package var ipBlock: IPBlock?
  }

  /// A subnet with holes, of either family.
  package struct IPBlock: Codable, Hashable, Sendable {
    /// The subnet.
    package var cidr: String
    /// The holes.
    package var except: [String]?
  }

  /// Ports of one protocol.
  package struct Port: Codable, Hashable, Sendable {
    /// Nil: TCP.
    package var `protocol`: String?
    /// A number, or what the server calls one; nil: all.
    package var port: JSONValue?
    /// The last of a range.
    package var endPort: Int?

    /// The protocol; nil if it is not known.
    package var transport: PortTransport? { PortTransport(rawValue: self.protocol ?? "TCP") }
  }

  /// Which end of a connection a subject is.
  package enum Direction: String, CaseIterable, Sendable {
    /// The server.
    case ingress = "Ingress"
    /// The client.
    case egress = "Egress"
  }

  /// Where policies and workloads are that name no namespace.
  package static let defaultNamespace: String = "default"

  /// What it is called.
  package var metadata: Metadata
  /// What it says.
  package var spec: Spec

  /// Its name in its namespace.
  package var name: String { metadata.name }
  /// Where its subjects are.
  package var namespace: String { metadata.namespace ?? Self.defaultNamespace }
  /// `namespace/name`.
  package var fullName: String { "\(namespace)/\(name)" }

  /// Whether its subjects have only those connections in a direction that some policy admits.
  package func isolates(_ direction: Direction) -> Bool {
    if let types = spec.policyTypes, !types.isEmpty { return types.contains(direction.rawValue) }
    return direction == .ingress || !rules(.egress).isEmpty
  }

  /// The rules of a direction; they count only if it isolates in it.
  package func rules(_ direction: Direction) -> [Rule] {
    (direction == .ingress ? spec.ingress : spec.egress) ?? []
  }
}

/// Chooses those that meet all of its conditions; without any, everybody.
package struct LabelSelector: Codable, Hashable, Sendable, CustomStringConvertible {
  /// A condition for one label.
  package struct Expression: Codable, Hashable, Sendable {
    /// The label.
    package var key: String
    /// `In`, `NotIn`, `Exists` or `DoesNotExist`.
    package var `operator`: String
    /// For the first two.
    package var values: [String]?
  }

  /// Labels with their values.
  package var matchLabels: [String: String]?
  /// Other conditions for labels.
  package var matchExpressions: [Expression]?
  /// Weft's own: one of these names, in any case; a `*` at the end stands for any rest.
  package var matchNames: [String]?
  /// Weft's own, for subjects: an address in one of these subnets.
  package var matchSubnets: [String]?

  /// For a cell of a table.
  package var description: String {
    var parts = (matchLabels ?? [:]).map { "\($0.key)=\($0.value)" }.sorted()
    for one in matchExpressions ?? [] {
      let values = one.values.map { " (\($0.joined(separator: ",")))" } ?? ""
      parts.append("\(one.key) \(one.operator)\(values)")
    }
    parts += [matchNames, matchSubnets].compactMap { $0?.joined(separator: "|") }
    return parts.isEmpty ? "all" : parts.joined(separator: ",")
  }
}

extension NetworkPolicy {
  /// One that isolates all of a namespace in a direction, and admits nobody.
  package init(closing direction: Direction, in namespace: String) {
    metadata = Metadata(name: "all-\(direction)", namespace: namespace)
    spec = Spec(policyTypes: [direction.rawValue])
  }
}
