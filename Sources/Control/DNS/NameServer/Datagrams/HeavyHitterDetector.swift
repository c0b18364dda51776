// SPDX-License-Identifier: Apache-2.0

internal import Inet

/// Detects clients with very high query rates by sampling. They are moved to a separate socket
/// before they can fill the shared receive buffer.
struct HeavyHitterDetector {
  /// One in this many queries is sampled.
  static let stride: Int = 64
  /// The number of samples per `period` that marks a heavy hitter: about 1,000 queries.
  private static let threshold: Int = 16
  private static let period: Duration = .seconds(1)
  /// The maximum number of heavy hitters, which the BPF filter scans for every query.
  private static let countMax: Int = 64
  /// The maximum number of senders tracked per period.
  private static let sampledMax: Int = 4096

  /// The number of sampled queries from each client in the current period.
  private var samples: [IPv4Address: Int] = [:]
  private var periodStart: Duration = .zero
  /// The heavy hitters of the current and the previous period.
  private(set) var all: Set<IPv4Address> = []

  /// The sender with the most samples in this period.
  var busiest: IPv4Address? { samples.max { $0.value < $1.value }?.key }

  /// Whether the next sample begins another period.
  func isPeriodOver(at now: Duration) -> Bool { now - periodStart >= Self.period }

  /// Records a sample and returns whether `all` changed.
  mutating func sample(_ sender: IPv4Address, at now: Duration) -> Bool {
    var hasChanged: Bool = false
    if isPeriodOver(at: now) {
      let isRecent: Bool = now - periodStart < Self.period * 2
      let still = all.filter { isRecent && samples[$0, default: 0] >= Self.threshold }
      hasChanged = still.count < all.count
      (all, samples, periodStart) = (still, [:], now)
    }
    guard samples.count < Self.sampledMax || samples[sender] != nil else { return hasChanged }
    samples[sender, default: 0] += 1
    if samples[sender] == Self.threshold, all.count < Self.countMax, all.insert(sender).inserted {
      hasChanged = true
    }
    return hasChanged
  }
}
