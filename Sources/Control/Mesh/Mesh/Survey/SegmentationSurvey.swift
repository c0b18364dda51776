// SPDX-License-Identifier: Apache-2.0

/// Finds out whether the UDP GSO packets to a peer get lost, while single datagrams arrive.
///
/// The control of the `ControlledTrial` is the same bytes in single datagrams, all of which must
/// arrive. A queue or policer without room for the batch fails that too.
struct SegmentationSurvey: Sendable {
  /// The rounds without a batch after each batch.
  private static let pause: Int = 2
  private static let patience: Duration = .milliseconds(50)

  private(set) var deadline: MeshInstant?
  private var trial = ControlledTrial(ControlledTrial.Thresholds(missCount: 20, recoveryCount: 2))
  private var pauseLeft: Int = 0

  var isBroken: Bool { trial.verdict == .fails }
  var isSuspect: Bool { trial.missCount > 0 }

  /// Call once a second under bulk traffic.
  mutating func takeRound() -> [SurveyProbe] {
    if trial.isSuspect { return takeTrial() }
    guard pauseLeft == 0 else {
      pauseLeft -= 1
      return []
    }
    trial.recordProbe()
    pauseLeft = Self.pause
    return [SurveyProbe(subject: SurveyProbe.batch)]
  }

  /// Call at `deadline`.
  mutating func takeTrial() -> [SurveyProbe] {
    deadline = nil
    guard !trial.judge() else { return [] }
    return [SurveyProbe(subject: SurveyProbe.batch), SurveyProbe(subject: SurveyProbe.singles)]
  }

  mutating func receive(_ echo: SurveyProbe, now: MeshInstant) {
    if echo.subject == SurveyProbe.batch {
      trial.recordAnswer()
      deadline = nil
    } else if trial.recordControl() {
      deadline = now.advanced(by: Self.patience)
    }
  }
}
