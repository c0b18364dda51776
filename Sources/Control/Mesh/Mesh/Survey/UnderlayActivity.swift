// SPDX-License-Identifier: Apache-2.0

/// Paces the surveys of unencrypted links by the whole host's traffic, because nothing counts the
/// frames of a single such link.
struct UnderlayActivity: Sendable {
  /// Keeps the probes to half of the frames.
  private static let framesPerRound: UInt64 = 2 * UInt64(PortSurvey.roundLength + 1)
  private static let roundCountMax: UInt64 = 4
  /// The longest pause within traffic. A connection that loses everything backs off.
  private static let pauseMax: Int = 5

  var sent = FrameCounter()
  var received = FrameCounter()
  private var pauseSeconds: Int = pauseMax + 1
  /// The seconds with frames since the last long pause.
  private var activeSeconds: Int = 0
  /// The sent frames that have not paid for a round yet.
  private var credit: UInt64 = 0

  /// Whether frames keep flowing in either direction.
  var isActive: Bool { activeSeconds > 2 }

  /// Takes the counts once a second, and returns how many of the links get a round.
  mutating func record(_ counts: PeerPacketCounts, linkCount: Int) -> Int {
    sent.record(counts.sent)
    received.record(counts.received)
    pauseSeconds = sent.rate > 0 || received.rate > 0 ? 0 : pauseSeconds + 1
    if pauseSeconds == 0 { activeSeconds += 1 }
    if pauseSeconds > Self.pauseMax { (activeSeconds, credit) = (0, 0) }
    guard isActive else { return 0 }
    let limit: UInt64 = min(UInt64(linkCount), Self.roundCountMax)
    credit = min(credit &+ sent.rate, limit * Self.framesPerRound * UInt64(Self.pauseMax))
    let count: UInt64 = min(credit / Self.framesPerRound, limit)
    credit -= count * Self.framesPerRound
    return Int(count)
  }
}
