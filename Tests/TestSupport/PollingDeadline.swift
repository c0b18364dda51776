// SPDX-License-Identifier: Apache-2.0

import Glibc

/// Bounds a polling loop by elapsed time. A count of tries is no bound, as each try may be slow.
///
///     var deadline = PollingDeadline()
///     while !isReady, deadline.pause() {}
public struct PollingDeadline: Sendable {
  private let end: ContinuousClock.Instant
  private let interval: Duration
  private var hasGrantedLastTry: Bool = false

  public init(after limit: Duration = .seconds(60), interval: Duration = .milliseconds(5)) {
    end = .now + limit
    self.interval = interval
  }

  /// Blocks for one interval, and returns whether to try again.
  public mutating func pause() -> Bool {
    guard grantTry() else { return false }
    usleep(UInt32(interval / .microseconds(1)))
    return true
  }

  /// Like `pause`, for a task.
  public mutating func suspend() async throws -> Bool {
    guard grantTry() else { return false }
    try await Task.sleep(for: interval)
    return true
  }

  /// One try starts after the deadline, so that a stall of the machine does not fail the test.
  private mutating func grantTry() -> Bool {
    guard !hasGrantedLastTry else { return false }
    hasGrantedLastTry = ContinuousClock.now >= end
    return true
  }
}

/// Polls until the condition holds. Returns false if the deadline passes first.
public func becomesTrue(
  within limit: Duration = .seconds(60), every interval: Duration = .milliseconds(5),
  _ condition: () throws -> Bool
) rethrows -> Bool {
  var deadline = PollingDeadline(after: limit, interval: interval)
  repeat {
    if try condition() { return true }
  } while deadline.pause()
  return false
}
