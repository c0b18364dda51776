// SPDX-License-Identifier: Apache-2.0

package import APICore

/// A Kubernetes `networking.k8s.io/v1` NetworkPolicy, with the same JSON.
///
/// Decoding is lenient for forward compatibility, and unknown values allow no traffic. Validate
/// user input with `PolicyFileParser` or `init(checking:)`.
package struct NetworkPolicy: Codable, Hashable, Sendable {
  package struct Metadata: Codable, Hashable, Sendable {
    package var name: String
    /// Nil means `default`.
    package var namespace: String?
  }

  package struct Spec: Codable, Hashable, Sendable {
    /// The workloads that the policy applies to; nil selects the whole namespace.
    package var podSelector: LabelSelector?
    /// The directions in which the selected workloads are isolated.
    package var policyTypes: [String]?
    package var ingress: [Rule]?
    package var egress: [Rule]?
  }

  /// An allow rule. An empty or missing list matches everything.
  package struct Rule: Codable, Hashable, Sendable {
    /// The sources of an ingress rule.
    package var from: [Peer]?
    /// The destinations of an egress rule.
    package var to: [Peer]?
    /// The destination ports.
    package var ports: [Port]?
  }

  /// The remote end of a rule: an IP block, DNS names, or the workloads that match both selectors.
  package struct Peer: Codable, Hashable, Sendable {
    /// Nil selects all pods in the selected namespaces.
    package var podSelector: LabelSelector?
    /// Nil selects the policy's own namespace.
    package var namespaceSelector: LabelSelector?
    package var ipBlock: IPBlock?
    /// `DomainPattern`s of an egress rule, as in Kubernetes' NPEP-133. Older hosts ignore the key,
    /// and a peer without any other key matches nothing there.
    package var domainNames: [String]?
  }

  /// An IPv4 or IPv6 CIDR block with exceptions.
  package struct IPBlock: Codable, Hashable, Sendable {
    package var cidr: String
    package var except: [String]?
  }

  /// A port or port range of one protocol.
  package struct Port: Codable, Hashable, Sendable {
    /// Nil means TCP.
    package var `protocol`: String?
    /// A port number or named port; nil matches all ports.
    package var port: JSONValue?
    /// The inclusive end of a port range.
    package var endPort: Int?

    /// The parsed protocol, or nil if it is unknown.
    package var transport: PolicyPortProtocol? {
      PolicyPortProtocol(rawValue: self.protocol ?? "TCP")
    }
  }

  /// The direction of a connection, relative to the selected workload.
  package enum Direction: String, CaseIterable, Sendable {
    case ingress = "Ingress"
    case egress = "Egress"
  }

  /// The namespace of policies and workloads that specify none.
  package static let defaultNamespace: String = "default"

  /// The limit on the rules for one direction of a workload, and so of a policy.
  package static let ruleCountMax: Int = 4096

  package var metadata: Metadata
  package var spec: Spec

  package var name: String { metadata.name }
  package var namespace: String { metadata.namespace ?? Self.defaultNamespace }
  /// `namespace/name`.
  package var fullName: String { "\(namespace)/\(name)" }

  /// Whether the policy makes a direction default-deny for the workloads that it selects.
  package func isolates(_ direction: Direction) -> Bool {
    if let types = spec.policyTypes, !types.isEmpty { return types.contains(direction.rawValue) }
    return direction == .ingress || !rules(.egress).isEmpty
  }

  /// Returns a direction's rules, which apply only if `isolates` is true for it.
  package func rules(_ direction: Direction) -> [Rule] {
    (direction == .ingress ? spec.ingress : spec.egress) ?? []
  }
}

/// A Kubernetes label selector. All conditions must match; an empty selector matches everything.
package struct LabelSelector: Codable, Hashable, Sendable, CustomStringConvertible {
  /// A condition for one label.
  package struct Expression: Codable, Hashable, Sendable {
    package var key: String
    /// `In`, `NotIn`, `Exists` or `DoesNotExist`.
    package var `operator`: String
    /// The operands of `In` and `NotIn`.
    package var values: [String]?
  }

  package var matchLabels: [String: String]?
  package var matchExpressions: [Expression]?
  /// A Weft extension: matches any of these workload names, ignoring case. A trailing `*` is a
  /// wildcard.
  package var matchNames: [String]?
  /// A Weft extension for `spec.podSelector`: matches workloads with an address in these subnets.
  package var matchSubnets: [String]?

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
  /// Creates a default-deny policy for one direction of a namespace.
  package init(closing direction: Direction, in namespace: String) {
    metadata = Metadata(name: "all-\(direction)", namespace: namespace)
    spec = Spec(policyTypes: [direction.rawValue])
  }
}
