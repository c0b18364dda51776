// SPDX-License-Identifier: Apache-2.0

/// How often a link is tested.
///
/// Each test is paid for every neighbour. So its pause grows with their number, which keeps the
/// cost of all links together as it is in a small mesh, up to a longest pause. Only the short
/// heartbeats of overlays, which show a death, come at the same pace in any mesh.
struct ProbeIntervals: Sendable, Equatable {
  /// How many neighbours the host has.
  var neighbourCount: Int = 0

  /// Between two heartbeats of VXLAN that are as long as a frame; nil: all of them are.
  var longHeartbeat: Duration? {
    neighbourCount > 4 ? pause(each: 1, within: 1...90) : nil
  }
  /// Between two heartbeats of a session with the feature `quiet`.
  var sessionHeartbeat: Duration { pause(each: 4, within: 30...180) }
  /// Between two checks of the length that sleeve uses.
  var lengthCheck: Duration { pause(each: 2, within: 15...120) }
  /// Between two tests of whether fragments arrive.
  var fragmentationTest: Duration { pause(each: 40, within: 300...3600) }
  /// Whether heartbeats leave together, and sleeve tests fragments only where it may carry frames.
  var isLargeMesh: Bool { neighbourCount > 8 }

  private func pause(each seconds: Int, within range: ClosedRange<Int>) -> Duration {
    .seconds(min(max(neighbourCount * seconds, range.lowerBound), range.upperBound))
  }
}
