// SPDX-License-Identifier: Apache-2.0

/// The change in one measurement between two runs, and its statistical significance.
struct ResultDifference: Equatable, Sendable {
  enum Verdict: String, Sendable {
    case better, worse
    /// Within noise, or below the threshold.
    case same
    /// There are too few rounds for any difference to show.
    case unknown
    /// Frames of one of the runs are not accounted for.
    case void
  }

  /// The p-value below which a difference is significant.
  static let significance: Double = 0.01

  let before: BenchmarkResult
  let after: BenchmarkResult
  /// Whether the ratios to a competitor are compared, in which the machine's drift cancels.
  let isOfRatios: Bool
  /// The improvement factor. Below 1, the result got worse.
  let gain: Double
  let verdict: Verdict

  /// Compares two results, ignoring relative changes smaller than the fraction `threshold`.
  init(
    from before: BenchmarkResult, to after: BenchmarkResult, threshold: Double,
    usesRatios: Bool = true
  ) {
    (self.before, self.after) = (before, after)
    let isOfRatios: Bool = usesRatios && before.ratio != nil && after.ratio != nil
    self.isOfRatios = isOfRatios
    func median(_ one: BenchmarkResult) -> Double { isOfRatios ? one.ratio?.median ?? 0 : one.ours }
    let quotient: Double = median(after) / median(before)
    gain = !isOfRatios && after.isSmallerBetter ? 1 / quotient : quotient
    guard before.lost == 0, after.lost == 0 else {
      verdict = .void
      return
    }
    guard gain.isFinite, let earlier = before.rounds(ofRatio: isOfRatios),
      let later = after.rounds(ofRatio: isOfRatios),
      Self.chance(of: 0, earlier.count, later.count) < Self.significance
    else {
      verdict = .unknown
      return
    }
    let isBeyond: Bool =
      max(gain, 1 / gain) > 1 + threshold && Self.chance(earlier, later) < Self.significance
    verdict = !isBeyond ? .same : gain > 1 ? .better : .worse
  }

  /// Returns the p-value of the exact two-sided Mann-Whitney U test.
  static func chance(_ first: [Double], _ second: [Double]) -> Double {
    let above: Double = first.reduce(0) { sum, one in
      sum + second.reduce(0) { $0 + (one > $1 ? 1 : one == $1 ? 0.5 : 0) }
    }
    let statistic: Double = min(above, Double(first.count * second.count) - above)
    return chance(of: Int(statistic.rounded(.up)), first.count, second.count)
  }

  /// Returns the two-sided p-value of U = `statistic` for the given sample sizes.
  private static func chance(of statistic: Int, _ first: Int, _ second: Int) -> Double {
    // Row j holds P(U = u) for sample sizes i and j. Recur on which sample has the largest value.
    let certain: [Double] = [1] + [Double](repeating: 0, count: statistic)
    var rows: [[Double]] = Array(repeating: certain, count: second + 1)
    for one in stride(from: 1, through: first, by: 1) {
      for other in stride(from: 1, through: second, by: 1) {
        let share: Double = Double(one) / Double(one + other)
        rows[other] = (0...statistic).map { u in
          (u >= other ? share * rows[other][u - other] : 0) + (1 - share) * rows[other - 1][u]
        }
      }
    }
    return min(1, 2 * rows[second].reduce(0, +))
  }
}

extension BenchmarkResult {
  /// A label that identifies this measurement: unique within a run and stable across runs.
  var subject: String {
    let numbers: [(Int?, String)] = [
      (size, "B"), (entries, entriesWord), (batch, "in a batch"),
      (peers == 1 ? nil : peers, "peers"),
      (flows == 1 ? nil : flows, "flows"), (workers, workers == 1 ? "worker" : "workers"),
    ]
    let parts: [String?] =
      [name] + numbers.map { number, unit in number.map { "\($0) \(unit)" } }
      + [cores?.place.map { "cores \($0.rawValue)" }, against.map { "against \($0)" }]
    return parts.compactMap(\.self).joined(separator: ", ")
  }

  /// The noun for what `entries` counts.
  var entriesWord: String {
    switch name.prefix(while: { $0 != "." }) {
    case "names": "names"
    case "addresses": "held"
    case "crowd", "idle": "containers"
    case "connections": entries == 1 ? "service" : "services"
    default: "entries"
    }
  }

  var isSmallerBetter: Bool { isLessBetter ?? Unit(rawValue: unit)?.isLessBetter ?? false }

  /// Returns the per-round values. If only the range is stored, assumes the widest possible spread.
  fileprivate func rounds(ofRatio: Bool) -> [Double]? {
    if let known = ofRatio ? ratio?.rounds : rounds { return Array(known.prefix(101)) }
    let spread: Range? =
      ofRatio ? ratio.map { Range(min: $0.min, max: $0.max, rounds: $0.pairs) } : range
    return spread.map { spread in
      (0..<max(0, min(spread.rounds, 101))).map { $0 % 2 == 0 ? spread.min : spread.max }
    }
  }
}
