// SPDX-License-Identifier: Apache-2.0

import Inet
import Telemetry

/// A period of shortened timers after a peer restarts or joins, to reduce frame loss.
///
/// Delays grow with the window's age. Windows are rate-limited, so a flapping peer gets the normal
/// timers.
struct FastConvergenceWindow: Sendable {
  fileprivate static let length: Duration = .seconds(10)
  private static let pauseMin: Duration = .milliseconds(10)

  private var openedAt: MeshInstant?
  private var windowOpeningRateLimit = TokenBucket(countMax: 12, pause: .seconds(30))

  /// Opens a new window, subject to the rate limit.
  mutating func begin(now: MeshInstant) {
    if windowOpeningRateLimit.take(now: now) { openedAt = now }
  }

  mutating func end() { openedAt = nil }

  /// Returns the current delay, the window's age divided by `parts`, or nil outside a window.
  func pause(parts: Int, now: MeshInstant) -> Duration? {
    guard let age = openedAt?.duration(to: now), age < Self.length else { return nil }
    return max(Self.pauseMin, age / parts)
  }
}

/// A neighbour's recent disconnection. The topology may still list that peer for a moment.
struct PeerDisconnect: Sendable {
  /// The random ID that the peer's daemon chose at its start.
  let uid: UInt64
  let address: UnderlayAddress
  let time: MeshInstant

  /// Whether a handshake with the same name and a new UID is this peer after a restart.
  func explains(_ features: HandshakeFeatures, at place: UnderlayAddress, now: MeshInstant) -> Bool
  {
    features.uid != uid && place == address && time.duration(to: now) < FastConvergenceWindow.length
  }
}
