// SPDX-License-Identifier: Apache-2.0

import Flows
import Inet
import Testing

struct LabelSuggestionTests {
  private func text(
    _ value: String, _ entries: [String], verdict: FlowReport.Verdict = .refused
  ) -> String {
    var suggestion = LabelSuggestion()
    let end = FlowReport.Endpoint(address: IPv4Address(bits: 1))
    for entry in entries {
      var flow = FlowReport("tcp", from: end, to: end, port: 80)
      flow.verdict = verdict
      flow.refusingLabels = [.init(owner: "web", key: "weft.egress", value: value, entry: entry)]
      suggestion.add(flow)
    }
    return suggestion.text
  }

  @Test func theProposalExtendsTheLabelWithoutSearchDomains() {
    let entries = ["a.example.com.corp.test", "a.example.com", "192.0.2.1:80", "192.0.2.1:80"]
    #expect(text("db:1", entries).contains(#"weft.egress: "db:1, 192.0.2.1:80, a.example.com""#))
    #expect(text("none", ["db:1"]).contains(#"weft.egress: "db:1""#))
    #expect(text("none", ["db:1"], verdict: .forwarded).isEmpty)
  }

  @Test func theProposalIsACommentAndFitsIntoALabel() {
    let lines = text("none", (1...70).map { "db:\($0)" } + ["a\nb"]).split(separator: "\n")
    #expect(lines.allSatisfy { $0.hasPrefix("# ") })
    #expect(lines.last == "# 7 more entries do not fit into a label.")
  }
}
