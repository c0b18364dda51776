// SPDX-License-Identifier: Apache-2.0

/// Notices when a peer's frames keep getting lost, from the gaps in their sequence numbers.
///
/// A policer counts bytes and drops the bursts of a stream, while short, evenly spaced pings pass.
struct FrameLossDetector: Sendable {
  /// Long enough for BBR, which paces itself below a policer and overshoots only every few seconds.
  static let windowSeconds: Int = 10

  /// Packets a second. Fewer prove nothing. With more, the host may be the bottleneck, and TCP
  /// would not carry several times as much.
  private static let rates: ClosedRange<UInt64> = 30...10_000

  private var former = PeerPacketCounts(sent: 0, received: 0)
  private var seconds: [(received: UInt64, missed: UInt64)] = []

  /// Takes the counts once a second. Returns whether the window has lost 3 %, in at least three
  /// different seconds.
  mutating func record(_ counts: PeerPacketCounts) -> Bool {
    let received: UInt64 = counts.received &- former.received
    // A late packet closes a gap, and the counts start again with each key.
    let missed: UInt64 = min(counts.missed - min(former.missed, counts.missed), 1 << 32)
    former = counts
    guard Self.rates.contains(received) else {
      seconds = []
      return false
    }
    seconds = seconds.suffix(Self.windowSeconds - 1) + [(received, missed)]
    return seconds.count { $0.missed >= 5 } >= 3
      && seconds.reduce(0) { $0 + $1.missed * 100 } >= seconds.reduce(0) { $0 + $1.received * 3 }
  }
}
