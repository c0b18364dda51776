// SPDX-License-Identifier: Apache-2.0

/// An HdrHistogram-style latency histogram with buckets at most 1.6 % wide.
struct LatencyHistogram: Equatable, Sendable {
  /// Counts keyed by the bucket's upper bound in nanoseconds.
  private var counts: [Int: Int] = [:]

  /// The reported percentiles, by name.
  static let percentiles: KeyValuePairs<String, Double> = ["p50": 50, "p99": 99, "p99.9": 99.9]

  /// The loads at which latency is measured, in percent of the rate with 0.5 % loss.
  static let loads: [Int] = [10, 50, 90]

  mutating func add(_ count: Int, upTo nanoseconds: Int) {
    counts[nanoseconds, default: 0] += count
  }

  /// Returns the latency at a percentile, or nil if the histogram is empty.
  func microseconds(at percentile: Double) -> Double? {
    let total: Int = counts.values.reduce(0, +)
    // Nearest-rank method. The epsilon absorbs rounding error in values such as 99.9.
    var rank = Int((Double(total) * percentile / 100 - 1e-6).rounded(.up))
    for (limit, count) in counts.sorted(by: { $0.key < $1.key }) {
      rank -= count
      if rank <= 0 { return Double(limit) / 1000 }
    }
    return nil
  }
}
