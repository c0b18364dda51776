// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Foundation
import Testing

@testable import Workloads
@testable import pktbench

private func plan<Measured: Scenario>(
  _ scenario: Measured.Type, _ line: String
) throws
  -> ScenarioPlan
{
  let words = line.split(separator: " ").map { String($0) }
  return try scenario.description.plan(for: ScenarioOptions<Measured>.parse(words).requested)
}

private func slice(_ frames: Int, _ distances: Double...) -> LoadSample {
  LoadSample(frames: frames, seconds: 1, waiting: 0.5, lost: 0, distances: distances)
}

@Suite struct SharedMemoryOptionTests {
  @Test(arguments: [
    ("", ["ovs-dpdk", "testpmd"]), ("--client own", ["testpmd"]), ("--encrypted", ["plain"]),
    ("--policy", ["plain"]), ("--silent 500", ["plain"]), ("--hold 5", []),
  ])
  func eachCaseHasItsUsualCompetitors(line: String, against: [String]) throws {
    let plan = try plan(EncapScenario.self, "--ports memif " + line)
    #expect(plan.against == against && plan.sizes == [64, 1400] && plan.sharedMemory != nil)
  }

  @Test(arguments: [
    ("--flows 2", "flows"), ("--ports veth --policy", "policy"), ("--against ovs-dpdk", "against"),
    ("--ports memif --against kernel-vxlan", "against"), ("--ports memif --flows 0", "flows"),
    ("--ports memif --silent 1001", "silent"), ("--ports memif --size 1421", "size"),
    ("--ports memif --hold 0", "hold"), ("--ports memif --hold 1 --against plain", "against"),
    ("--ports memif --client own --against ovs-dpdk", "client"),
    ("--ports dpdk --client own", "client"), ("--ports memif --ring 3000", "ring"),
    ("--ring 4096", "ring"), ("--against vpp", "against"),
    ("--ports memif --underlay dpdk --client own", "client"),
    ("--underlay dpdk", "underlay"), ("--ports dpdk --against kernel-vxlan", "against"),
  ])
  func whatCannotBeMeasuredIsRefused(line: String, option: String) {
    let error = #expect(throws: OptionProblems.self) { try plan(EncapScenario.self, line) }
    #expect(error?.problems.map(\.option) == [option])
  }

  @Test func aBridgeHasNoUnderlayToChoose() {
    let error = #expect(throws: OptionProblems.self) {
      try plan(BridgeScenario.self, "--ports memif --underlay dpdk")
    }
    #expect(error?.problems.map(\.option) == ["underlay"])
  }

  @Test(
    arguments: [
      ("memif", nil, BenchmarkHostPortKinds(containers: .memif, underlay: .memif)),
      ("dpdk", nil, BenchmarkHostPortKinds(containers: .dpdk, underlay: .dpdk)),
      ("memif", "dpdk", BenchmarkHostPortKinds(containers: .memif, underlay: .dpdk)),
    ] as [(String, String?, BenchmarkHostPortKinds)])
  func theUnderlayIsAsThePortsUnlessItIsNamed(
    ports: String, underlay: String?, kinds: BenchmarkHostPortKinds
  ) throws {
    let plan = try plan(
      EncapScenario.self, "--ports \(ports)" + (underlay.map { " --underlay \($0)" } ?? ""))
    #expect(plan.sharedMemory?.ports == kinds && plan.against == ["ovs-dpdk", "testpmd"])
    let text =
      "scenario = 'encap'\nports = '\(ports)'\n" + (underlay.map { "underlay = '\($0)'" } ?? "")
    #expect(try ScenarioFile.parse(text: text, file: "x.toml").plan == plan)
  }

  @Test(arguments: [1.0, 3.0])
  func twoDistancesAreFoundOnAnyScale(scale: Double) {
    let near = (0..<30).map { (28 + Double($0 % 5)) * scale }
    let far = (0..<12).map { (70 + Double($0)) * scale }
    #expect(CoreLatencyMatchedPairs.limit(far + near) == 70 * scale)
    #expect(CoreLatencyMatchedPairs.limit(near + [400 * scale]) == nil)
  }

  @Test(arguments: [(768, false), (3072, true)])
  func theLosslessRateHasNoRatioIfAGapOverflowsTheRing(window: Int, hasRatio: Bool) throws {
    let losses = try [(20e6, 6e6), (3e6, 5e6)].map {
      try PairedBenchmark.measure(
        of: .init(name: "loss", against: "other"),
        from: [.init(ours: Sample(value: $0), theirs: Sample(value: $1))])
    }
    let results = SharedMemoryRateTest.annotate(losses, gapSeconds: 0.000_062_5, window: window)
    #expect(results.map { $0.ratio != nil } == [true, hasRatio])
    #expect(results.map(\.longestGap) == [62.5, 62.5])
  }

  @Test func onlyLikeSlicesAreCompared() throws {
    let pairs = [
      LoadSamplePair(ours: [slice(16, 30, 30), slice(99, 30, 150)], theirs: [slice(8, 30, 30)]),
      LoadSamplePair(ours: [slice(6, 150, 150)], theirs: [slice(4, 150, 150), slice(8, 30, 30)]),
      LoadSamplePair(ours: [slice(16, 30, 30)], theirs: [slice(4, 150, 150)]),
    ]
    let measures = try CoreLatencyMatchedPairs.sorted(pairs).map {
      try $0.measure(of: .init(name: "encap", against: "other"))
    }
    #expect(measures.map(\.cores?.place) == [.near, .far])
    #expect(measures.map(\.ratio?.median) == [2, 1.5])
    #expect(measures.map(\.ratio?.pairs) == [1, 1])
  }
}

extension LiveScenarioTests {
  @Test(arguments: [
    (TrafficDirection.encap, "--encrypted --against none", ["encap.memif.encrypted"]),
    (.decap, "--encrypted --ring 4096 --against none", ["decap.memif.encrypted"]),
    (.decap, "--policy --against plain", ["decap.memif.policy"]),
    (.bridge, "--silent 8 --against none", ["bridge.memif.silent-8", "idle.memif.silent-8"]),
  ])
  func wholeDaemonsCarryEveryFrameOfOurMemifClient(
    way: TrafficDirection, line: String, names: [String]
  ) throws {
    let run = ScenarioRun()
    defer { run.cleanUps.run() }
    let common = " --ports memif --client own --size 1400 --flows 100 --pairs 1 --seconds 0.05"
    let measures = try way.measures(plan(EncapScenario.self, line + common), in: run)
    #expect(measures.map(\.name) == names)
    #expect(measures[0].ours > 0 && measures[0].lost == 0 && measures[0].client == "own")
  }

  @Test(arguments: [
    (TrafficDirection.encap, "--ports dpdk --against testpmd", "encap.dpdk"),
    (.decap, "--ports memif --underlay dpdk --against none", "decap.memif.underlay-dpdk"),
  ])
  func wholeDaemonsCarryEveryFrameOfVirtioUser(
    way: TrafficDirection, line: String, name: String
  ) throws {
    let run = ScenarioRun()
    defer { run.cleanUps.run() }
    var plan = try plan(
      EncapScenario.self, line + " --size 1400 --flows 100 --pairs 1 --seconds 0.05")
    plan.sharedMemory?.pages = .small
    let measures = try way.measures(plan, in: run)
    #expect(measures.map(\.name) == [name] && measures[0].against == plan.against.first)
    #expect(measures[0].ours > 0 && measures[0].lost == 0 && measures[0].client == "dpdk")
  }

  @Test(
    .enabled(if: (try? VPPProcess.prefix()) != nil, "NOT RUN: WEFT_VPP does not name a VPP"),
    arguments: [TrafficDirection.encap, .decap], ["", "--encrypted"])
  func vppCarriesEveryFrame(way: TrafficDirection, line: String) throws {
    let run = ScenarioRun()
    defer { run.cleanUps.run() }
    let common = " --ports memif --client own --against vpp --size 64 --pairs 1 --seconds 0.05"
    var plan = try plan(EncapScenario.self, line + common)
    plan.sharedMemory?.pages = .small
    let result = try way.measures(plan, in: run)[0]
    #expect(result.theirs ?? 0 > 0 && result.lost == 0 && result.theirVersion != nil)
  }

  @Test(.enabled(if: (try? VPPProcess.prefix()) != nil, "NOT RUN: WEFT_VPP does not name a VPP"))
  func vppOnAFXDPSendsPacketsThatWeftsKeyOpens() throws {
    let (run, cores) = (ScenarioRun(), try BenchmarkCores.available())
    defer { run.cleanUps.run() }
    let bench = try ForwardingTestbed(
      "vpp", flows: TrafficProfile(size: 64, way: .encap), generatorCore: cores.generator)
    let vpp = try VPPXDPSwitch(bench: bench, cores: cores, pages: .small, in: run)
    defer { vpp.close() }
    let sample = try vpp.awake {
      try vpp.prove()
      var load = OfferedLoad(seconds: 0.05)
      load.isFlood = true
      return try vpp.sample(load)
    }
    #expect(sample.frames > 0 && sample.lost == 0)
  }

  @Test func pacedFramesAreCountedAndTimedFromWhenTheyWereDue() throws {
    let run = ScenarioRun()
    defer { run.cleanUps.run() }
    let bench = SharedMemoryTestbedConfig(
      way: .encap, client: try .own(), cores: try BenchmarkCores.available(), run: run)
    let ours = try SharedMemoryWeft(
      "weft", program: DaemonPair.path(of: "weftd"), .init(), on: bench)
    _ = try ours.begin(size: 1400, flows: 1)
    let (slow, missing) = try ours.load.trial(.init(load: 1000, seconds: 0.2))
    #expect(missing == 0 && slow.sent == slow.arrived && (1...200).contains(slow.sent))
    // All 200,000 are due within 0.2 ms, and no switch carries half of them in 1 ms.
    let times = try ours.load.latencies(.init(load: 1e9, seconds: 0.0002))
    #expect(times.microseconds(at: 50) ?? 0 > 1000)
    #expect(times.microseconds(at: 99) ?? 0 > times.microseconds(at: 1) ?? 0)
  }

  @Test func aSwitchThatDoesAnotherJobFailsTheProof() throws {
    let run = ScenarioRun()
    defer { run.cleanUps.run() }
    let bench = SharedMemoryTestbedConfig(
      way: .encap, client: try .own(), cores: try BenchmarkCores.available(), run: run)
    let ours = try SharedMemoryWeft(
      "weft", program: DaemonPair.path(of: "weftd"), .init(), on: bench)
    _ = try ours.begin(size: 64, flows: 1)
    try ours.load.query("traffic plain 64 1")
    #expect(throws: ScenarioError.self) { try ours.load.prove() }
  }
}
