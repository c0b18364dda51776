// SPDX-License-Identifier: Apache-2.0

/// Tells from the round trips of one path whether its pings wait in a queue.
///
/// A longer route also raises the round trip, but by a constant, and regardless of traffic.
struct QueueDetector: Sendable {
  /// Bridges the moments in which congestion control drains a queue.
  private static let lingering: Duration = .seconds(5)
  /// How far the average is above the recent minimum in a queue that grows and shrinks.
  private static let variationMin: Duration = .milliseconds(5)
  /// Under load, a rise of this much is a queue even if it is constant, as under a flood.
  private static let standingMin: Duration = .milliseconds(50)
  /// Without load, a varying rise of this much is a queue that other traffic has built.
  private static let foreignMin: Duration = .milliseconds(100)
  /// How long a round trip counts as the least without recurring. The route may have changed.
  private static let leastLifetime: Duration = .seconds(600)

  /// Whether the traffic with the peer could fill a line.
  var isLoaded: Bool = false
  /// When the round trip was last above the least, for whatever reason.
  private(set) var raisedAt: MeshInstant?
  /// How much longer than without load an answer currently takes.
  private(set) var delay: Duration = .zero

  /// The shortest round trip since `restart`, and the moving average.
  private var times: (least: Duration, average: Duration)?
  private var leastExpiry: MeshInstant?
  /// The recent minimum, which can only fall under load.
  private var unloaded: Duration?
  private var fullUntil: MeshInstant?

  /// The round trip without the queue; nil unless the path is full.
  var emptyRoundTrip: Duration? { fullUntil == nil ? nil : unloaded }

  /// Call after a long time without answers, in which the route may have changed.
  mutating func restart() { times = nil }

  mutating func record(_ time: Duration, recentMin: Duration, now: MeshInstant) {
    let hasExpired: Bool = !isLoaded && leastExpiry.isDue(now)
    let least: Duration = hasExpired ? recentMin : min(times?.least ?? time, time)
    if recentMin <= least * 1.25 { leastExpiry = now.advanced(by: Self.leastLifetime) }
    let average: Duration = ((times?.average ?? time) * 7 + time) / 8
    let base: Duration = isLoaded ? min(unloaded ?? time, time) : recentMin
    (times, unloaded, delay) = ((least, average), base, time - base)

    func isAbove(_ other: Duration) -> Bool { average > other * 1.25 + .milliseconds(10) }
    if isAbove(least) { raisedAt = now }
    let varies: Bool = average - recentMin > Self.variationMin
    let isOwn: Bool = isLoaded && isAbove(base) && (varies || average - base > Self.standingMin)
    if isOwn || (varies && average - least > Self.foreignMin) {
      fullUntil = now.advanced(by: Self.lingering)
    } else if fullUntil.isDue(now) {
      fullUntil = nil
    }
  }
}
