// SPDX-License-Identifier: Apache-2.0

import Inet

/// The moments around a peer's restart or its joining, in which frames are lost until the mesh has
/// done its part.
///
/// Pauses are short then, and grow with the time that it takes. A peer that comes and goes all the
/// time gets the usual ones.
struct FastConvergenceWindow: Sendable {
  fileprivate static let length: Duration = .seconds(10)
  private static let pauseMin: Duration = .milliseconds(10)

  private var since: MeshInstant?
  private var occasions = TokenBucket(countMax: 12, pause: .seconds(30))

  /// Begins anew, unless it has too often.
  mutating func begin(now: MeshInstant) {
    if occasions.take(now: now) { since = now }
  }

  /// There is nothing to be gained any more.
  mutating func end() { since = nil }

  /// The pause of now, one of so many `parts` of the time so far; nil if there is no haste.
  func pause(parts: Int, now: MeshInstant) -> Duration? {
    guard let age = since?.duration(to: now), age < Self.length else { return nil }
    return max(Self.pauseMin, age / parts)
  }
}

/// A neighbour has closed its connection; other peers may go on naming it for a moment.
struct PeerDisconnect: Sendable {
  let uid: UInt64
  let address: UnderlayAddress
  let time: MeshInstant

  /// Whether who comes with its name and another UID is the same host after a restart.
  func explains(_ features: HandshakeFeatures, at place: UnderlayAddress, now: MeshInstant) -> Bool
  {
    features.uid != uid && place == address && time.duration(to: now) < FastConvergenceWindow.length
  }
}
