// SPDX-License-Identifier: Apache-2.0

/// Tracks whether sleeve datagrams from the lanes' UDP source ports arrive, in each direction.
///
/// A NAT or a stateful firewall may admit only the mesh port. A probe from one of the lanes' ports
/// accompanies every heartbeat, and the receiver reports when probes start or stop arriving.
struct LanePortMonitor: Sendable {
  /// The number of consecutive heartbeats without a probe after which the ports count as blocked.
  private static let missedCountMax: Int = 4

  /// Whether the peer receives our probes.
  var arePortsOpen: Bool = false
  private var nextLane: UInt8 = 0
  /// Heartbeats since the peer's last probe; nil while the peer's ports count as blocked.
  private var missedCount: Int?

  /// Returns the lane to probe. Rotating detects a NAT that has no room for new mappings.
  mutating func takeLane() -> UInt8 {
    defer { nextLane &+= 1 }
    return nextLane
  }

  /// Returns whether to tell the peer that its ports are open.
  mutating func receiveProbe() -> Bool {
    defer { missedCount = 0 }
    return missedCount == nil
  }

  /// Returns whether to tell the peer that its ports are blocked.
  mutating func receiveHeartbeat() -> Bool {
    guard let count = missedCount else { return false }
    missedCount = count < Self.missedCountMax ? count + 1 : nil
    return missedCount == nil
  }
}
