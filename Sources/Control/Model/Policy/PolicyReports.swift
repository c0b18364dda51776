// SPDX-License-Identifier: Apache-2.0

package import Inet

/// A policy with its origin and the number of containers that it selects.
package struct PolicyReport: Codable, Equatable, Sendable {
  /// How a policy was applied.
  package enum Source: String, Codable, Sendable {
    /// `weft policy apply`.
    case weft
    /// `weft policy apply --report-only`: not enforced.
    case reportOnly = "report-only"
    /// The Kubernetes API server.
    case kubernetes
    /// `weft.allow` and `weft.egress` of containers.
    case labels
    /// The files of `hosts`.
    case file
  }

  package let policy: NetworkPolicy
  package let source: Source
  /// The number of selected containers across all hosts.
  package let subjects: Int
  /// For a policy of files, the nicknames of the hosts that have it, and its file and line.
  package var hosts: [String]?
  package var place: String?

  package init(_ policy: NetworkPolicy, source: Source, subjects: Int) {
    self.policy = policy
    self.source = source
    self.subjects = subjects
  }
}

/// The policy verdict for one connection that matches a `PolicyTestRequest`.
package struct PolicyTestResult: Codable, Equatable, Sendable {
  package let from: IPv4Address
  package let to: SocketAddress
  package var verdict: PolicyVerdict
  /// The source pod as `namespace/name`, if any.
  package var fromPod: String?
  /// The destination pod as `namespace/name`, if any.
  package var toPod: String?
  /// The source address of an IPv6 test. `from` is 0.0.0.0 if it is outside the cluster.
  package var fromIPv6: IPv6Address?
  /// The destination address of an IPv6 test.
  package var toIPv6: IPv6Address?
  /// The external name of the destination. `to` is 0.0.0.0 unless the client has resolved the name.
  package var toDomain: String?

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
    case toDomain = "to_domain"
  }
}
