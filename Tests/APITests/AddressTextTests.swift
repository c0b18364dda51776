// SPDX-License-Identifier: Apache-2.0

import APICore
import Foundation
import IPAMAPI
import Inet
import StatusAPI
import Testing

@testable import APIServer
@testable import Observing

/// Tests IPAM status output in Weave's format, Weft's format and metrics.
@Suite struct AddressTextTests {
  private static let status: StatusReport = {
    var status = Samples.status
    status.allocation = Samples.allocation
    return status
  }()

  private static let weaves = """
    02:00:00:00:00:0a(hosta)                524288 IPs (50.0% of total) (3 active)
    02:00:00:00:00:0b(hostb)                458752 IPs (43.8% of total)\u{20}
    02:00:00:00:00:0c(hostc)                 65536 IPs (06.2% of total) - unreachable!

    """

  @Test func sharesLookAsWithWeaveToTheByte() {
    #expect(WeaveCompatibleRenderer.shares(Samples.allocation) == Self.weaves)
    var allocation = Samples.allocation
    allocation.shares = [
      .init(owner: Samples.hosts[0], count: 1 << 20, isReachable: true, goneSeconds: nil)
    ]
    #expect(
      WeaveCompatibleRenderer.shares(allocation).contains(
        " 1048576 IPs (100.0% of total) (3 active)\n"))
    allocation.shares = []
    #expect(WeaveCompatibleRenderer.shares(allocation) == "")
  }

  @Test func peopleAreToldWhatIsWrongAndWhoWaits() {
    let text = TextReport.text(Samples.allocation)
    #expect(
      text == Self.weaves + """

        Problem: hostc is gone since 1d; if for good, run 'weft rmpeer hostc'
        Waiting: c7 for 10.47.0.1/12, 1m 2s: hostc has it and is not there

        """)
    let idle = AllocationReport(
      phase: .idle, range: Samples.allocation.range, defaultSubnet: Samples.allocation.range)
    #expect(TextReport.text(idle) == "Status: idle\n")
  }

  @Test func phasesHaveWeavesWords() {
    var allocation = Samples.allocation
    #expect(WeaveCompatibleRenderer.phase(allocation) == "ready")
    allocation.waiting[0].isClaim = false
    #expect(WeaveCompatibleRenderer.phase(allocation) == "waiting for IP(s) to become available")
    allocation.shares.removeFirst(2)
    #expect(
      WeaveCompatibleRenderer.phase(allocation)
        == "all IP ranges owned by unreachable peers - use 'rmpeer' if they are dead")
    allocation.phase = .electing
    allocation.consensus = .init(known: 1, quorum: 2)
    #expect(WeaveCompatibleRenderer.phase(allocation) == "awaiting consensus (quorum: 2, known: 1)")
    allocation.phase = .priming
    #expect(WeaveCompatibleRenderer.phase(allocation) == "priming")
  }

  @Test func bothStatusesHaveAPartAboutThem() {
    let report = WeaveRouterReport(Samples.mesh, status: Self.status, macs: [], now: Samples.now)
    #expect(
      WeaveCompatibleRenderer.status(report, version: "v").hasSuffix(
        """

                Service: ipam
                 Status: ready
                  Range: 10.32.0.0/12
          DefaultSubnet: 10.40.0.0/16

        """))
    let text = TextReport.text(Self.status)
    #expect(
      text.contains(
        """
             IPAM: 10.32.0.0/12, ready, default subnet 10.40.0.0/16
                   3 in use and 524285 free here, 65536 unreachable, 1 waiting
          Problem: hostc is gone since 1d; if for good, run 'weft rmpeer hostc'

        """), "\(text)")
    var status = Self.status
    status.problems += Samples.allocation.problems
    #expect(TextReport.text(status).ranges(of: "if for good").count == 1)
  }

  @Test func weavesReportHasThePartIPAM() throws {
    func report(_ status: StatusReport) throws -> [String: Any]? {
      let report = WeaveRouterReport(Samples.mesh, status: status, macs: [], now: Samples.now)
      let json = try JSONSerialization.jsonObject(with: Data(report.weaveReport.written.utf8))
      return (json as? [String: Any])?["IPAM"] as? [String: Any]
    }
    let addresses = try #require(try report(Self.status))
    #expect(addresses["Paxos"] is NSNull && addresses["PendingAllocates"] is NSNull)
    #expect(addresses["Range"] as? String == "10.32.0.0/12")
    #expect(addresses["DefaultSubnet"] as? String == "10.40.0.0/16")
    #expect(addresses["RangeNumIPs"] as? Int == 1_048_576 && addresses["ActiveIPs"] as? Int == 3)
    let entries = try #require(addresses["Entries"] as? [[String: Any]])
    #expect(entries.map { $0["Token"] as? String } == ["10.32.0.0", "10.40.0.0", "10.47.0.0"])
    #expect(entries[2]["IsKnownPeer"] as? Bool == false && entries[2]["Size"] as? Int == 65_536)
    let claim = try #require((addresses["PendingClaims"] as? [[String: Any]])?.first)
    #expect(claim["Ident"] as? String == "/run/netns/c7")
    #expect((claim["CIDR"] as? [String: Any])?["Addr"] as? String == "10.47.0.1")
    #expect(try report(Samples.status) == nil)
  }

  @Test func metricsCountThem() throws {
    let form = try PrometheusForm(MetricsRenderer.text(Self.status, []))
    #expect(form.value("weft_addresses_range") == 1_048_576)
    #expect(form.value("weft_addresses_active") == 3)
    #expect(form.value("weft_addresses_free") == 524_285)
    #expect(form.value("weft_addresses_unreachable") == 65_536)
    #expect(form.value("weft_addresses_waiting", ["for": "one"]) == 1)
    #expect(form.value("weft_addresses_waiting", ["for": "any"]) == 0)
  }

  @Test func numbersThatMakeNoSenseAreShownAllTheSame() {
    var allocation = Samples.allocation
    allocation.shares[0].count = .max
    allocation.shares[2].count = .max
    allocation.activeCount = -1
    #expect(TextReport.text(allocation).contains("IPs (100.0% of total) (-1 active)"))
    allocation.shares[0].count = 0
    allocation.activeCount = .max
    #expect(allocation.freeCount == 0)
  }
}
