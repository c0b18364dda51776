// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import Reports

/// The problems of the host that the daemon finds at its start, for as long as they last.
actor HostProblems {
  private let logger: Logger
  private let clock: @Sendable () -> ContinuousClock.Instant
  private let look: @Sendable () -> [HostCheckResult]
  private var known: [String] = []
  private var checkedAt: ContinuousClock.Instant?

  init(
    logger: Logger, clock: @escaping @Sendable () -> ContinuousClock.Instant,
    look: @escaping @Sendable () -> [HostCheckResult]
  ) {
    self.logger = logger
    self.clock = clock
    self.look = look
  }

  /// A sentence for each; a host that was found well is not looked at again.
  func current() -> [String] {
    if let checkedAt, known.isEmpty || clock() < checkedAt + .seconds(1) { return known }
    let found: [String] = look().filter { $0.level == .problem }.map(\.sentence)
    for problem in found where !known.contains(problem) {
      logger.warning("host", metadata: ["problem": "\(problem)"])
    }
    (known, checkedAt) = (found, clock())
    return found
  }

  /// Looks even if nobody asks; not at once, as containers are waiting for their frames.
  func run() async {
    guard (try? await Task.sleep(for: .seconds(1))) != nil else { return }
    _ = current()
  }
}
