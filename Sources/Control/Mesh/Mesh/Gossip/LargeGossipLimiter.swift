// SPDX-License-Identifier: Apache-2.0

import Inet
import Telemetry

/// Rate-limits large gossip to neighbours that can pull it instead.
///
/// Each neighbour's copy occupies memory until sent, and 2 MiB for 300 neighbours would exceed the
/// send queue limit. Skipped neighbours later get our digest total, one at a time.
struct LargeGossipLimiter: Sendable {
  /// The size in bytes from which a message is limited, and the value of one token.
  static let lengthMin: Int = 64 << 10
  /// The interval between deferred sends.
  private static let pause: Duration = .milliseconds(100)

  /// A neighbour that was skipped on a channel.
  struct DeferredSend: Hashable, Sendable {
    let channel: GossipChannel
    let neighbour: PeerName
  }

  /// One token per 64 KiB sent: 32 MiB per second, with a burst of 32 MiB.
  private var budget = TokenBucket(countMax: 512, pause: .seconds(1) / 512)
  private var deferredSends: [DeferredSend] = []
  /// When to call `takeDeferredSend`, or nil if nothing is deferred.
  private(set) var dueAt: MeshInstant?

  /// Charges `length` bytes to the budget. Returns false if they may not be sent now.
  mutating func admits(_ length: Int, now: MeshInstant) -> Bool {
    budget.take(length / Self.lengthMin, now: now)
  }

  /// Queues a skipped neighbour, unless it is queued already.
  mutating func deferSend(_ debt: DeferredSend, now: MeshInstant) {
    if !deferredSends.contains(debt) { deferredSends.append(debt) }
    dueAt = dueAt ?? now.advanced(by: Self.pause)
  }

  /// Returns the next skipped neighbour that is due to get our digest total.
  mutating func takeDeferredSend(now: MeshInstant) -> DeferredSend? {
    guard dueAt.isDue(now), !deferredSends.isEmpty else { return nil }
    dueAt = deferredSends.count > 1 ? now.advanced(by: Self.pause) : nil
    return deferredSends.removeFirst()
  }
}
