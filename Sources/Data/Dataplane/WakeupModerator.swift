// SPDX-License-Identifier: Apache-2.0

/// Delays the wakeups of a worker that shares its core, as a NIC moderates its interrupts.
///
/// A wakeup for each request costs as much as forwarding the request. A delay lets requests share a
/// wakeup and a datagram, but leaves the core idle unless many are in flight. A burst of small
/// packets from one port, with no reply between them, shows that many are.
struct WakeupModerator {
  /// The packets that one iteration has received.
  struct Arrivals {
    enum Source: Equatable {
      case nothing
      case port(slot: UInt16)
      /// Several ports, or a queue other than the punt path.
      case mixed
    }

    /// The number of small packets from the punt path.
    var count: Int = 0
    var source: Source = .nothing

    /// Adds one batch. Large packets belong to few messages, and so are not counted.
    mutating func add(packetCount: Int, bytes: UInt64, from slot: UInt16) {
      source = source == .nothing || source == .port(slot: slot) ? .port(slot: slot) : .mixed
      if bytes < UInt64(truncatingIfNeeded: packetCount) &* 1024 { count &+= packetCount }
    }
  }

  /// The current burst.
  private var burst = Arrivals()
  /// The time spent forwarding the burst, in timestamp counter ticks.
  private var burstTicks: UInt64 = 0
  /// The timestamp counter after the last iteration with arrivals.
  private var arrivalTicks: UInt64 = 0
  /// The timestamp counter at which delays end.
  private var expiryTicks: UInt64 = 0
  private var delayNanoseconds: UInt64 = 0
  /// Whether packets have arrived since the last call of `takeDelay`.
  private var hasArrivals: Bool = false

  /// The packets of a burst that starts the delays.
  static var burstCount: Int { 12 }
  /// The longest pause within a burst: about 0.2 ms.
  static var gapTicksMax: UInt64 { 1 << 19 }
  /// How long the delays last after a burst: about 6 ms.
  static var holdTicks: UInt64 { 1 << 24 }
  /// The delay before it is clamped to the forwarding time of about 25 to 50 packets. The clamp
  /// shortens the delay on a fast CPU, and lengthens it for costly packets such as TCP handshakes.
  private static var preferredNanoseconds: UInt64 { 120_000 }
  static var delayNanosecondsMax: UInt64 { 200_000 }

  /// Records an iteration and the timestamp counter at its start and end.
  mutating func record(_ arrivals: Arrivals, from started: UInt64, to ended: UInt64) {
    guard arrivals.source != .nothing else { return }
    // Another worker or the kernel may forward the replies, but a round trip leaves a longer gap.
    let gapMax: UInt64 = min((ended &- started) &* 4, Self.gapTicksMax)
    if arrivals.source != burst.source || burst.source == .mixed || started &- arrivalTicks > gapMax
    {
      (burst.count, burstTicks) = (0, 0)
    }
    burst = Arrivals(count: burst.count &+ arrivals.count, source: arrivals.source)
    burstTicks &+= ended &- started
    (arrivalTicks, hasArrivals) = (ended, true)
    guard burst.count >= Self.burstCount else { return }
    let ticksPerPacket: UInt64 = burstTicks / UInt64(burst.count)
    delayNanoseconds = min(
      max(Self.preferredNanoseconds, ticksPerPacket &* 10),
      min(ticksPerPacket &* 20, Self.delayNanosecondsMax))
    (burst.count, burstTicks, expiryTicks) = (0, 0, ended &+ Self.holdTicks)
  }

  /// Returns the nanoseconds for which the next sleep ignores new frames.
  mutating func takeDelay(at ticks: UInt64) -> UInt64 {
    defer { hasArrivals = false }
    return hasArrivals && ticks < expiryTicks ? delayNanoseconds : 0
  }
}
