// SPDX-License-Identifier: Apache-2.0

import Dispatch
import Synchronization

/// A thread-safe cancellation flag for a run.
package final class RunCancellationFlag: Sendable {
  /// The error thrown by an interrupted scenario.
  package static let error = ScenarioError(.interrupted, "interrupted; nothing was recorded")

  private let requested = Mutex(false)
  private let semaphore = DispatchSemaphore(value: 0)

  package init() {}

  package var isRequested: Bool { requested.withLock { $0 } }

  /// Requests cancellation. Returns true if it was already requested.
  @discardableResult
  package func request() -> Bool {
    let before = requested.withLock { requested in
      defer { requested = true }
      return requested
    }
    semaphore.signal()
    return before
  }

  /// Sleeps for `seconds`, or returns true as soon as cancellation is requested.
  package func wait(seconds: Double) -> Bool {
    guard semaphore.wait(timeout: .now() + seconds) == .success else { return false }
    // Keep the semaphore signalled for later waiters.
    semaphore.signal()
    return true
  }
}
