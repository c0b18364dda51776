// SPDX-License-Identifier: Apache-2.0

package import Inet

/// A policy, and how many it is about.
package struct PolicyReport: Codable, Equatable, Sendable {
  /// Who keeps a policy.
  package enum Source: String, Codable, Sendable {
    /// `weft policy apply`.
    case weft
    /// `weft policy apply --report-only`: it refuses nothing.
    case reportOnly = "report-only"
    /// The API server.
    case kubernetes
  }

  /// What it says.
  package let policy: NetworkPolicy
  /// Who keeps it.
  package let source: Source
  /// Containers of all hosts that it chooses.
  package let subjects: Int

  /// Describes a policy.
  package init(_ policy: NetworkPolicy, source: Source, subjects: Int) {
    self.policy = policy
    self.source = source
    self.subjects = subjects
  }
}

/// What would become of one connection that a `PolicyTestRequest` may mean.
package struct PolicyTestResult: Codable, Equatable, Sendable {
  /// The client.
  package let from: IPv4Address
  /// The server.
  package let to: SocketAddress
  /// What policies say.
  package let verdict: PolicyVerdict
  /// The client as `namespace/name`, if it is a pod of Kubernetes.
  package var fromPod: String?
  /// The same for the server.
  package var toPod: String?
  /// The client, if the question was about IPv6; `from` is 0.0.0.0 for one that is outside.
  package var fromIPv6: IPv6Address?
  /// The same for the server.
  package var toIPv6: IPv6Address?

  /// Describes a connection.
  package init(from: IPv4Address, to: SocketAddress, verdict: PolicyVerdict) {
    self.from = from
    self.to = to
    self.verdict = verdict
  }

  private enum CodingKeys: String, CodingKey {
    case from, to, verdict
    case fromPod = "from_pod"
    case toPod = "to_pod"
    case fromIPv6 = "from_ipv6"
    case toIPv6 = "to_ipv6"
  }
}
