// SPDX-License-Identifier: Apache-2.0

/// Rate-limits ICMP errors and reports of heartbeats from unknown addresses.
///
/// This keeps spoofed packets from causing reflection attacks or overloading the control plane. The
/// burst is 64, and one token is added every 2²² ticks (1 to 2 ms).
struct TokenBucket {
  static var capacity: UInt64 { 64 }
  static var ticksShift: UInt64 { 22 }

  private var tokens = TokenBucket.capacity
  /// The time of the last refill.
  private var due: UInt64 = 0

  /// Refills the bucket up to the time `ticks` and returns whether a token is available.
  mutating func hasSome(at ticks: UInt64) -> Bool {
    // Timestamps may differ slightly between cores.
    if ticks > due {
      let gained = (ticks &- due) >> TokenBucket.ticksShift
      tokens = min(TokenBucket.capacity, tokens &+ gained)
      due &+= gained << TokenBucket.ticksShift
    }
    return tokens > 0
  }

  mutating func take() { tokens &-= min(tokens, 1) }
}
