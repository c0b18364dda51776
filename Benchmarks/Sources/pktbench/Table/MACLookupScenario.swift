// SPDX-License-Identifier: Apache-2.0

import Workloads

/// `pktbench table`: the cost of MAC table lookups.
enum MACLookupScenario: Scenario {
  static let description = ScenarioDescription(
    name: "table",
    abstract: "Forwarding table lookup cost, compared with plain C.",
    method: """
      METHOD
        Publishes a snapshot of --entries random MAC addresses, then performs 262,144 random \
      lookups in batches of 64, as the data plane does: hash and prefetch, then probe. Every \
      lookup hits; a checksum of the results is verified after each pass.

        c-probe is a minimal C equivalent: a flat, immutable table with linear probing, a load \
      factor of at most 0.5, 8-byte keys and values, and batches of 32. Addresses, order and core \
      are the same.

        The result is nanoseconds per key, from the median pass within --seconds. The sides \
      alternate on the last available core. The ratio is c-probe's time over Weft's: 0.77 means \
      that Weft takes 1.3 times as long.
      """,
    sizes: nil,
    entries: NumericOptionSpec(range: 16...2_000_000, fallback: [1024, 65_536], unit: "entries"),
    competitors: [CTableBaseline.name], defaultCompetitors: [CTableBaseline.name], pairs: 7,
    seconds: 0.1,
    needsRoot: false)

  static func measure(_ plan: ScenarioPlan, in run: ScenarioRun) throws -> [BenchmarkResult] {
    try PinnedThread.onLastCore(run, for: description.name) {
      try plan.entries.map { entries in
        run.report("table: \(entries) entries")
        let workload = LookupWorkload(entries: entries, seed: 1)
        let ours = try MACLookupBenchmark(workload)
        let theirs = plan.against.isEmpty ? nil : try CTableBaseline(workload)
        // Warm the caches for both sides.
        _ = try ours.lookUp(seconds: 0, in: run)
        _ = try theirs?.lookUp(seconds: 0, in: run)
        let pairs = PairedBenchmark(
          subject: .init(
            name: "table.lookup", size: nil, entries: entries, against: plan.against.first,
            unit: .nanosecondsPerKey),
          schedule: plan.schedule)
        guard let theirs else {
          return try pairs.measure(in: run) { try ours.lookUp(seconds: plan.seconds, in: run) }
        }
        return try pairs.measure(in: run) {
          try ours.lookUp(seconds: plan.seconds, in: run)
        } theirs: {
          try theirs.lookUp(seconds: plan.seconds, in: run)
        }
      }
    }
  }
}
