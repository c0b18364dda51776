// SPDX-License-Identifier: Apache-2.0

/// Chooses between short and full-size VXLAN heartbeats under the `quiet` feature.
///
/// Short ones are sent only for a while after a full-size one has arrived, so a path that drops
/// large frames times out.
struct HeartbeatSizeSelector: Sendable {
  /// This many consecutive full-size heartbeats outlast the peer's timeout. If it reports none, one
  /// of them has arrived.
  private static let provingCount: Int = 6

  /// When a full-size heartbeat was last known to arrive.
  private var provenAt: MeshInstant?
  /// The number of full-size heartbeats sent since `provenAt`.
  private var longCount: Int = 0
  private var wasLastReceivedShort: Bool = false

  /// Returns whether the next heartbeat may be short. `pause` is the interval between full-size
  /// ones; nil forbids short ones.
  mutating func takeShort(pause: Duration?, now: MeshInstant) -> Bool {
    guard let pause else {
      doubt()
      return false
    }
    if longCount >= Self.provingCount { prove(now: now) }
    if let provenAt, provenAt.duration(to: now) < pause { return true }
    longCount += 1
    return false
  }

  /// Records that a full-size heartbeat reached the peer.
  mutating func prove(now: MeshInstant) { (provenAt, longCount) = (now, 0) }

  /// Forces full-size heartbeats until one is confirmed.
  mutating func doubt() { (provenAt, longCount) = (nil, 0) }

  /// Records a received heartbeat and returns whether it needs an acknowledgement.
  mutating func handle(isShort: Bool) -> Bool {
    defer { wasLastReceivedShort = isShort }
    return wasLastReceivedShort && !isShort
  }
}
