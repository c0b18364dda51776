// SPDX-License-Identifier: Apache-2.0

public import Telemetry

extension TokenBucket {
  /// Refills one token every `pause`.
  public init(countMax: Int, pause: Duration) {
    self.init(countMax: countMax, interval: UInt64(clamping: pause.nanoseconds))
  }

  public mutating func take(_ count: Int = 1, now: MeshInstant) -> Bool {
    take(count, at: now.nanoseconds)
  }

  /// Returns the time until a token is available.
  public func wait(now: MeshInstant) -> Duration {
    .nanoseconds(Int64(clamping: delay(at: now.nanoseconds)))
  }
}
