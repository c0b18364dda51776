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

  /// Samples each side once per round, in alternating order. Returns the samples by side.
  static func takeTurns<Value>(
    _ sides: [ApplicationTestbed], as name: String, _ plan: ScenarioPlan, in run: ScenarioRun,
    sample: (ApplicationTestbed) throws -> Value
  ) rethrows -> [[Value]] {
    var samples: [[Value]] = sides.map { _ in [] }
    for round in 0..<plan.pairs {
      run.report("\(name): round \(round + 1) of \(plan.pairs)")
      for index in round % 2 == 0 ? Array(sides.indices) : sides.indices.reversed() {
        samples[index].append(try sample(sides[index]))
      }
    }
    return samples
  }

  /// Samples all sides in turns, and compares the first with each of the others.
  static func compare(
    _ sides: [ApplicationTestbed], as name: String, _ plan: ScenarioPlan, in run: ScenarioRun,
    sample: (ApplicationTestbed) throws -> [Figure]
  ) throws -> [BenchmarkResult] {
    let samples: [[[Figure]]] = try takeTurns(sides, as: name, plan, in: run, sample: sample)
    return try samples[0][0].enumerated().flatMap { place, figure in
      try results(
        of: samples.map { $0.map { Sample(value: $0[place].value) } }, on: sides,
        as: name + figure.suffix, unit: figure.unit)
    }
  }

  /// Compares the samples of the first side with those of each other side.
  static func results(
    of samples: [[Sample]], on sides: [ApplicationTestbed], as name: String,
    unit: BenchmarkResult.Unit
  ) throws -> [BenchmarkResult] {
    try sides.indices.dropFirst(sides.count > 1 ? 1 : 0).map { index in
      try PairedBenchmark.measure(
        of: .init(name: name, against: index > 0 ? sides[index].network.rawValue : nil, unit: unit),
        from: zip(samples[0], samples[index]).map { .init(ours: $0, theirs: index > 0 ? $1 : nil) })
    }
  }
}
