// SPDX-License-Identifier: Apache-2.0

/// Exponential backoff with jitter.
struct Backoff {
  static let pauseMax: Duration = .seconds(30)

  private var nextDelayMax: Duration = .seconds(1)

  /// Returns the next retry delay, added to the server's `Retry-After`.
  mutating func next(after error: KubeError? = nil) -> Duration {
    defer { nextDelayMax = min(nextDelayMax * 2, Self.pauseMax) }
    return (error?.retryAfter ?? .zero) + nextDelayMax * Double.random(in: 0.5...1)
  }
}

/// Retries until success. On a new node the API server is unreachable until kube-proxy starts.
func persisting<Value>(_ body: () throws(KubeError) -> Value) -> Value {
  var backoff = Backoff()
  while true {
    do { return try body() } catch {
      Log.warning("\(error)")
      SystemCalls.sleep(backoff.next(after: error))
    }
  }
}
