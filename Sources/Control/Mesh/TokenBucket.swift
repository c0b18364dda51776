// SPDX-License-Identifier: Apache-2.0

/// Bounds how often something is done that others make us do: at a rate, and a few times at once
/// after a quiet time.
public struct TokenBucket: Sendable {
  /// Nanoseconds from one token to the next.
  private let pause: UInt64
  /// How long an empty bucket takes to fill.
  private let fillTime: UInt64
  /// When the bucket is full again, on the clock.
  private var fullAt: UInt64 = 0

  /// Allows `countMax` at once, and one more after each `pause`; at least one and a nanosecond.
  public init(countMax: Int, pause: Duration) {
    self.pause = UInt64(clamping: max(1, pause.nanoseconds))
    let product = UInt64(max(1, countMax)).multipliedReportingOverflow(by: self.pause)
    fillTime = product.overflow ? .max : product.partialValue
  }

  /// Whether it may be done `count` times more; if not, no token is taken.
  public mutating func take(_ count: Int = 1, now: MeshInstant) -> Bool {
    let cost = UInt64(max(0, count)).multipliedReportingOverflow(by: pause)
    let next = max(fullAt, now.nanoseconds).clampedSum(cost.overflow ? .max : cost.partialValue)
    guard next <= now.nanoseconds.clampedSum(fillTime) else { return false }
    fullAt = next
    return true
  }

  /// How long it has to wait; zero if it may be done now.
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
