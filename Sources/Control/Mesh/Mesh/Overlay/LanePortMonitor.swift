// SPDX-License-Identifier: Apache-2.0

/// Tracks whether sleeve datagrams from the lanes' UDP source ports arrive, in each direction.
///
/// A NAT or a firewall may admit only some source ports. Every heartbeat is accompanied by a probe
/// from the next lane's port, and the ports count as open only while all lanes' probes arrive.
struct LanePortMonitor: Sendable {
  static let laneCount: UInt8 = 64
  /// Heartbeats without any probe after which the ports count as blocked.
  private static let silenceMax: Int = 4
  /// The same for one lane: two rounds, so that a single lost probe changes nothing.
  private static let laneSilenceMax: Int = 2 * Int(laneCount) + silenceMax

  /// Whether the peer receives our probes from the UDP source ports of all lanes.
  var arePortsOpen: Bool = false
  private var nextLaneToProbe: UInt8 = 0
  private var receivedHeartbeatCount: Int = 0
  /// The `receivedHeartbeatCount` at each lane's last probe from the peer.
  private var arrivals: [UInt8: Int] = [:]
  private var isReportedOpen: Bool = false

  /// Returns the next lane to probe.
  mutating func takeLane() -> UInt8 {
    defer { nextLaneToProbe = (nextLaneToProbe + 1) % Self.laneCount }
    return nextLaneToProbe
  }

  /// Returns whether to tell the peer that its ports are open.
  mutating func receiveProbe(lane: UInt8) -> Bool {
    arrivals[lane] = receivedHeartbeatCount
    guard !isReportedOpen, doAllLanesArrive else { return false }
    isReportedOpen = true
    return true
  }

  /// Returns whether to tell the peer that its ports are blocked.
  mutating func receiveHeartbeat() -> Bool {
    receivedHeartbeatCount += 1
    guard isReportedOpen, !doAllLanesArrive else { return false }
    // Every lane must be seen again, since the firewall may now admit only some ports.
    arrivals.removeAll()
    isReportedOpen = false
    return true
  }

  private var doAllLanesArrive: Bool {
    arrivals.count == Int(Self.laneCount)
      && arrivals.values.allSatisfy { receivedHeartbeatCount - $0 <= Self.laneSilenceMax }
      && arrivals.values.contains { receivedHeartbeatCount - $0 <= Self.silenceMax }
  }
}
