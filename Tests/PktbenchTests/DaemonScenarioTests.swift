// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

@testable import Workloads
@testable import pktbench

/// Minimal runs of the control plane scenarios; `Tests/Clients/bench-page` runs them all.
extension LiveScenarioTests {
  private func names(
    _ scenario: any Scenario.Type, entries: Int, against: [String]
  ) throws -> [String] {
    let run = ScenarioRun()
    defer { run.cleanUps.run() }
    let plan = try scenario.description.plan(
      for: ScenarioRequest(entries: [entries], against: against, pairs: 1, seconds: 0.3))
    let measures = try scenario.measure(plan, in: run)
    #expect(measures.allSatisfy { $0.lost == 0 && $0.ours > 0 })
    return measures.map(\.subject)
  }

  @Test func aCrowdOutlastsTwoRestartsAndLeavesNothingElse() throws {
    #expect(
      try names(RestartGapScenario.self, entries: 2, against: [])
        == ["crowd.stop, 2 containers", "crowd.kill, 2 containers"])
  }
}

@Suite struct MarkdownTableUpdaterTests {
  private var report: BenchmarkReport {
    var fast = BenchmarkResult(name: "encap", size: 64, ours: 2e6, unit: "frames/s", lost: 0)
    (fast.against, fast.theirs) = ("a|<b>", 1e6)
    fast.ratio = .init(median: 2, min: 1.5, max: 2.5, pairs: 5)
    let void = BenchmarkResult(name: "encap", size: 512, ours: 1, unit: "frames/s", lost: 1)
    let other = BenchmarkResult(name: "decap", size: 64, ours: 1e6, unit: "frames/s", lost: 0)
    return BenchmarkReport(machine: MachineLoadMonitor().report(), measures: [fast, void, other])
  }

  private func filled(_ text: String) throws -> String {
    try MarkdownTableUpdater(path: "page.md").filled(text, from: report)
  }

  @Test func onlyWhatIsBetweenTheMarkersIsWritten() throws {
    let page = try filled("before\n<!-- pktbench: encap -->\nold\n<!-- /pktbench -->\nafter\n")
    #expect(
      page == #"""
        before
        <!-- pktbench: encap -->

        | what | Weft | against | competitor | ratio |
        | --- | --- | --- | --- | --- |
        | AF_XDP into VXLAN, 64 B | 2.00 Mframes/s | a\|\<b> | 1.00 Mframes/s | \#
        **2.00** (1.50 to 2.50) |

        <!-- /pktbench -->
        after

        """#)
    #expect(try filled(page) == page)
  }

  @Test(arguments: [
    ("0.6.0", true), ("0.6.0 (quick build)", false), ("0.6.0, weftd 0.6.0 (quick build)", false),
  ])
  func resultsOfAQuickBuildAreNotPublished(version: String, isPublished: Bool) throws {
    var report = report
    report.machine.weft = version
    #expect(((try? report.checkIsPublishable(file: "a.json")) != nil) == isPublished)
  }

  @Test func theWorstRatioOfAGroupComesFirst() throws {
    var report = report
    for (name, ratio) in [("apps.nginx", 3.0), ("apps.redis-1.busy", 1), ("apps.redis-50", 2)] {
      var one = BenchmarkResult(name: name, size: nil, ours: 1, unit: "requests/s", lost: 0)
      one.against = "kernel-vxlan"
      one.ratio = .init(median: ratio, min: ratio, max: ratio, pairs: 1)
      report.measures.append(one)
    }
    let page = try MarkdownTableUpdater(path: "page.md")
      .filled("<!-- pktbench: (?<worst>apps)|decap -->\n<!-- /pktbench -->", from: report)
    let titles = page.split(separator: "\n").dropFirst(3).dropLast()
      .map { $0.split(separator: "|")[0] }
    #expect(titles == [" Redis, one client, busy host ", " VXLAN into AF_XDP, 64 B "])
  }

  @Test(arguments: [
    "no marker", "<!-- pktbench: encap -->\ntext", "<!-- pktbench: ( -->\n<!-- /pktbench -->",
    "<!-- pktbench: a -->\nprose\n<!-- pktbench: b -->\n<!-- /pktbench -->",
  ])
  func aPageWithWrongMarkersIsRefused(text: String) {
    #expect(throws: ScenarioError.self) { try filled(text) }
  }
}
