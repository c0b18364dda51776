// SPDX-License-Identifier: Apache-2.0

import Components
import HostAPI

/// Runs the blocking checks of `weft doctor` inside the daemon. Concurrent callers share one run.
actor HostCheckRunner {
  private let check: @Sendable () throws -> [HostCheckResult]
  private var checkInProgress: Task<[HostCheckResult], Never>?

  init(check: @escaping @Sendable () throws -> [HostCheckResult]) { self.check = check }

  func findings() async -> [HostCheckResult] {
    if let checkInProgress { return await checkInProgress.value }
    let task: Task<[HostCheckResult], Never> = Task { [check] in
      do { return try await onThread(check) } catch {
        return [HostCheckResult(.daemon, .problem, "cannot check the host: \(error)")]
      }
    }
    checkInProgress = task
    defer { checkInProgress = nil }
    return await task.value
  }
}
