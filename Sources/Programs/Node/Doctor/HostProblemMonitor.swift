// SPDX-License-Identifier: Apache-2.0

internal import HostAPI
internal import Logging

/// Tracks the host problems found at start-up until they are fixed.
actor HostProblemMonitor {
  private let logger: Logger
  private let clock: @Sendable () -> ContinuousClock.Instant
  private let check: @Sendable () -> [HostCheckResult]
  private var problems: [Problem] = []
  private var checkedAt: ContinuousClock.Instant?

  init(
    logger: Logger, clock: @escaping @Sendable () -> ContinuousClock.Instant,
    check: @escaping @Sendable () -> [HostCheckResult]
  ) {
    self.logger = logger
    self.clock = clock
    self.check = check
  }

  /// Returns the current problems, rechecking at most once a second. A healthy host is not
  /// rechecked.
  func current() -> [Problem] {
    if let checkedAt, problems.isEmpty || clock() < checkedAt + .seconds(1) { return problems }
    let found: [Problem] = check().filter { $0.level == .problem }.map(\.sentence)
      .coded(.hostCheckFailed)
    for problem in found where !problems.contains(problem) {
      logger.warning("host", metadata: ["problem": "\(problem)"])
    }
    (problems, checkedAt) = (found, clock())
    return found
  }

  /// Runs the first check after a delay, so that it does not slow down start-up.
  func run() async {
    guard (try? await Task.sleep(for: .seconds(1))) != nil else { return }
    _ = current()
  }
}
