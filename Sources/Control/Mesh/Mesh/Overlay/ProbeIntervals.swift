// SPDX-License-Identifier: Apache-2.0

/// Link probe intervals, scaled with the number of neighbours to keep the total cost constant up to
/// a cap. The heartbeats that detect link failure are not scaled.
struct ProbeIntervals: Sendable, Equatable {
  static let fragmentationTestMax: Duration = .seconds(3600)

  var neighbourCount: Int = 0

  /// The interval between full-size VXLAN heartbeats; nil if all are full-size.
  var longHeartbeat: Duration? {
    neighbourCount > 4 ? pause(each: 1, within: 1...90) : nil
  }
  /// The TCP heartbeat interval under the `quiet` feature.
  var sessionHeartbeat: Duration { pause(each: 4, within: 30...180) }
  /// The interval between revalidations of sleeve's path MTU.
  var lengthCheck: Duration { pause(each: 2, within: 15...120) }
  /// The interval between fragmentation probes.
  var fragmentationTest: Duration {
    min(pause(each: 40, within: 300 ... .max), Self.fragmentationTestMax)
  }
  /// Whether the heartbeats of standby overlays are worth slowing.
  var slowsStandby: Bool { neighbourCount > 4 }
  /// Whether to align heartbeats across links and skip fragmentation probes on standby links.
  var isLargeMesh: Bool { neighbourCount > 8 }

  private func pause(each seconds: Int, within range: ClosedRange<Int>) -> Duration {
    .seconds(min(max(neighbourCount * seconds, range.lowerBound), range.upperBound))
  }
}
