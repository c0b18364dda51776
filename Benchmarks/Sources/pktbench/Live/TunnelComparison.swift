// SPDX-License-Identifier: Apache-2.0

import Workloads

/// Compares two tunnels between two hosts at one frame size.
struct TunnelComparison {
  let size: Int
  let plan: ScenarioPlan
  let run: ScenarioRun
  let cores: BenchmarkCores

  /// The smallest frame size that is measured with TCP instead of individual frames.
  static let streamSizeMin = 576

  func measure(_ ours: TunnelKind, _ theirs: TunnelKind?) throws -> BenchmarkResult {
    let isStream = size >= Self.streamSizeMin
    let pairs = PairedBenchmark(
      subject: .init(
        name: ours.measureName, size: size, against: theirs?.name,
        unit: isStream ? .bytesPerSecond : .framesPerSecond),
      schedule: plan.schedule)
    let ourHosts = try hosts(ours)
    defer { ourHosts.close() }
    guard let theirs else {
      return try pairs.measure(in: run) { try ourHosts.sample(plan.seconds) }
    }
    let theirHosts = try hosts(theirs)
    defer { theirHosts.close() }
    return try pairs.measure(in: run) {
      try ourHosts.sample(plan.seconds)
    } theirs: {
      try theirHosts.sample(plan.seconds)
    }
  }

  private func hosts(_ tunnelKind: TunnelKind) throws -> TunnelTestbed {
    try TunnelTestbed(tunnelKind, size: size, wireMTU: plan.wireMTU, cores: cores, in: run)
  }
}
