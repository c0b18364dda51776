// SPDX-License-Identifier: Apache-2.0

import Inet

/// Bounds the long messages for neighbours that could as well pull them.
///
/// Each neighbour's copy of a message takes memory until it is sent: 2 MiB for 300 of them are more
/// than may wait. Who is left out hears our total a little later, one after the other.
struct LargeGossipLimiter: Sendable {
  /// Bytes from which on a message is long, and for which one token stands.
  static let lengthMin: Int = 64 << 10
  /// From one total to the next.
  private static let pause: Duration = .milliseconds(100)

  /// A neighbour that was not sent something of a channel.
  struct DeferredSend: Hashable, Sendable {
    let channel: GossipChannel
    let neighbour: PeerName
  }

  /// 32 MiB at once, and as much in a second.
  private var budget = TokenBucket(countMax: 512, pause: .seconds(1) / 512)
  /// Each once, the oldest first.
  private var deferredSends: [DeferredSend] = []
  /// When `takeDeferredSend` has something; nil: never.
  private(set) var dueAt: MeshInstant?

  /// Whether that many bytes may be sent now.
  mutating func admits(_ length: Int, now: MeshInstant) -> Bool {
    budget.take(length / Self.lengthMin, now: now)
  }

  /// Notes somebody who was left out.
  mutating func deferSend(_ debt: DeferredSend, now: MeshInstant) {
    if !deferredSends.contains(debt) { deferredSends.append(debt) }
    dueAt = dueAt ?? now.advanced(by: Self.pause)
  }

  /// Who is to hear our total now.
  mutating func takeDeferredSend(now: MeshInstant) -> DeferredSend? {
    guard dueAt.isDue(now), !deferredSends.isEmpty else { return nil }
    dueAt = deferredSends.count > 1 ? now.advanced(by: Self.pause) : nil
    return deferredSends.removeFirst()
  }
}
