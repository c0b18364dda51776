// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Forwarding

/// Derives the outage of a memif or DPDK port from one sample of its status each second.
struct ClientLiveness {
  /// Longer than a guest takes to reconnect after a handover.
  private static let graceSeconds: Int = 5
  private static let stallSeconds: Int = 3
  private static let recoverySeconds: Int = 2

  private struct Counts {
    var sent: UInt64 = 0
    var refused: UInt64 = 0
    /// The most frames that a sample has shown as delivered. A sample can show too many, because a
    /// DPDK port counts a frame as sent before its driver refuses the frame.
    var delivered: UInt64 = 0
  }

  private(set) var outage: PortOutage?
  /// Whether the connected client has sent no frame.
  private(set) var isSilent: Bool = true
  private var secondsDown: Int = 0
  /// The samples with refused frames since the client last took a frame.
  private var secondsBlocked: Int = 0
  private var secondsFlowing: Int = 0
  /// Nil while the link is down.
  private var counts: Counts?
  private var receivedWhileDown: UInt64 = 0

  init(_ outage: PortOutage?) { self.outage = outage }

  /// Whether the next sample needs a frame for the port. A stalled port gets none from services.
  var needsProbe: Bool { counts != nil && (secondsBlocked > 0 || outage == .stalled) }

  /// `status` is nil while the port is closed.
  mutating func tick(_ status: PortStatus?) {
    let received: UInt64 = status?.counters[PortCounter.receivedFrames.rawValue] ?? 0
    guard let status, status.isLinkUp else {
      counts = nil
      secondsBlocked = 0
      receivedWhileDown = received
      secondsDown += 1
      if secondsDown >= Self.graceSeconds, outage != .awaited { outage = .disconnected }
      return
    }
    secondsDown = 0
    isSilent = received == receivedWhileDown
    if outage != .stalled { outage = nil }
    let sent: UInt64 = status.counters[PortCounter.sentFrames.rawValue]
    let dropped: UInt64 = status.counters[PortCounter.droppedFrames.rawValue]
    track(
      Counts(
        sent: sent, refused: status.transmitDrops[.ringFull] + dropped,
        delivered: sent - min(sent, dropped)))
  }

  private mutating func track(_ new: Counts) {
    let known: Counts? = exchange(&counts, with: new)
    // The counters of a port that was reopened start again.
    guard let old: Counts = known, old.sent <= new.sent else { return }
    counts?.delivered = max(old.delivered, new.delivered)
    let wasRefused: Bool = new.refused != old.refused
    if new.delivered > old.delivered || new.sent > old.sent && !wasRefused {
      secondsBlocked = 0
      secondsFlowing += 1
      if secondsFlowing >= Self.recoverySeconds { outage = nil }
    } else if wasRefused {
      secondsFlowing = 0
      secondsBlocked += 1
      if secondsBlocked >= Self.stallSeconds { outage = .stalled }
    }
  }
}
