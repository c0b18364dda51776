// SPDX-License-Identifier: Apache-2.0

internal import Inet

/// Finds the senders of very many queries, by looking at one query in `stride`.
///
/// The kernel's queue of a socket has no shares: who fills it has the queries of all others
/// dropped. So these senders get a queue apart, before they can.
struct HeavyHitterDetector {
  /// Queries for each one that is looked at.
  static let stride: Int = 64
  /// Samples of a sender within `period` that make it busy: about 1,000 queries.
  private static let threshold: Int = 16
  private static let period: Duration = .seconds(1)
  /// Busy senders at most; the kernel compares each query's sender with all of them.
  private static let countMax: Int = 64
  /// Senders that are counted in a period at most.
  private static let sampledMax: Int = 4096

  private var samples: [IPv4Address: Int] = [:]
  private var start: Duration = .zero
  /// Those that are busy in this period, or were in the last.
  private(set) var all: Set<IPv4Address> = []

  /// Who has sent most in this period.
  var busiest: IPv4Address? { samples.max { $0.value < $1.value }?.key }

  /// Whether the next sample begins another period.
  func isPeriodOver(at now: Duration) -> Bool { now - start >= Self.period }

  /// Takes a sample; true if `all` has changed.
  mutating func sample(_ sender: IPv4Address, at now: Duration) -> Bool {
    var hasChanged: Bool = false
    if isPeriodOver(at: now) {
      let isRecent: Bool = now - start < Self.period * 2
      let still = all.filter { isRecent && samples[$0, default: 0] >= Self.threshold }
      hasChanged = still.count < all.count
      (all, samples, start) = (still, [:], now)
    }
    guard samples.count < Self.sampledMax || samples[sender] != nil else { return hasChanged }
    samples[sender, default: 0] += 1
    if samples[sender] == Self.threshold, all.count < Self.countMax, all.insert(sender).inserted {
      hasChanged = true
    }
    return hasChanged
  }
}
