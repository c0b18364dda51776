// SPDX-License-Identifier: Apache-2.0

/// The rounds in which Weft and all its competitors have taken turns under one load.
struct LoadRounds {
  let competitors: [String]
  /// By round, and then by side with Weft first.
  var slices: [[[LoadSample]]] = []

  /// Whether to measure another round. Pairs at different core distances do not add up, so up to
  /// twice the scheduled rounds may pass until one distance has enough.
  func needsAnother(
    _ schedule: RoundSchedule, of subject: PairedBenchmark.Parameters
  ) throws -> Bool {
    guard slices.count >= schedule.count else { return true }
    func pairs(_ result: BenchmarkResult) -> Int { result.rounds?.count ?? 0 }
    let fullest: [BenchmarkResult] = try measures(of: subject).grouped { $0.against ?? "" }
      .compactMap { $0.max { pairs($0) < pairs($1) } }
    if fullest.contains(where: { pairs($0) < schedule.count }) {
      return slices.count < max(2 * schedule.count, schedule.limit)
    }
    return schedule.continues(after: slices.count) { fullest }
  }

  /// Returns a result for each competitor and core distance.
  func measures(of subject: PairedBenchmark.Parameters) throws -> [BenchmarkResult] {
    var results: [BenchmarkResult] = []
    for side in competitors.isEmpty ? 0...0 : 1...competitors.count {
      var subject: PairedBenchmark.Parameters = subject
      subject.against = side > 0 ? competitors[side - 1] : nil
      let pairs: [LoadSamplePair] = slices.map {
        LoadSamplePair(ours: $0[0], theirs: side > 0 ? $0[side] : nil)
      }
      var found: [BenchmarkResult] = try CoreLatencyMatchedPairs.sorted(pairs).map {
        try $0.measure(of: subject)
      }
      // Include losses in discarded slices.
      found[0].lost = pairs.flatMap { $0.slices }.reduce(0) { $0 + $1.lost }
      results += found
    }
    return results
  }
}
