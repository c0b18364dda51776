// SPDX-License-Identifier: Apache-2.0

/// Finds out within seconds that a path in use has begun to drop long packets without an ICMP
/// error (RFC 8899, section 4.3).
///
/// Long frames pay for a probe of the current MTU. Each repetition of that probe is followed by
/// shorter ones, each the control of a `ControlledTrial`.
struct BlackHoleDetector: Sendable {
  enum Step: Equatable {
    case probe
    /// Long probes are lost, while those of this length arrive.
    case found(Int)
    case inconclusive
  }

  /// Outer packet lengths that mobile networks and tunnels commonly allow.
  static let commonPathMTUs: [Int] = [1400, 1280]
  private static let interval: Duration = .milliseconds(1800)
  /// Shorter than the second of RFC 8899, section 5.1.1. A timeout alone proves nothing here: later
  /// probes must have been acknowledged.
  private static let firstTimeout: Duration = .milliseconds(500)
  private static let retryTimeout: Duration = .milliseconds(150)
  private static let thresholds = ControlledTrial.Thresholds(missCount: 4)
  /// The lost probes that a verdict needs, whether or not their controls have arrived.
  private static let probeCountMin: Int = 6
  private static let probeCountMax: Int = 12

  /// Nil unless a check is in progress.
  private(set) var deadline: MeshInstant?
  private var startedAt: MeshInstant?
  private var probeCount: Int = 0
  /// By the length of the control.
  private var trials: [Int: ControlledTrial] = [:]

  /// The lengths to probe after the current probe.
  var shorterLengths: [Int] { deadline != nil && probeCount > 1 ? trials.keys.sorted(by: >) : [] }

  /// Begins a check unless the last one is recent.
  mutating func begin(shorterLengths: [Int], now: MeshInstant) {
    guard deadline == nil, startedAt?.duration(to: now) ?? Self.interval >= Self.interval else {
      return
    }
    (deadline, startedAt, probeCount) = (now, now, 0)
    var trial = ControlledTrial(Self.thresholds)
    trial.recordProbe()
    trials = Dictionary(shorterLengths.map { ($0, trial) }) { $1 }
  }

  mutating func end() { deadline = nil }

  mutating func recordArrival(of length: Int) { trials[length]?.recordControl() }

  /// Call at `deadline`.
  mutating func step(now: MeshInstant) -> Step {
    deadline = nil
    // A length that has arrived at all is not too long, so shorter ones prove nothing more.
    if probeCount >= Self.probeCountMin,
      let length = trials.filter({ $1.missCount > 0 }).keys.max(),
      trials[length]?.judge() == true
    {
      return .found(length)
    }
    guard probeCount < Self.probeCountMax else {
      startedAt = now
      return .inconclusive
    }
    deadline = now.advanced(by: probeCount == 0 ? Self.firstTimeout : Self.retryTimeout)
    probeCount += 1
    return .probe
  }
}
