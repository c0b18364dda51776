// SPDX-License-Identifier: Apache-2.0

import CLaboratory
import HostNetwork
import Workloads

/// Measures tunnel packet sizes on a host's underlay as tcpdump would see them: after GSO on
/// egress, after GRO on ingress.
struct TunnelPacketSizeProbe {
  private let task: PinnedTask<Int64>

  /// Starts capturing until the `Stopwatch` time `end`.
  init(at side: TwoHostTopology.Side, isOutgoing: Bool, until end: UInt64) {
    let interface: Int32 = side.wire.index.rawValue
    task = PinnedTask(in: side.host, core: nil) {
      claboratory_longest_packet(interface, isOutgoing, end)
    }
  }

  /// Waits for the capture to finish. Returns the longest frame's length, or 0 if there was none.
  func longest() throws -> Int {
    let result: Int64 = try task.wait()
    guard result >= 0 else {
      throw ScenarioError(.failed, "stream: a packet socket on the wire: errno \(-result)")
    }
    return Int(result)
  }
}
