// SPDX-License-Identifier: Apache-2.0

/// Spreads the dials of discovered addresses in a large mesh over short rounds.
///
/// Hosts that start together would otherwise all dial each other at once. Every pair would connect
/// twice, and on slow hosts all handshakes would time out together.
struct DiscoveryPacer: Sendable {
  static let dialsPerRound: Int = 4
  static let roundLength: Duration = .milliseconds(50)

  private var roundEnd: MeshInstant?
  /// The dials left in the current round.
  private(set) var allowance: Int = 0

  /// The earliest time of the next dial; nil if the round has dials left.
  var resumesAt: MeshInstant? { allowance == 0 ? roundEnd : nil }

  func isRoundOver(at now: MeshInstant) -> Bool { roundEnd == nil || roundEnd.isDue(now) }

  /// `pendingCount` is the number of unfinished sessions that count against the new round.
  mutating func beginRound(pendingCount: Int, now: MeshInstant) {
    allowance = max(0, Self.dialsPerRound - pendingCount)
    // A host that waits for such sessions is overloaded, and should not check often.
    roundEnd = now.advanced(by: Self.roundLength * (pendingCount > 0 ? 10 : 1))
  }

  mutating func recordDial() { allowance = max(0, allowance - 1) }
}
