// SPDX-License-Identifier: Apache-2.0

import Dispatch
import Synchronization

/// The context of a running scenario: progress reporting, cancellation and cleanup.
package final class ScenarioRun: Sendable {
  package let interruption: RunCancellationFlag
  package let cleanUps: CleanUps
  private let sink: @Sendable (String) -> Void

  /// `sink` receives progress lines without a trailing newline.
  package init(
    interruption: RunCancellationFlag = RunCancellationFlag(), cleanUps: CleanUps = CleanUps(),
    progress sink: @escaping @Sendable (String) -> Void = { _ in }
  ) {
    self.interruption = interruption
    self.cleanUps = cleanUps
    self.sink = sink
  }

  /// Reports a line of progress.
  package func report(_ line: String) { sink(line) }

  /// Registers a cleanup handler. Handlers run in reverse order however the scenario ends, possibly
  /// on another thread.
  ///
  /// Register before creating the resource so that an interruption cannot leak it. `body` must
  /// tolerate a missing resource.
  package func atEnd(_ body: @escaping @Sendable () -> Void) { cleanUps.add(body) }

  /// Throws if the run was interrupted.
  package func check() throws(ScenarioError) {
    if interruption.isRequested { throw RunCancellationFlag.error }
  }

  /// Sleeps, but throws as soon as the run is interrupted.
  package func wait(seconds: Double) throws(ScenarioError) {
    if interruption.wait(seconds: seconds) { throw RunCancellationFlag.error }
  }

  /// Sleeps until a `Stopwatch` time, but throws as soon as the run is interrupted.
  package func wait(until moment: UInt64) throws(ScenarioError) {
    let now = Stopwatch.now
    if moment > now { try wait(seconds: Double(moment - now) / 1e9) }
  }
}

/// A thread-safe stack of cleanup handlers.
package final class CleanUps: Sendable {
  private let bodies = Mutex<[@Sendable () -> Void]>([])

  package init() {}

  package func add(_ body: @escaping @Sendable () -> Void) { bodies.withLock { $0.append(body) } }

  /// Runs the handlers in reverse order, each exactly once, even if called concurrently.
  package func run() {
    while let body = bodies.withLock({ $0.popLast() }) { body() }
  }
}

/// A monotonic clock.
package enum Stopwatch {
  /// Nanoseconds since an arbitrary origin.
  package static var now: UInt64 { DispatchTime.now().uptimeNanoseconds }

  /// Returns the median time between two consecutive clock reads, in nanoseconds.
  package static func cost() -> UInt64 {
    let tries = (0..<1001).map { _ in
      let first = now
      return now - first
    }
    return tries.sorted()[tries.count / 2]
  }

  /// Calls `body` with increasing indices for `seconds`. Returns the latencies in microseconds.
  package static func time(seconds: Double, _ body: (Int) throws -> Void) throws -> SampleStatistics
  {
    let end: UInt64 = Stopwatch.now + UInt64(seconds * 1e9)
    var times: [Double] = []
    while true {
      let start: UInt64 = Stopwatch.now
      try body(times.count)
      times.append(Double(Stopwatch.now - start) / 1e3)
      if Stopwatch.now >= end, let spread = SampleStatistics(times) { return spread }
    }
  }
}
