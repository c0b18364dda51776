// SPDX-License-Identifier: Apache-2.0

/// Finds out whether the UDP GSO packets to a peer get lost, while single datagrams arrive.
///
/// As in `PortSurvey`, a lost batch counts only if the control behind it arrives: the same bytes in
/// single datagrams, all of them. A queue or policer without room for the batch fails that too.
struct SegmentationSurvey: Sendable {
  private static let missCountMax: Int = 20
  private static let recoveryEchoCount: Int = 2
  /// The rounds without a batch after each batch.
  private static let pause: Int = 2
  private static let patience: Duration = .milliseconds(50)

  private(set) var isBroken: Bool = false
  private(set) var deadline: MeshInstant?
  private var isAwaited: Bool = false
  private var missCount: Int = 0
  private var echoCount: Int = 0
  private var pauseLeft: Int = 0

  var isSuspect: Bool { missCount > 0 }

  /// Call once a second under bulk traffic.
  mutating func takeRound() -> [SurveyProbe] {
    if isAwaited, !isBroken { return takeTrial() }
    guard pauseLeft == 0 else {
      pauseLeft -= 1
      return []
    }
    if isAwaited { echoCount = 0 }
    (isAwaited, pauseLeft) = (true, Self.pause)
    return [SurveyProbe(subject: SurveyProbe.batch)]
  }

  /// Call at `deadline`.
  mutating func takeTrial() -> [SurveyProbe] {
    deadline = nil
    guard missCount < Self.missCountMax else {
      (isBroken, missCount) = (true, 0)
      return []
    }
    return [SurveyProbe(subject: SurveyProbe.batch), SurveyProbe(subject: SurveyProbe.singles)]
  }

  mutating func receive(_ echo: SurveyProbe, now: MeshInstant) {
    guard isAwaited else { return }
    if echo.subject == SurveyProbe.batch {
      (isAwaited, missCount, deadline, echoCount) = (false, 0, nil, echoCount + 1)
      if echoCount >= Self.recoveryEchoCount { isBroken = false }
    } else if !isBroken {
      (missCount, echoCount, deadline) = (missCount + 1, 0, now.advanced(by: Self.patience))
    }
  }
}
