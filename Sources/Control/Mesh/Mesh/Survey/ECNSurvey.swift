// SPDX-License-Identifier: Apache-2.0

/// Finds out whether datagrams with ECN bits reach a peer, as QUIC does (RFC 9000, section 13.4.2).
///
/// The control of the `ControlledTrial` is Not-ECT.
struct ECNSurvey: Sendable {
  /// ECT(1), ECT(0) and CE. A container can send each of them.
  private static let fields: ClosedRange<UInt8> = 1...3
  private static let patience: Duration = .milliseconds(50)
  private static let pauseUnderLoad: Duration = .seconds(3)
  private static let pause: Duration = .seconds(30)

  private var trial = ControlledTrial(ControlledTrial.Thresholds(missCount: 16))
  private(set) var deadline: MeshInstant?
  /// The values of the ECN field whose probes have not been echoed.
  private var awaited: [UInt8] = []
  private var checkedAt: MeshInstant?
  /// The value that was checked last. A route that passes gets one value in each check.
  private var lastField: UInt8 = fields.upperBound

  var state: ControlledTrial.Verdict { trial.verdict }

  /// Call about once a second under traffic.
  mutating func takeRound(isLoaded: Bool, now: MeshInstant) -> [SurveyProbe] {
    let pause: Duration = isLoaded ? Self.pauseUnderLoad : Self.pause
    if let checkedAt, checkedAt.duration(to: now) < pause, trial.missCount == 0 { return [] }
    checkedAt = now
    trial.recordProbe()
    if state != .passes {
      awaited = Array(Self.fields)
    } else if awaited.isEmpty {
      lastField = lastField % Self.fields.upperBound + 1
      awaited = [lastField]
    }
    return takeTrial()
  }

  /// Call at `deadline`.
  mutating func takeTrial() -> [SurveyProbe] {
    deadline = nil
    return (awaited + [0]).map { SurveyProbe(ecn: $0) }
  }

  mutating func receiveEcho(of field: UInt8, now: MeshInstant) {
    guard !awaited.isEmpty else { return }
    if field != 0 {
      awaited.removeAll { $0 == field }
      if awaited.isEmpty { trial.recordAnswer() }
    } else if trial.recordControl() {
      deadline = now.advanced(by: Self.patience)
      if trial.judge() { awaited = [] }
    }
    if awaited.isEmpty { deadline = nil }
  }
}
