// SPDX-License-Identifier: Apache-2.0

/// How many answers to frames that were too long a worker may still give, or how many heartbeats
/// from strangers it may report.
///
/// Somebody who sends such frames in another's name must not turn us on him, nor keep the control
/// plane busy: 64 at once, and then one for every 2²² ticks, which is 1 to 2 ms. Who is not
/// told, or not heard, sends again.
struct TokenBucket {
  static var capacity: UInt64 { 64 }
  static var ticksShift: UInt64 { 22 }

  private var tokens = TokenBucket.capacity
  /// When the last token that was regained was due.
  private var due: UInt64 = 0

  /// Whether there is a token; `ticks` is the time.
  mutating func hasSome(at ticks: UInt64) -> Bool {
    // Time stamps of two cores may differ a little.
    if ticks > due {
      let gained = (ticks &- due) >> TokenBucket.ticksShift
      tokens = min(TokenBucket.capacity, tokens &+ gained)
      due &+= gained << TokenBucket.ticksShift
    }
    return tokens > 0
  }

  /// Takes one.
  mutating func take() { tokens &-= min(tokens, 1) }
}
