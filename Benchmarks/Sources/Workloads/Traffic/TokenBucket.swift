// SPDX-License-Identifier: Apache-2.0

/// A frame rate limiter. Its small capacity keeps a preempted generator from flooding the switch
/// when it resumes.
struct TokenBucket {
  /// The bucket's capacity, in frames.
  static let burstMax = 32

  private let framesPerNanosecond: Double
  private var tokens = 0.0
  private var last: UInt64

  /// Creates an empty bucket. `pace` is in frames per second and must be positive.
  init(pace: Double, at nanoseconds: UInt64) {
    framesPerNanosecond = pace / 1e9
    last = nanoseconds
  }

  /// Removes and returns the available whole tokens.
  mutating func take(at nanoseconds: UInt64) -> Int {
    let passed = nanoseconds > last ? nanoseconds - last : 0
    last = max(last, nanoseconds)
    tokens = min(tokens + Double(passed) * framesPerNanosecond, Double(TokenBucket.burstMax))
    let whole = Int(tokens)
    tokens -= Double(whole)
    return whole
  }

  /// Returns unused tokens to the bucket.
  mutating func giveBack(_ frames: Int) {
    tokens = min(tokens + Double(frames), Double(TokenBucket.burstMax))
  }
}
