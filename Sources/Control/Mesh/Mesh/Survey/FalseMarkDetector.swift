// SPDX-License-Identifier: Apache-2.0

import Inet

/// Finds the peers whose datagrams get congestion marks that signal no congestion.
///
/// Heartbeats and probes are Not-ECT, and no router may mark such a packet (RFC 3168, section 5).
struct FalseMarkDetector: Sendable {
  /// How long control frames must arrive unmarked. Only one of several paths may be faulty.
  private static let recovery: Duration = .seconds(30)

  private(set) var peers: Set<PeerName> = []
  private var markedAt: [PeerName: MeshInstant] = [:]

  /// Call for every control frame that arrives by sleeve.
  mutating func record(_ frame: OverlayControlFrame, now: MeshInstant) {
    if frame.isMarked {
      guard !Self.isECNCapable(frame) else { return }
      if markedAt.updateValue(now, forKey: frame.peer) == nil { peers.insert(frame.peer) }
    } else if let last: MeshInstant = markedAt[frame.peer], last.duration(to: now) > Self.recovery {
      forget(frame.peer)
    }
  }

  mutating func forget(_ peer: PeerName) {
    peers.remove(peer)
    markedAt[peer] = nil
  }

  /// Whether the frame is a probe of an `ECNSurvey` that was sent with ECN bits.
  private static func isECNCapable(_ frame: OverlayControlFrame) -> Bool {
    guard case .heartbeat(let bits, _) = frame.content, let probe = SurveyProbe(bits: bits) else {
      return false
    }
    return !probe.isEcho && probe.ecn ?? 0 != 0
  }
}
