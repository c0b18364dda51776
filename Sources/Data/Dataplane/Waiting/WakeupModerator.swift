// SPDX-License-Identifier: Apache-2.0

/// Delays the wakeups of a worker that shares its core, as a NIC moderates its interrupts.
///
/// A wakeup for each request costs as much as forwarding the request. A delay lets requests share a
/// wakeup and a datagram, but leaves the core idle unless many are in flight. One port that keeps
/// the worker iterating, with no reply in between, shows that many are. Packets that arrive
/// together count once, because they already share a wakeup.
struct WakeupModerator {
  /// The iterations of a burst that starts the delays.
  static var burstCount: Int { 7 }
  static var delayNanoseconds: UInt64 { 120_000 }

  private var burstSource: Arrivals.Source = .nothing
  private var iterationCount: Int = 0
  /// The end of the last iteration with arrivals.
  private var arrivalTicks: UInt64 = 0
  /// When the delays end.
  private var expiryTicks: UInt64 = 0
  /// Whether packets have arrived since the last call of `takeDelay`.
  private var hasArrivals: Bool = false

  mutating func record(_ arrivals: Arrivals, from started: UInt64, to ended: UInt64) {
    guard arrivals.source != .nothing else { return }
    // Another worker or the kernel may forward the replies, but a round trip leaves a longer gap.
    let gapMax: UInt64 = min((ended &- started) &* 4, WaitTime.quick)
    if arrivals.source != burstSource || burstSource == .mixed || started &- arrivalTicks > gapMax {
      iterationCount = 0
    }
    if arrivals.hasSmallPackets { iterationCount &+= 1 }
    burstSource = arrivals.source
    arrivalTicks = ended
    hasArrivals = true
    guard iterationCount >= Self.burstCount else { return }
    iterationCount = 0
    expiryTicks = ended &+ WaitTime.period
  }

  /// Returns whether the next sleep begins with a delay.
  mutating func takeDelay(at ticks: UInt64) -> Bool {
    defer { hasArrivals = false }
    return hasArrivals && ticks < expiryTicks
  }
}
