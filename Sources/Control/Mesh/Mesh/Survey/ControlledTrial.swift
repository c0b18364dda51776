// SPDX-License-Identifier: Apache-2.0

/// Finds out whether one kind of packet is lost on a path that delivers others.
///
/// A probe of that kind is followed by a **control**, which differs only in the property under
/// test. The probe counts as missed only if the control is answered. Loss that hits both alike, at
/// whatever rate, therefore causes n misses in a row with a probability below 2⁻ⁿ, and an outage
/// causes none.
struct ControlledTrial: Sendable {
  enum Verdict: Sendable { case unknown, passes, fails }

  struct Thresholds: Sendable {
    /// The misses in a row after which the packets count as lost.
    let missCount: Int
    /// The answers in a row after which they count as passing again.
    var recoveryCount: Int = 1
  }

  private let thresholds: Thresholds
  private(set) var verdict: Verdict
  /// Whether no answer has come since the last probe.
  private(set) var isAwaited: Bool = false
  private(set) var missCount: Int = 0
  private var answerCount: Int = 0

  init(_ thresholds: Thresholds, verdict: Verdict = .unknown) {
    self.thresholds = thresholds
    self.verdict = verdict
  }

  /// Whether the next probe needs a control.
  var isSuspect: Bool { isAwaited && verdict != .fails }

  mutating func recordProbe() {
    if isAwaited { answerCount = 0 }
    isAwaited = true
  }

  mutating func recordAnswer() {
    if isAwaited { answerCount += 1 }
    isAwaited = false
    guard verdict != .fails || answerCount >= thresholds.recoveryCount else { return }
    self = ControlledTrial(thresholds, verdict: .passes)
  }

  /// Records the answer to a control. Returns whether that shows a miss.
  @discardableResult
  mutating func recordControl() -> Bool {
    if isSuspect { missCount += 1 }
    return isSuspect
  }

  /// Gives the verdict `fails` if the misses suffice. Call once late answers have had their time.
  @discardableResult
  mutating func judge() -> Bool {
    guard missCount >= thresholds.missCount else { return false }
    self = ControlledTrial(thresholds, verdict: .fails)
    return true
  }

  /// Forgets the unanswered probes, as after an outage.
  mutating func abandon() { (isAwaited, missCount) = (false, 0) }
}
