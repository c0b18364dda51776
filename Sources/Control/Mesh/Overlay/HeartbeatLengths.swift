// SPDX-License-Identifier: Apache-2.0

/// Which heartbeats of VXLAN are as long as a frame, between peers with the feature `quiet`.
///
/// Short ones are sent only for a while after a long one is known to have arrived. Where long
/// frames are lost, the other end therefore hears nothing, as if the path were cut.
struct HeartbeatLengths: Sendable {
  /// So many in a row take longer than the other end stands silence: if it has not said that it
  /// hears nothing, one has arrived.
  private static let provingCount: Int = 6

  /// When a long one was last known to arrive.
  private var provenAt: MeshInstant?
  /// Long ones since then.
  private var longCount: Int = 0
  /// Whether the last one of the other end was short.
  private var wasShortHeard: Bool = false

  /// Whether the heartbeat that leaves now may be short; `pause` is nil if none may.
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

  /// A long one has arrived.
  mutating func prove(now: MeshInstant) { (provenAt, longCount) = (now, 0) }

  /// Nothing is known to arrive.
  mutating func doubt() { (provenAt, longCount) = (nil, 0) }

  /// One of the other end came; whether it is a long one that waits for an acknowledgement.
  mutating func handle(isShort: Bool) -> Bool {
    defer { wasShortHeard = isShort }
    return wasShortHeard && !isShort
  }
}
