// SPDX-License-Identifier: Apache-2.0

import CLaboratory
import HostNetwork

/// Watches how long the tunnel's packets are at a host's end of the wire, where tcpdump would: on
/// their way out after GSO, on their way in after GRO.
struct PacketTap {
  private let task: PinnedTask<Int64>

  /// Begins at once, and ends at a moment of `Stopwatch`.
  init(at side: TwoHostTopology.Side, isOutgoing: Bool, until end: UInt64) {
    let interface: Int32 = side.wire.index.rawValue
    task = PinnedTask(in: side.host, core: nil) {
      claboratory_longest_packet(interface, isOutgoing, end)
    }
  }

  /// Waits for its end, and gives the bytes of the longest frame; 0 if there was none.
  func longest() throws -> Int {
    let result: Int64 = try task.wait()
    guard result >= 0 else {
      throw ScenarioError(.failed, "stream: a packet socket on the wire: errno \(-result)")
    }
    return Int(result)
  }
}
