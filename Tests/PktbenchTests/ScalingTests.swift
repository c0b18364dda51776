// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import Workloads
@testable import pktbench

@Suite struct ScalingTests {
  @Test func theHostsShareNoPhysicalCoreAndUseFurtherThreadsLast() {
    let apart = HostCores(halving: Array(0..<8)) { (0, $0 % 4) }
    #expect(apart.byHost == [[0, 1, 4, 5], [2, 3, 6, 7]])
    let adjacent = HostCores(halving: Array(0..<8)) { (0, $0 / 2) }
    #expect(adjacent.prefix(2).byHost == [[0, 2], [4, 6]])
    #expect(adjacent.lowest == BenchmarkCores(generator: 0, worker: 4))
  }

  @Test func eachHostGetsAPackageAndAsManyCoresAsTheOther() {
    #expect(HostCores(halving: [0, 1, 2, 3]) { ($0 % 2, $0) }.byHost == [[0, 2], [1, 3]])
    #expect(HostCores(halving: [2, 3, 5, 8, 9]) { (0, $0) }.byHost == [[2, 3], [5, 8]])
  }

  @Test func theStepsGoAsFarAsTheCores() throws {
    #expect(try ScalingScenario.steps([], coresOfHost: 12) == [1, 2, 4, 8, 12])
    #expect(try ScalingScenario.steps([], coresOfHost: 1) == [1])
    #expect(try ScalingScenario.steps([3, 1], coresOfHost: 3) == [1, 3])
    #expect(throws: ScenarioError.self) { try ScalingScenario.steps([4], coresOfHost: 3) }
  }

  @Test func aFileGivesWorkersStreamsAndTheLink() throws {
    let text = "scenario = 'scaling'\nworkers = [2, 6]\nstreams = [128]\nwire = true"
    let plan = try ScenarioFile.parse(text: text, file: "x.toml").plan
    #expect(plan.workers == [2, 6] && plan.streams == StreamSetting(counts: [128], link: .wire))
  }

  @Test func otherValuesAndOptionsAreRefused() {
    let request = ScenarioRequest(workers: [0], streams: .init(counts: [257], isBothWays: true))
    let error = #expect(throws: OptionProblems.self) {
      try ScalingScenario.description.plan(for: request)
    }
    #expect(error?.problems.map(\.option) == ["workers", "streams", "both-ways"])
  }

  @Test func theChartShowsKernelWireGuardAtItsOnlyStep() throws {
    let measures = [(1, "kernel-vxlan"), (2, "kernel-vxlan"), (2, "kernel-wireguard")].map {
      var one = BenchmarkResult(name: "scaling.x64", size: nil, ours: 1e9, unit: "bytes/s", lost: 0)
      (one.workers, one.against, one.theirs) = ($0, $1, 5e8)
      return one
    }
    let report = BenchmarkReport(machine: MachineLoadMonitor().report(), measures: measures)
    let chart = try #require(report.charts.first)
    #expect(chart.title == "Encrypted TCP, 64 streams, by workers")
    let names = ["Weft", "kernel VXLAN, in clear", "kernel WireGuard, on all cores"]
    #expect(chart.curves.map(\.name) == names && chart.curves.last?.values == [nil, 4])
  }
}

extension LiveScenarioTests {
  @Test func scalingMeasuresOneStreamAndMany() throws {
    let run = ScenarioRun()
    defer { run.cleanUps.run() }
    let plan = try ScalingScenario.description.plan(
      for: ScenarioRequest(workers: [1], against: ["kernel-vxlan"], pairs: 1, seconds: 0.3))
    let measures = try ScalingScenario.measure(plan, in: run)
    #expect(measures.map(\.name) == ["scaling.x1", "scaling.x64"])
    #expect(measures.allSatisfy { $0.workers == 1 && $0.ratio?.pairs == 1 })
  }
}
