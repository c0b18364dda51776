// SPDX-License-Identifier: Apache-2.0

/// A token bucket rate limiter.
public struct TokenBucket: Sendable {
  /// The refill interval in nanoseconds per token.
  private let pause: UInt64
  /// The time to fill an empty bucket, in nanoseconds.
  private let fillTime: UInt64
  /// The monotonic time at which the bucket is full again.
  private var fullAt: UInt64 = 0

  /// Allows a burst of `countMax` (at least 1) and refills one token every `pause` (at least 1 ns).
  public init(countMax: Int, pause: Duration) {
    self.pause = UInt64(clamping: max(1, pause.nanoseconds))
    let product = UInt64(max(1, countMax)).multipliedReportingOverflow(by: self.pause)
    fillTime = product.overflow ? .max : product.partialValue
  }

  /// Takes `count` tokens, or takes none and returns false.
  public mutating func take(_ count: Int = 1, now: MeshInstant) -> Bool {
    let cost = UInt64(max(0, count)).multipliedReportingOverflow(by: pause)
    let next = max(fullAt, now.nanoseconds).clampedSum(cost.overflow ? .max : cost.partialValue)
    guard next <= now.nanoseconds.clampedSum(fillTime) else { return false }
    fullAt = next
    return true
  }

  /// Returns the time until a token is available.
  public func wait(now: MeshInstant) -> Duration {
    let next = max(fullAt, now.nanoseconds).clampedSum(pause)
    let latest = now.nanoseconds.clampedSum(fillTime)
    return next > latest ? .nanoseconds(Int64(clamping: next - latest)) : .zero
  }
}

extension UInt64 {
  fileprivate func clampedSum(_ other: UInt64) -> UInt64 {
    let sum = addingReportingOverflow(other)
    return sum.overflow ? .max : sum.partialValue
  }
}
