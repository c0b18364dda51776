// SPDX-License-Identifier: Apache-2.0

/// The only reasons for an adapter to sleep. Any other delay is a timer of the reconciler.
package enum RuntimePause {
  /// Before the next attempt to connect to Docker.
  case redial
  /// Before the next look at files of which a runtime sends no event.
  case files(Duration)

  /// Returns false if the task was cancelled.
  package func pass() async -> Bool {
    let time: Duration = if case .files(let interval) = self { interval } else { .seconds(0.5) }
    do { try await Task.sleep(for: time) } catch { return false }
    return !Task.isCancelled
  }
}
