// SPDX-License-Identifier: Apache-2.0

/// How many frames took how long, in buckets that are at most 1.6 % wide, as HdrHistogram has them.
struct LatencyHistogram: Equatable, Sendable {
  /// By the greatest number of nanoseconds in a bucket.
  private var counts: [Int: Int] = [:]

  /// The percentiles that are reported, and what their measures are called.
  static let percentiles: KeyValuePairs<String, Double> = ["p50": 50, "p99": 99, "p99.9": 99.9]

  /// The loads at which frames are timed, in percent of the rate with 0.5 % lost.
  static let loads: [Int] = [10, 50, 90]

  mutating func add(_ count: Int, upTo nanoseconds: Int) {
    counts[nanoseconds, default: 0] += count
  }

  /// The microseconds that so many percent of the frames took at most; nil without frames.
  func microseconds(at percentile: Double) -> Double? {
    let total: Int = counts.values.reduce(0, +)
    // The nearest rank; the allowance is for 99.9, which is no binary fraction.
    var rank = Int((Double(total) * percentile / 100 - 1e-6).rounded(.up))
    for (limit, count) in counts.sorted(by: { $0.key < $1.key }) {
      rank -= count
      if rank <= 0 { return Double(limit) / 1000 }
    }
    return nil
  }
}
