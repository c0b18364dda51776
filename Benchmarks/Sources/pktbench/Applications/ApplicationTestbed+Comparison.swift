// SPDX-License-Identifier: Apache-2.0

import Workloads

extension ApplicationTestbed {
  /// One of the quantities that a sample yields. The suffix ends the result's name.
  typealias Figure = (suffix: String, unit: BenchmarkResult.Unit, value: Double)

  /// Returns the networks to compare with, and reports the tunnels that are not installed.
  static func competitors(of plan: ScenarioPlan, in run: ScenarioRun) throws -> [Network] {
    try plan.against.flatMap { (name: String) -> [Network] in
      guard let network = Network(rawValue: name) else { return [.policy, .service] }
      if network == .otherBuild { _ = try DaemonStreamBenchmark.otherProgram() }
      guard [.wireGuard, .kernelWireGuard, .nebula].contains(network) else { return [network] }
      do { try RoutedTunnelHost.check(name) } catch {
        run.report("skipping \(name): \(error)")
        return []
      }
      return [network]
    }
  }

  /// Samples all sides in turns, and compares the first with each of the others.
  static func compare(
    _ sides: [ApplicationTestbed], as name: String, _ plan: ScenarioPlan, in run: ScenarioRun,
    sample: (ApplicationTestbed) throws -> [Figure]
  ) throws -> [BenchmarkResult] {
    try plan.schedule.takeTurns(sides, as: "\(name): round", in: run, sample: sample) { samples in
      try samples[0][0].enumerated().flatMap { place, figure in
        try results(
          of: samples.map { $0.map { Sample(value: $0[place].value) } }, on: sides,
          as: name + figure.suffix, unit: figure.unit)
      }
    }
  }

  /// Compares the samples of the first side with those of each other side.
  static func results(
    of samples: [[Sample]], on sides: [ApplicationTestbed], as name: String,
    unit: BenchmarkResult.Unit
  ) throws -> [BenchmarkResult] {
    try PairedBenchmark.measures(
      of: .init(name: name, unit: unit), against: sides.dropFirst().map { $0.network.rawValue },
      from: samples)
  }
}
