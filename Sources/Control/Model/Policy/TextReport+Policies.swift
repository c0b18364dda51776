// SPDX-License-Identifier: Apache-2.0

package import APICore
import Inet

extension TextReport {
  /// `weft policy ls`: one line for each policy.
  package static func text(ofPolicies reports: [PolicyReport]) -> String {
    var table = TextTable(titles: "NAME", "SOURCE", "SELECTS", "CONTAINERS", "INGRESS", "EGRESS")
    for report in reports {
      let policy = report.policy
      let rules = NetworkPolicy.Direction.allCases.map { direction -> String in
        guard policy.isolates(direction) else { return "-" }
        let count = policy.rules(direction).count
        return count == 0 ? "closed" : count == 1 ? "1 rule" : "\(count) rules"
      }
      let selector = policy.spec.podSelector?.description ?? "all"
      let source: String =
        report.hosts.map {
          "file on " + ($0.count > 3 ? "\($0.count) hosts" : $0.joined(separator: ","))
        } ?? report.source.rawValue
      table.append([policy.fullName, source, selector, "\(report.subjects)"] + rules)
    }
    return table.text()
  }

  /// `weft policy test`: one line for each connection.
  package static func text(
    ofAnswers answers: [PolicyTestResult], names: DisplayNames = DisplayNames()
  ) -> String {
    var table = TextTable(titles: "FROM", "TO", "RESULT", "AT THE CLIENT", "AT THE SERVER")
    for one in answers {
      let rules = [one.verdict.egress, one.verdict.ingress].map { $0.rule ?? "no policy" }
      let result = one.verdict.admits ? "admitted" : "refused"
      let from: String = one.fromIPv6?.description ?? "\(one.from)"
      let isUnresolved: Bool = one.to.address.bits == 0 && one.toIPv6 == nil
      let host: String? = isUnresolved ? one.toDomain : one.toIPv6.map { "[\($0)]" }
      let to: String = host.map { "\($0):\(one.to.port)" } ?? "\(one.to)"
      let domain: String? = isUnresolved ? nil : one.toDomain
      let client: String? = one.fromPod ?? names.byAddress[one.from]
      let server: String? = one.toPod ?? domain ?? names.byAddress[one.to.address]
      let ends = [(from, client), (to, server)].map { address, name in
        name.map { "\(address) (\($0))" } ?? address
      }
      table.append(ends + [result] + rules)
    }
    return table.text()
  }
}
