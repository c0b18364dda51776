// SPDX-License-Identifier: Apache-2.0

import Dispatch
import Glibc
import Synchronization

/// A thread-safe cancellation flag for a run.
final class Interruption: Sendable {
  /// The error thrown by an interrupted scenario.
  static let error = ScenarioError(.interrupted, "interrupted; nothing was recorded")

  private let requested = Mutex(false)
  private let semaphore = DispatchSemaphore(value: 0)

  init() {}

  var isRequested: Bool { requested.withLock { $0 } }

  /// Requests cancellation. Returns true if it was already requested.
  @discardableResult
  func request() -> Bool {
    let before = requested.withLock { requested in
      defer { requested = true }
      return requested
    }
    semaphore.signal()
    return before
  }

  /// Sleeps for `seconds`, or returns true as soon as cancellation is requested.
  func wait(seconds: Double) -> Bool {
    guard semaphore.wait(timeout: .now() + seconds) == .success else { return false }
    // Keep the semaphore signalled for later waiters.
    semaphore.signal()
    return true
  }
}

/// Converts SIGINT, SIGTERM and SIGHUP into cancellation for its lifetime.
///
/// The first signal lets the scenario stop and clean up. After `graceSeconds` or a second signal,
/// the cleanup handlers run here and the process exits. Child processes have their own process
/// groups and do not receive ^C.
final class SignalTrap {
  /// How long a scenario may take to end by itself.
  static let graceSeconds = 10.0

  private static let numbers = [SIGINT, SIGTERM, SIGHUP]
  private let sources: [any DispatchSourceSignal]

  init(_ run: ScenarioRun) {
    let queue = DispatchQueue(label: "pktbench.signals")
    let (interruption, cleanUps) = (run.interruption, run.cleanUps)
    sources = SignalTrap.numbers.map { number in
      signal(number, SIG_IGN)
      let source = DispatchSource.makeSignalSource(signal: number, queue: queue)
      source.setEventHandler {
        if interruption.request() { SignalTrap.end(cleanUps) }
        queue.asyncAfter(deadline: .now() + SignalTrap.graceSeconds) { SignalTrap.end(cleanUps) }
      }
      source.resume()
      return source
    }
  }

  deinit {
    for source in sources { source.cancel() }
    for number in SignalTrap.numbers { signal(number, SIG_DFL) }
  }

  private static func end(_ cleanUps: CleanUps) {
    cleanUps.run()
    exit(ExitStatus.interrupted.rawValue)
  }
}
