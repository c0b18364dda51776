// SPDX-License-Identifier: Apache-2.0

internal import CIntrinsics
internal import Forwarding

/// Divides a worker's time among its queues and its punt path, with one read of the clock per
/// batch. The worker writes the words, and the supervisor reads them.
///
/// Flushes are not measured, so only the proportions have a meaning.
struct QueueMeter: BitwiseCopyable, Sendable {
  /// Two words for each slot, and for the punt path after them.
  static var wordCount: Int { 2 * (PortTable.capacity + 1) }

  /// The most that a batch counts, about 0.2 ms, since a worker may be preempted during any.
  private static var batchTicksMax: UInt64 { 1 << 19 }
  /// The punt path is charged once for many batches.
  private static var puntTicksMax: UInt64 { 1 << 22 }

  private let words: SharedAtomicWords
  /// The timestamp counter at the start of the iteration, or at the last charge.
  var chargedUntil: UInt64 = 0

  init(words: SharedAtomicWords) { self.words = words }

  /// Charges a slot for a batch that it has received, whose first frame got `verdict`.
  @inline(__always)
  mutating func charge(_ slot: UInt16, forwardedBy verdict: Verdict) {
    words[2 &* Int(slot) &+ 1] = UInt64(verdict.bits)
    charge(slot)
  }

  @inline(__always)
  mutating func charge(_ slot: UInt16) { charge(at: 2 &* Int(slot), limit: Self.batchTicksMax) }

  @inline(__always)
  mutating func chargePuntPath() { charge(at: 2 &* PortTable.capacity, limit: Self.puntTicksMax) }

  @inline(__always)
  private mutating func charge(at index: Int, limit: UInt64) {
    let now: UInt64 = cintrinsics_ticks()
    words[index] &+= min(now &- chargedUntil, limit)
    chargedUntil = now
  }

  /// A running total, which continues when another queue takes the slot.
  func ticks(of slot: UInt16) -> UInt64 { words[2 * Int(slot)] }

  var puntTicks: UInt64 { words[2 * PortTable.capacity] }

  /// Whether a slot has received a batch since `takeDestination`.
  func hasReceived(_ slot: UInt16) -> Bool { words[2 * Int(slot) + 1] != .max }

  /// Returns the port to which a slot's last batch went. Nil if that batch was flooded or left the
  /// host, or if there was none since the last call.
  func takeDestination(of slot: UInt16) -> PortIndex? {
    let bits = UInt32(truncatingIfNeeded: words[2 * Int(slot) + 1])
    words[2 * Int(slot) + 1] = .max
    let port = PortIndex(UInt16(truncatingIfNeeded: bits))
    return Verdict.forward(Location(port)).bits == bits ? port : nil
  }
}
