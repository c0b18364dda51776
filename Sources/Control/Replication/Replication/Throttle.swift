// SPDX-License-Identifier: Apache-2.0

internal import Mesh

/// A leading-edge rate limiter: runs the first request at once and coalesces later ones.
struct Throttle {
  private var nextAllowedTime = MeshInstant(nanoseconds: 0)
  /// Whether the throttled action is waiting to run.
  var isWanted: Bool = false

  var deadline: MeshInstant? { isWanted ? nextAllowedTime : nil }

  /// Returns true, and starts the next interval, if a pending request may run now.
  mutating func take(at now: MeshInstant, pause: Duration) -> Bool {
    guard isWanted, nextAllowedTime <= now else { return false }
    (isWanted, nextAllowedTime) = (false, now.advanced(by: pause))
    return true
  }
}
