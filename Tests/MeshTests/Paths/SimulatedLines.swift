// SPDX-License-Identifier: Apache-2.0

import Inet
import Mesh
import TestSupport

/// The delay and loss between the hosts of a `MachineNetwork`, and the packets that keys count.
struct SimulatedLines {
  struct Line {
    /// In each direction.
    var delay: Duration = MachineNetwork.latency
    var jitter: Duration = .zero
    /// The share of packets lost from the lower to the higher host.
    var loss: Double = 0
    /// The share of datagrams lost while frames use UDP on this line.
    var policedLoss: Double = 0
    /// The percentage of frames that are lost over UDP, while pings pass.
    var lostFramePercent: UInt64 = 0
    /// Longer packets are dropped without an ICMP error.
    var mtu = Int.max
  }

  /// A stream fills this host's uplink, whose queue grows until a packet is dropped.
  struct Queue {
    var delayMax: Duration
    var period: Duration
    var loss: Double
  }

  private var lines: [[UInt8]: Line] = [:]
  var queues: [UInt8: Queue] = [:]
  /// The lines on which frames used UDP in the last second.
  var loaded: Set<[UInt8]> = []
  /// By sender and receiver.
  var sentCounts: [[UInt8]: UInt64] = [:]
  var longCounts: [[UInt8]: UInt64] = [:]
  var receivedCounts: [[UInt8]: UInt64] = [:]
  var missedCounts: [[UInt8]: UInt64] = [:]
  private var random: SeededGenerator
  /// When the last TCP segment arrives, by sender and receiver.
  private var arrivals: [[UInt8]: MeshInstant] = [:]

  init(seed: UInt64) { random = SeededGenerator(seed: seed) }

  subscript(one: UInt8, other: UInt8) -> Line {
    get { lines[[one, other].sorted()] ?? Line() }
    set { lines[[one, other].sorted()] = newValue }
  }

  /// Returns nil if the datagram is lost.
  mutating func datagramDelay(from sender: UInt8, to receiver: UInt8, now: MeshInstant) -> Duration?
  {
    let policed =
      loaded.contains([sender, receiver].sorted()) ? self[sender, receiver].policedLoss : 0
    let (delay, isLost) = draw(from: sender, to: receiver, now: now)
    return isLost || (policed > 0 && uniform() < policed) ? nil : delay
  }

  /// A lost segment is retransmitted, and holds up the segments behind it.
  mutating func segmentDelay(from sender: UInt8, to receiver: UInt8, now: MeshInstant) -> Duration {
    let (delay, isLost) = draw(from: sender, to: receiver, now: now)
    let arrival = now.advanced(by: isLost ? delay * 3.5 + .milliseconds(50) : delay)
    arrivals[[sender, receiver]] = max(arrival, arrivals[[sender, receiver]] ?? arrival)
    return now.duration(to: arrivals[[sender, receiver]] ?? arrival)
  }

  private mutating func draw(
    from sender: UInt8, to receiver: UInt8, now: MeshInstant
  ) -> (delay: Duration, isLost: Bool) {
    let line = self[sender, receiver]
    var (delay, loss) = (line.delay + line.jitter * uniform(), sender < receiver ? line.loss : 0)
    if let queue = queues[sender] {
      let periods = MeshInstant(nanoseconds: 0).duration(to: now) / queue.period
      delay += queue.delayMax * (0.4 + 0.6 * (periods - periods.rounded(.down)))
      loss += queue.loss
    }
    return (delay, uniform() < loss)
  }

  private mutating func uniform() -> Double { .random(in: 0..<1, using: &random) }
}
