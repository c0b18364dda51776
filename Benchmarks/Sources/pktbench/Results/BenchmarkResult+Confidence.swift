// SPDX-License-Identifier: Apache-2.0

/// A figure, and the interval that the scatter of its rounds leaves for it.
struct Estimate: Equatable, Sendable {
  let value: Double
  let low: Double
  let high: Double

  /// Takes the sign test's 90 % confidence interval for the median of `rounds`, which assumes no
  /// distribution, and widens it to include `value`. Up to seven rounds, that is their whole range;
  /// fewer than five do not reach that confidence.
  init(_ value: Double, rounds: [Double]) {
    let outliers: Int = Self.outliers(among: rounds.count)
    let kept: ArraySlice<Double> = rounds.sorted().dropFirst(outliers).dropLast(outliers)
    self.value = value
    (low, high) = (min(value, kept.first ?? value), max(value, kept.last ?? value))
  }

  /// The largest k for which a fair coin shows at most k heads with a chance of 5 % or less.
  private static func outliers(among count: Int) -> Int {
    var term = Double(sign: .plus, exponent: -count, significand: 1)
    var chance: Double = term
    for heads in 0..<count / 2 {
      term *= Double(count - heads) / Double(heads + 1)
      chance += term
      if chance > 0.05 { return heads }
    }
    return 0
  }

  func isWithin(_ fraction: Double) -> Bool { max(value - low, high - value) <= fraction * value }

  var intervalText: String { "\(Self.text(low)) to \(Self.text(high))" }

  /// Formats a ratio, whose third decimal would only be noise near 1.
  static func text(_ ratio: Double) -> String { digits(ratio, fineBelow: 0.1) }
}

extension BenchmarkResult {
  /// The ratio that reports show: the quotient of the two medians, so that a reader can check it.
  /// Its interval comes from the ratios within the pairs, in which the machine's drift cancels.
  var shownRatio: Estimate? {
    ratio.map { ratio in
      Estimate(
        theirs.map { isSmallerBetter ? $0 / ours : ours / $0 } ?? ratio.median,
        rounds: ratio.rounds ?? [ratio.min, ratio.max])
    }
  }

  /// Whether there are too few pairs for a verdict: equal sides agree in four of them by chance in
  /// one run of eight.
  var lacksPairs: Bool { ratio.map { $0.pairs < 5 } ?? false }

  /// Whether the measurement does not tell which side is better.
  var isInconclusive: Bool { shownRatio.map { lacksPairs || $0.low <= 1 && $0.high >= 1 } ?? false }

  /// Whether Weft's figure is uncertain by more than 10 %.
  var isNoisy: Bool { rounds.map { !Estimate(ours, rounds: $0).isWithin(0.1) } ?? false }

  /// Whether further rounds are needless. Equal sides never come apart, so a narrow tie is settled.
  var isSettled: Bool {
    !lacksPairs && !isNoisy && shownRatio?.isWithin(isInconclusive ? 0.05 : 0.1) != false
  }
}
