// SPDX-License-Identifier: Apache-2.0

/// Periodically probes whether fragmented datagrams reach a neighbour.
///
/// A probe has about forty fragments and is easily lost, so only four consecutive losses count as a
/// failure.
struct FragmentDeliveryProber: Sendable {
  /// The probe size in bytes.
  static let frameLength = 60_001
  /// The maximum number of probes per round.
  static let tryCountMax = 4
  /// The first retry delay, doubled for each further probe.
  static let initialDelay = Duration.seconds(1)

  /// Whether fragments are known to arrive.
  private(set) var isPassed = false
  private(set) var nextDeadline: MeshInstant?

  /// The interval between rounds of probes.
  var pause: Duration = ProbeIntervals().fragmentationTest

  private var nextRound: MeshInstant?
  /// The number of unacknowledged probes in this round.
  private var tryCount = 0

  var isResting: Bool { tryCount == 0 }

  /// Starts a round. The caller must send a probe.
  mutating func begin(now: MeshInstant) {
    nextRound = now.advanced(by: pause)
    tryCount = 1
    nextDeadline = now.advanced(by: Self.initialDelay)
  }

  mutating func stop() { self = FragmentDeliveryProber() }

  /// Handles the peer's acknowledgement of a probe.
  mutating func verified() {
    guard nextRound != nil else { return }
    isPassed = true
    rest()
  }

  /// Runs the timer and returns whether to send a probe.
  mutating func advance(now: MeshInstant) -> Bool {
    guard nextDeadline.isDue(now) else { return false }
    guard tryCount > 0 else {
      begin(now: now)
      return true
    }
    guard tryCount < Self.tryCountMax else {
      isPassed = false
      rest()
      return false
    }
    nextDeadline = now.advanced(by: Self.initialDelay * (1 << tryCount))
    tryCount += 1
    return true
  }

  private mutating func rest() {
    tryCount = 0
    nextDeadline = nextRound
  }
}
