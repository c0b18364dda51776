// SPDX-License-Identifier: Apache-2.0

/// Tracks whether sleeve datagrams from the lanes' UDP source ports arrive, in each direction, with
/// a peer that answers no `PortSurvey`.
///
/// A NAT or a firewall may admit only some source ports. While the ports are wanted, every
/// heartbeat is accompanied by a probe from the next lane's port. The ports count as open only
/// while all lanes' probes arrive.
struct LanePortMonitor: Sendable {
  static let laneCount: UInt8 = 64
  /// Heartbeats without any probe after which the ports count as blocked.
  private static let silenceMax: Int = 4
  /// The same for one lane: two rounds, so that a single lost probe changes nothing.
  private static let laneSilenceMax: Int = 2 * Int(laneCount) + silenceMax
  /// The seconds of bulk traffic between rounds. A full line may lose part of the first round.
  private static let roundPauses: [Int] = [0, 10, 100, 600]

  /// Whether the peer receives our probes from the UDP source ports of all lanes.
  var arePortsOpen: Bool = false {
    didSet { round = (0, 0, Self.laneCount) }
  }
  /// The round of probes of all lanes that is next, or in progress.
  private var round: (number: Int, delaySeconds: Int, probesLeft: UInt8) = (0, 0, laneCount)
  private var nextLaneToProbe: UInt8 = 0
  private var receivedHeartbeatCount: Int = 0
  /// The `receivedHeartbeatCount` at each lane's last probe from the peer.
  private var arrivals: [UInt8: Int] = [:]
  private var isReportedOpen: Bool = false

  /// Call for each second of bulk traffic. Returns how many lanes to probe at once.
  mutating func takeRoundProbes(countMax: UInt8) -> UInt8 {
    guard !arePortsOpen else { return 0 }
    guard round.delaySeconds == 0 else {
      round.delaySeconds -= 1
      return 0
    }
    let count: UInt8 = min(countMax, round.probesLeft)
    round.probesLeft -= count
    if round.probesLeft == 0 {
      let pause: Int = Self.roundPauses[min(round.number, Self.roundPauses.count - 1)]
      round = (round.number + 1, pause, Self.laneCount)
    }
    return count
  }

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
