// SPDX-License-Identifier: Apache-2.0

/// Pauses between trials: ever longer ones, and others on each node.
struct Backoff {
  /// The longest pause.
  static let pauseMax: Duration = .seconds(30)

  private var limit: Duration = .seconds(1)

  /// The pause after one more failure, behind the one that the server has asked for.
  mutating func next(after error: KubeError? = nil) -> Duration {
    defer { limit = min(limit * 2, Self.pauseMax) }
    return (error?.retryAfter ?? .zero) + limit * Double.random(in: 0.5...1)
  }
}
