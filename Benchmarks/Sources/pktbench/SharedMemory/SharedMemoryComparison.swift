// SPDX-License-Identifier: Apache-2.0

import Foundation
import Workloads

/// Compares a complete daemon with its competitors over shared-memory ports.
struct SharedMemoryComparison {
  private let plan: ScenarioPlan
  private let setting: SharedMemorySetting
  private let bench: SharedMemoryTestbedConfig
  private let competitors: [SharedMemoryCompetitor]
  private let program: String
  /// Nil measures maximum throughput.
  private let pacing: SharedMemoryRateTest?

  private var run: ScenarioRun { bench.run }

  /// Checks prerequisites and builds the load generator before any measurement starts.
  init(
    _ way: TrafficDirection, _ plan: ScenarioPlan, _ setting: SharedMemorySetting,
    in run: ScenarioRun,
    pacing: SharedMemoryRateTest? = nil
  ) throws {
    (self.plan, self.setting, self.pacing) = (plan, setting, pacing)
    let cores: BenchmarkCores = try BenchmarkCores.available()
    let competitors: [SharedMemoryCompetitor] = plan.against.compactMap {
      SharedMemoryCompetitor(rawValue: $0)
    }
    let program: String = try setting.program ?? DaemonPair.path(of: "weftd")
    guard FileManager.default.isExecutableFile(atPath: program) else {
      throw ScenarioError(.unavailable, "--weftd: \(program) is not executable; accepted: a weftd")
    }
    if competitors.contains(.openVSwitch) { _ = try OpenVSwitch.root() }
    if competitors.contains(.vpp) { _ = try VPPProcess.prefix() }
    if competitors.contains(.testpmd) { try TestpmdSwitch.check() }
    if competitors.contains(.otherBuild) { _ = try DaemonStreamBenchmark.otherProgram() }
    let hasVhostUser: Bool = setting.ports.hasDPDK || competitors.contains(.openVSwitch)
    var client: LoadGeneratorExecutable = try plan.schedule.once(in: run) {
      try LoadGeneratorExecutable.prepare(hasVhostUser ? .dpdk : setting.client, in: $0)
    }
    (client.pages, client.ring) = (setting.pages, setting.ring)
    if client.pages == .huge,
      client.choice == .dpdk || competitors.contains(.testpmd) || competitors.contains(.vpp)
    {
      try DPDK.allowHugePages(in: run)
    }
    (self.competitors, self.program) = (competitors, URL(filePath: program).path)
    bench = SharedMemoryTestbedConfig(
      way: way, ports: setting.ports, client: client, cores: cores, run: run)
  }

  private var features: SharedMemoryWeft.EnabledFeatures {
    .init(
      isEncrypted: plan.isEncrypted, hasPolicy: setting.hasPolicy, silentCount: setting.silentCount,
      isOverIPv6: competitors.contains(.ipv4))
  }

  private var name: String {
    let ports: BenchmarkHostPortKinds = setting.ports
    let parts: [String?] = [
      pacing == nil ? bench.way.rawValue : "loss", ports.containers.rawValue,
      ports.underlay == ports.containers ? nil : "underlay-\(ports.underlay.rawValue)",
      plan.isEncrypted ? "encrypted" : nil, features.isOverIPv6 ? "ipv6" : nil,
      setting.hasPolicy ? "policy" : nil,
      setting.silentCount > 0 ? "silent-\(setting.silentCount)" : nil,
    ]
    return parts.compactMap { $0 }.joined(separator: ".")
  }

  /// Measures every frame size and flow count against every competitor, or alone.
  func measures() throws -> [BenchmarkResult] {
    run.report("\(name): starting the switches")
    let ours = try SharedMemoryWeft("weft", program: program, features, on: bench)
    let others: [any SharedMemorySwitch] = try competitors.map { try start($0) }
    // Paced loads follow the competitor's rate, so those competitors cannot share their rounds.
    let groups: [[any SharedMemorySwitch]] =
      pacing == nil || others.isEmpty ? [others] : others.map { [$0] }
    var measures: [BenchmarkResult] = []
    for size in plan.sizes {
      for flows in setting.flows {
        for group in groups {
          measures += try compare(ours, with: group, size: size, flows: flows)
        }
      }
    }
    guard setting.silentCount > 0, setting.holdSeconds == nil, ours.spinner == nil else {
      return measures
    }
    var idle: BenchmarkResult = try IdleScenario.share(
      of: ours.host.process, named: "idle.memif.silent-\(setting.silentCount)", plan, run)
    idle.client = bench.client.choice.rawValue
    return measures + [idle]
  }

  private func start(_ competitor: SharedMemoryCompetitor) throws -> any SharedMemorySwitch {
    switch competitor {
    case .openVSwitch: try OpenVSwitch(on: bench)
    case .vpp: try VPPSwitch(isEncrypted: plan.isEncrypted, on: bench)
    case .testpmd: try SharedMemoryTestpmd(on: bench)
    case .plain: try SharedMemoryWeft(competitor.rawValue, program: program, .init(), on: bench)
    case .ipv4:
      try SharedMemoryWeft(
        competitor.rawValue, program: program,
        .init(hasPolicy: setting.hasPolicy, silentCount: setting.silentCount), on: bench)
    case .otherBuild:
      try SharedMemoryWeft(
        competitor.rawValue, program: DaemonStreamBenchmark.otherProgram(), features, on: bench)
    }
  }

  private func compare(
    _ ours: SharedMemoryWeft, with others: [any SharedMemorySwitch], size: Int, flows: Int
  ) throws -> [BenchmarkResult] {
    let names: [String] = others.map { $0.load.name }
    let subject: PairedBenchmark.Parameters = .init(name: name, size: size, against: names.first)
    run.report(
      "\(subject.title), \(flows) flows"
        + (names.isEmpty ? "" : ", against " + names.joined(separator: ", ")))
    let chosen: [String?] = try others.map { side in
      try side.awake { try side.begin(size: size, flows: flows) }
    }
    _ = try ours.awake { try ours.begin(size: size, flows: flows) }
    let sides: [any SharedMemorySwitch] = [ours] + others
    let measures: [BenchmarkResult]
    if let pacing {
      measures = try pacing.measures(of: sides, subject)
    } else if let seconds = setting.holdSeconds {
      measures = try ours.awake { try hold(ours, seconds: seconds) }.measures(of: subject)
    } else {
      measures = try alternate(sides, subject)
    }
    for side in sides { try side.awake { try side.verify(flows: flows) } }
    return measures.map { found in
      var measure: BenchmarkResult = found
      (measure.flows, measure.ring) = (flows, setting.ring)
      measure.client = bench.client.choice.rawValue
      if let index = names.firstIndex(where: { $0 == found.against }) {
        (measure.theirSetting, measure.theirVersion) = (chosen[index], others[index].version)
      }
      return measure
    }
  }

  /// Measures throughput. Returns a result for each competitor and core-to-core latency cluster.
  private func alternate(
    _ sides: [any SharedMemorySwitch], _ subject: PairedBenchmark.Parameters
  ) throws -> [BenchmarkResult] {
    let names: [String] = sides.dropFirst().map { $0.load.name }
    let slices: [[[LoadSample]]] = try plan.schedule.rounds {
      try LoadRounds(competitors: names, slices: $0).needsAnother(plan.schedule, of: subject)
    } take: { done in
      let round: [[LoadSample]] = try RoundSchedule.inTurn(sides, after: done, sample)
      run.report("  round \(done + 1): " + round.map(words).joined(separator: " : "))
      return round
    }
    return try LoadRounds(competitors: names, slices: slices).measures(of: subject)
  }

  private func sample(_ side: any SharedMemorySwitch) throws -> [LoadSample] {
    try side.awake {
      // Rewarm the caches after the other side's run.
      let warming: [LoadSample] = try side.load.slices(seconds: min(0.1, plan.seconds))
      var slices: [LoadSample] = try side.load.slices(seconds: plan.seconds)
      if !slices.isEmpty { slices[0].lost += warming.reduce(0) { $0 + $1.lost } }
      return slices
    }
  }

  /// Keeps Weft under load for profiling. Each second counts as a round.
  private func hold(_ ours: SharedMemoryWeft, seconds: Double) throws -> LoadRounds {
    ScenarioRunner.logError(
      "holding for \(seconds) s: weftd is process \(ours.host.process.identifier), "
        + "its worker has core \(bench.cores.worker)")
    let rounds: [[[LoadSample]]] = try stride(from: 0, to: seconds, by: 1).map { passed in
      let slices: [LoadSample] = try ours.load.slices(seconds: max(0.1, min(1, seconds - passed)))
      run.report("  " + words(slices))
      return [slices]
    }
    return LoadRounds(competitors: [], slices: rounds)
  }

  private func words(_ slices: [LoadSample]) -> String {
    let rate: Double = LoadSample.median(slices) { $0.rate }
    let waiting = Int(LoadSample.median(slices) { $0.waiting * 100 })
    let distance = Int(LoadSample.median(slices) { $0.distances.last ?? 0 })
    return "\(figure(rate)) frames/s (waiting \(waiting) %, \(distance) ns)"
  }
}
