// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing

@testable import Workloads
@testable import pktbench

@Suite struct TestpmdStatisticsTests {
  private static let text = """
    show fwd stats all

      ---------------------- Forward statistics for port 0  ----------------------
      RX-packets: 6              RX-dropped: 0             RX-total: 6
      TX-packets: 3              TX-dropped: 7             TX-total: 10
      ----------------------------------------------------------------------------

      +++++++++++++++ Accumulated forward statistics for all ports+++++++++++++++
      RX-packets: 9              RX-dropped: 0             RX-total: 9
      TX-packets: 9              TX-dropped: 12            TX-total: 21
      ++++++++++++++++++++++++++++++++++++++++++++++++++++++++++++++++++++++++++++

      CPU cycles/packet=577.78 (total cycles=5200 / total io packets=9) at 2600 MHz Clock
    testpmd>\u{20}
    """

  @Test func dropsAndWorkAreThoseOfAllPorts() throws {
    let statistics = try #require(TestpmdStatistics(Self.text))
    #expect(statistics.dropped == 12)
    #expect(abs(statistics.busySeconds - 2e-6) < 1e-12)
  }

  @Test func beforeTheFirstFrameThereIsNoWork() throws {
    let lines = Self.text.split(separator: "\n").filter { !$0.contains("CPU") }
    #expect(try #require(TestpmdStatistics(lines.joined(separator: "\n"))).busySeconds == 0)
  }

  @Test func whatIsCutOffIsReadOrRefused() {
    for length in 0...Self.text.count {
      let statistics = TestpmdStatistics(String(Self.text.prefix(length)))
      #expect((statistics?.dropped ?? 0) <= 12)
    }
    #expect(TestpmdStatistics("") == nil)
    #expect(TestpmdStatistics("Accumulated forward statistics\nTX-packets: 1 TX-dropped: x") == nil)
  }
}
