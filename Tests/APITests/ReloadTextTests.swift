// SPDX-License-Identifier: Apache-2.0

import HostAPI
import Testing

@testable import weft

@Suite struct ReloadTextTests {
  @Test func aDryRunSaysWhetherTheWarningsOfAHandoverApplyToIt() {
    var report = ReloadReport(file: "x.toml")
    #expect(report.text(isDryRun: true, warnsOfHandover: false) == "Nothing would change.\n")
    #expect(report.text(isDryRun: false, warnsOfHandover: true) == "Nothing changed.\n")
    #expect(report.text(isDryRun: true, warnsOfHandover: true).contains("apply to the upgrade"))
    report.changed = true
    report.changes = [.init(.changed, "mesh.relay")]
    report.changes[0].handover = true
    #expect(
      report.text(isDryRun: true, warnsOfHandover: true)
        == "changed mesh.relay\nA new weftd would take over.\n")
  }

  @Test func aPortIsNamed() {
    var report = ReloadReport(file: "x.toml")
    report.changed = true
    report.changes = [.init(.added, "port", name: "fw")]
    #expect(report.text(isDryRun: false, warnsOfHandover: false) == "added port fw\n")
  }
}
