// SPDX-License-Identifier: Apache-2.0

/// A rate limiter that stores only the time at which its bucket is full again.
///
/// Times are in any one unit of a monotonic clock. Nothing traps, so workers may use it.
public struct TokenBucket: Sendable {
  /// The time to refill one token, in the unit of the caller's monotonic clock.
  @usableFromInline let interval: UInt64
  /// The time to fill an empty bucket.
  @usableFromInline let fillTime: UInt64
  /// When the bucket will be full again, on the caller's clock.
  @usableFromInline var fullAt: UInt64 = 0

  /// Allows a burst of `countMax` and refills one token every `interval`; both are at least 1.
  @inlinable public init(countMax: Int, interval: UInt64) {
    self.interval = max(1, interval)
    fillTime = Self.product(max(1, countMax), self.interval)
  }

  /// Takes `count` tokens, or takes none and returns false.
  @discardableResult
  @inlinable public mutating func take(_ count: Int = 1, at now: UInt64) -> Bool {
    guard delay(count, at: now) == 0 else { return false }
    fullAt = Self.sum(max(fullAt, now), Self.product(count, interval))
    return true
  }

  /// Returns the time until `count` tokens are available.
  @inlinable public func delay(_ count: Int = 1, at now: UInt64) -> UInt64 {
    let next: UInt64 = Self.sum(max(fullAt, now), Self.product(count, interval))
    return next &- min(next, Self.sum(now, fillTime))
  }

  /// Returns the number of tokens in the bucket.
  public func count(at now: UInt64) -> Int {
    Int(clamping: (fillTime - min(fillTime, max(fullAt, now) - now)) / interval)
  }

  @inlinable static func sum(_ left: UInt64, _ right: UInt64) -> UInt64 {
    left &+ min(right, .max &- left)
  }

  @inlinable static func product(_ count: Int, _ time: UInt64) -> UInt64 {
    let (value, overflow) = UInt64(clamping: count).multipliedReportingOverflow(by: time)
    return overflow ? .max : value
  }
}
