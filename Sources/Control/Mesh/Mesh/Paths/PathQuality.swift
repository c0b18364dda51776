// SPDX-License-Identifier: Apache-2.0

/// The measured round-trip time and loss of a path.
public struct PathQuality: Sendable, Equatable {
  /// The minimum of the last few seconds, which leaves out scheduling delays and short queues.
  public var roundTrip: Duration
  /// The fraction of pings without an answer, so both directions count.
  public var loss: Double
  /// The number of pings behind `loss`, weighted by their age.
  var sampleCount: Double
  /// The round trip before traffic filled the path; nil unless the path is full.
  var emptyRoundTrip: Duration?

  var isFull: Bool { emptyRoundTrip != nil }

  /// Leaves out the delay and the loss of a full queue.
  var withoutQueue: PathQuality {
    emptyRoundTrip.map { PathQuality(roundTrip: $0, loss: 0, sampleCount: sampleCount) } ?? self
  }

  /// Returns the quality of a relayed path that continues with `leg`.
  func followed(by leg: PathQuality) -> PathQuality {
    PathQuality(
      roundTrip: roundTrip + leg.roundTrip, loss: 1 - (1 - loss) * (1 - leg.loss),
      sampleCount: min(sampleCount, leg.sampleCount),
      emptyRoundTrip: isFull || leg.isFull
        ? withoutQueue.roundTrip + leg.withoutQueue.roundTrip : nil)
  }

  /// Whether the loss is higher by at least 3 points, and by too much to be chance: a
  /// two-proportion z-test with z = 2.7.
  func isClearlyLossier(than other: PathQuality) -> Bool {
    let excess: Double = loss - other.loss
    guard excess >= 0.03, loss * sampleCount >= 3.5, other.sampleCount > 0 else { return false }
    let pooled: Double =
      (loss * sampleCount + other.loss * other.sampleCount) / (sampleCount + other.sampleCount)
    let variance: Double = pooled * (1 - pooled) * (1 / sampleCount + 1 / other.sampleCount)
    return excess * excess >= 2.7 * 2.7 * variance
  }
}
