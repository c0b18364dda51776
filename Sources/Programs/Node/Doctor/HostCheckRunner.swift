// SPDX-License-Identifier: Apache-2.0

import Dispatch
import HostAPI

/// Runs the blocking checks of `weft doctor` inside the daemon. Concurrent callers share one run.
actor HostCheckRunner {
  private let check: @Sendable () throws -> [HostCheckResult]
  private var running: Task<[HostCheckResult], Never>?

  init(check: @escaping @Sendable () throws -> [HostCheckResult]) { self.check = check }

  func findings() async -> [HostCheckResult] {
    if let running { return await running.value }
    let task: Task<[HostCheckResult], Never> = Task { [check] in
      do {
        return try await withCheckedThrowingContinuation { caller in
          DispatchQueue.global().async { caller.resume(with: Result(catching: check)) }
        }
      } catch {
        return [HostCheckResult(.daemon, .problem, "cannot check the host: \(error)")]
      }
    }
    running = task
    defer { running = nil }
    return await task.value
  }
}
