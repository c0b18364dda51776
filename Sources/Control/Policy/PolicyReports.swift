// SPDX-License-Identifier: Apache-2.0

package import Inet
package import Reports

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

/// What would become of one connection that a `PolicyQuestion` may mean.
package struct PolicyAnswer: Codable, Equatable, Sendable {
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

extension TextReport {
  /// `weft policy ls`: one line for each policy.
  package static func text(ofPolicies reports: [PolicyReport]) -> String {
    let titles = ["NAME", "SOURCE", "SELECTS", "CONTAINERS", "INGRESS", "EGRESS"]
    var table = TextTable(columns: titles.map { ($0, .left) })
    for report in reports {
      let policy = report.policy
      let rules = NetworkPolicy.Direction.allCases.map { direction -> String in
        guard policy.isolates(direction) else { return "-" }
        let count = policy.rules(direction).count
        return count == 0 ? "closed" : count == 1 ? "1 rule" : "\(count) rules"
      }
      let selector = policy.spec.podSelector?.description ?? "all"
      table.append(
        [policy.fullName, report.source.rawValue, selector, "\(report.subjects)"] + rules)
    }
    return lines(table.lines())
  }

  /// `weft policy test`: one line for each connection.
  package static func text(ofAnswers answers: [PolicyAnswer]) -> String {
    let titles = ["FROM", "TO", "RESULT", "AT THE CLIENT", "AT THE SERVER"]
    var table = TextTable(columns: titles.map { ($0, .left) })
    for one in answers {
      let rules = [one.verdict.egress, one.verdict.ingress].map { $0.rule ?? "no policy" }
      let result = one.verdict.admits ? "admitted" : "refused"
      let from: String = one.fromIPv6?.description ?? "\(one.from)"
      let to: String = one.toIPv6.map { "[\($0)]:\(one.to.port)" } ?? "\(one.to)"
      let ends = [(from, one.fromPod), (to, one.toPod)].map { address, pod in
        pod.map { "\(address) (\($0))" } ?? address
      }
      table.append(ends + [result] + rules)
    }
    return lines(table.lines())
  }
}
