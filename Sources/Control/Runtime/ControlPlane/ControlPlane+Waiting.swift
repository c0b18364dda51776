// SPDX-License-Identifier: Apache-2.0

internal import Waiting
internal import Components
internal import Logging

extension ControlPlane {
  /// Suspends until a condition holds, which is checked after each event and each change.
  ///
  /// `subject` follows "waiting for" in the log and in the error. Throws after `timeout`, if the
  /// task is cancelled, or if weftd stops.
  func wait(
    for subject: String, timeout: Duration?, until isDone: @escaping (Dispatcher) -> Bool
  ) async throws(ControlPlaneError) {
    let outcome: WaitQueue.Outcome = await waiters.wait(timeout: timeout) { [self] in
      guard !isStopping else { return true }
      // A condition may advance a protocol.
      let roundCount: Int = dispatcher.roundCount
      defer { if dispatcher.roundCount != roundCount { runEffects() } }
      return isDone(dispatcher)
    }
    if isStopping { throw .stopping }
    if outcome == .timedOut {
      dependencies.logger.info("timed out", metadata: ["awaited": "\(subject)"])
    }
    guard outcome == .done else { throw .gaveUp(waitingFor: subject) }
  }

  /// For a delay that no condition can shorten. Returns early on cancellation or a stop.
  func wait(_ delay: Duration) async {
    _ = await waiters.wait(timeout: delay) { self.isStopping }
  }
}
