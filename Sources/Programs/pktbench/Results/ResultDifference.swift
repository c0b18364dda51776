// SPDX-License-Identifier: Apache-2.0

/// How one measure differs between two runs, and whether that is more than noise.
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

  /// A difference counts if chance would give one as large less often than this.
  static let significance: Double = 0.01

  let before: BenchmarkResult
  let after: BenchmarkResult
  /// Whether the ratios to a competitor are compared, in which the machine's drift cancels.
  let isOfRatios: Bool
  /// How many times as good it has become.
  let gain: Double
  let verdict: Verdict

  /// Compares two figures of the same thing; a change by less than `threshold`, a share, is none.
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

  /// How often two samples of one distribution lie as far apart: the exact two-sided test of Mann
  /// and Whitney.
  static func chance(_ first: [Double], _ second: [Double]) -> Double {
    let above: Double = first.reduce(0) { sum, one in
      sum + second.reduce(0) { $0 + (one > $1 ? 1 : one == $1 ? 0.5 : 0) }
    }
    let statistic: Double = min(above, Double(first.count * second.count) - above)
    return chance(of: Int(statistic.rounded(.up)), first.count, second.count)
  }

  /// The same for a U of at most `statistic`.
  private static func chance(of statistic: Int, _ first: Int, _ second: Int) -> Double {
    // Row j holds P(U = u) for samples of i and j; the greatest figure is of one or of the other.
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
  /// What it is a figure of: the same in all runs, and in one run for one measure alone.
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

  /// What its entries are.
  var entriesWord: String {
    switch name.prefix(while: { $0 != "." }) {
    case "names": "names"
    case "addresses": "held"
    case "crowd", "idle": "containers"
    case "connections": entries == 1 ? "service" : "services"
    default: "entries"
    }
  }

  /// Whether the smaller figure is the better one.
  var isSmallerBetter: Bool { isLessBetter ?? Unit(rawValue: unit)?.isLessBetter ?? false }

  /// The figures of its rounds; of a file that has only their spread, the least favourable ones.
  fileprivate func rounds(ofRatio: Bool) -> [Double]? {
    if let known = ofRatio ? ratio?.rounds : rounds { return Array(known.prefix(101)) }
    let spread: Range? =
      ofRatio ? ratio.map { Range(min: $0.min, max: $0.max, rounds: $0.pairs) } : range
    return spread.map { spread in
      (0..<max(0, min(spread.rounds, 101))).map { $0 % 2 == 0 ? spread.min : spread.max }
    }
  }
}
