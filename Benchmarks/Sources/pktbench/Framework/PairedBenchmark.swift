// SPDX-License-Identifier: Apache-2.0

import Workloads

/// Measures Weft and a competitor alternately and compares them pairwise.
struct PairedBenchmark {
  /// The name and parameters that identify a measurement.
  struct Parameters: Equatable {
    var name: String
    var size: Int?
    var entries: Int?
    /// The batch size in packets.
    var batch: Int?
    var peers: Int?
    /// The competitor, or nil to measure only Weft.
    var against: String?
    var unit = BenchmarkResult.Unit.framesPerSecond

    var title: String { name + (size.map { ", \($0) bytes" } ?? "") }
  }

  /// Consecutive samples of Weft and the competitor.
  struct Pair: Equatable {
    var ours: Sample
    var theirs: Sample?
  }

  let subject: Parameters
  let schedule: RoundSchedule

  /// Takes samples of Weft (`ours`) and, if given, of the competitor (`theirs`).
  func measure(
    in run: ScenarioRun, ours: () throws -> Sample, theirs: (() throws -> Sample)? = nil
  ) throws -> BenchmarkResult {
    let kind: String = subject.against == nil ? "round" : "pair"
    return try schedule.takeTurns(
      theirs == nil ? [nil] : [nil, theirs], as: "\(title): \(kind)", in: run
    ) {
      (competitor: (() throws -> Sample)?) in
      try competitor?() ?? ours()
    } results: { samples in
      try Self.measures(of: subject, against: [subject.against], from: samples)
    }[0]
  }

  /// Compares the samples of the first side, which is Weft, with those of each competitor. All
  /// results thus have the same figure for Weft.
  static func measures(
    of subject: Parameters, against competitors: [String?], from samples: [[Sample]]
  ) throws -> [BenchmarkResult] {
    guard samples.count > 1 else {
      return [try measure(of: subject, from: samples[0].map { Pair(ours: $0) })]
    }
    return try zip(competitors, samples.dropFirst()).map { competitor, theirs in
      var subject: Parameters = subject
      subject.against = competitor
      return try measure(
        of: subject, from: zip(samples[0], theirs).map { Pair(ours: $0, theirs: $1) })
    }
  }

  /// Aggregates pairs into a result, using each sample's `value` or else its rate. Throws if any
  /// sample is zero, since ratios would be meaningless.
  static func measure(
    of subject: Parameters, from pairs: [Pair]
  ) throws(ScenarioError) -> BenchmarkResult {
    let ours = try figures(pairs.map(\.ours), of: subject, side: "ours")
    var measure = BenchmarkResult(
      name: subject.name, size: subject.size, ours: ours.median, unit: subject.unit.rawValue,
      lost: pairs.reduce(0) { $0 + abs($1.ours.lost) + abs($1.theirs?.lost ?? 0) })
    measure.rounds = pairs.map { subject.unit.figure(of: $0.ours) }
    measure.entries = subject.entries
    measure.batch = subject.batch
    measure.peers = subject.peers
    measure.against = subject.against
    measure.idleBreaths = SampleStatistics(pairs.compactMap(\.ours.idleShare))?.median
    let theirs = pairs.compactMap(\.theirs)
    if let spent = SampleStatistics(pairs.compactMap(\.ours.perCPUSecond)) {
      let others = SampleStatistics(theirs.compactMap(\.perCPUSecond))
      measure.perCPUSecond = .init(ours: spent.median, theirs: others?.median)
    }
    if let busy = SampleStatistics(pairs.compactMap(\.ours.busyPerFrame)) {
      let others = SampleStatistics(theirs.compactMap(\.busyPerFrame))
      measure.forwarderTime = .init(ours: busy.median, theirs: others?.median)
    }
    measure.isLessBetter = subject.unit.isLessBetter ? true : nil
    guard !theirs.isEmpty else {
      measure.range = .init(min: ours.min, max: ours.max, rounds: ours.count)
      return measure
    }
    measure.theirs = try figures(theirs, of: subject, side: subject.against ?? "theirs").median
    let ratios = pairs.compactMap { pair in
      pair.theirs.map { subject.unit.ratio(of: pair.ours, to: $0) }
    }
    if let ratio = SampleStatistics(ratios) {
      measure.ratio = .init(
        median: ratio.median, min: ratio.min, max: ratio.max, pairs: ratio.count, rounds: ratios)
      if measure.isInconclusive { measure.ratio?.inconclusive = true }
    }
    return measure
  }

  private var title: String {
    var title = subject.title
    if let entries = subject.entries { title += ", \(entries) entries" }
    if let batch = subject.batch { title += ", batches of \(batch)" }
    if let peers = subject.peers { title += ", \(peers) peers" }
    if let against = subject.against { title += ", against \(against)" }
    return title
  }

  private static func figures(
    _ samples: [Sample], of subject: Parameters, side: String
  ) throws(ScenarioError) -> SampleStatistics {
    let figures = samples.map { subject.unit.figure(of: $0) }
    guard let spread = SampleStatistics(figures), spread.min > 0, spread.max.isFinite else {
      throw ScenarioError(
        .failed, "\(subject.title): \(side) moved no frame, so there is nothing to compare")
    }
    return spread
  }
}
