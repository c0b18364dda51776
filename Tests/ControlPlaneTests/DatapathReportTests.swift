// SPDX-License-Identifier: Apache-2.0

import Config
import ForwardingAPI
import HostAPI
import Testing

@testable import ControlPlane

@Suite struct DatapathReportTests {
  private static let native = UnderlayReport(
    interface: "eth0", mode: .native, mtu: 1500, addresses: [], vxlanPort: 4789, state: .up)

  private func report(
    _ file: String, hasTCPrograms: Bool = false, underlay: UnderlayReport = native,
    cores: [UInt32] = []
  ) throws -> DatapathReport {
    let workers = cores.enumerated().map { index, core in
      WorkerReport(
        index: UInt32(index), core: core, idle: .spin, state: .running, breaths: 0, idleBreaths: 0,
        loadPercent: 0, framesFree: 0, framesTotal: 0)
    }
    return DatapathReport(
      try Configuration.parse(text: file, file: "weft.toml"), hasTCPrograms: hasTCPrograms,
      underlay: underlay, workers: workers)
  }

  @Test(arguments: [DatapathReport.Kind.automatic, .afPacket, .afXDP])
  func aHostThatRunsAsConfiguredHasNoFallback(kind: DatapathReport.Kind) throws {
    let found = try report("datapath = '\(kind.rawValue)'", hasTCPrograms: kind != .afXDP)
    #expect(found == DatapathReport(configured: kind, active: kind))
  }

  @Test func aKernelWithoutTheFastPathFallsBackToAFXDP() throws {
    let found = try report("")
    #expect(found.configured == .automatic && found.active == .afXDP)
    #expect(found.fallbacks.count == 1)
  }

  @Test func udpSocketsAreAFallbackUnlessTheyWereAskedFor() throws {
    var underlay = Self.native
    underlay.method = .socket
    underlay.methodReason = "eth0 is a bond"
    let file = "datapath = 'af_xdp'\n[underlay]\ninterface = 'eth0'\n"
    #expect(
      try report(file, underlay: underlay).fallbacks == ["UDP sockets on eth0: eth0 is a bond"])
    #expect(try report(file + "mode = 'socket'", underlay: underlay).fallbacks.isEmpty)
  }

  @Test func genericXDPIsAFallbackUnlessItWasAskedFor() throws {
    var underlay = Self.native
    underlay.mode = .generic
    underlay.reason = "no support"
    let file = "datapath = 'af_xdp'\n[underlay]\ninterface = 'eth0'\n"
    #expect(
      try report(file, underlay: underlay).fallbacks
        == ["generic instead of native XDP on eth0: no support"])
    #expect(try report(file + "xdp = 'generic'", underlay: underlay).fallbacks.isEmpty)
  }

  @Test func aWorkerThatLeftItsCoreIsAFallback() throws {
    let found = try report("datapath = 'af_xdp'\n[workers]\ncores = [2, 3]", cores: [2, 5])
    #expect(found.fallbacks == ["worker 1 runs on core 5 instead of core 3"])
  }
}
