// SPDX-License-Identifier: Apache-2.0

/// Finds the flows that fill a queue: the largest flows of its largest senders.
///
/// Slowing down only those flows gives each container an equal share of one FIFO, however many
/// connections it opens. Senders and flows whose hashes collide count as one.
struct HeavyFlows: ~Copyable {
  /// Recent traffic, in units of 64 bytes.
  private typealias Volume = UInt32

  /// About 0.5 Mbit/s. A slower sender has not built the queue, even if it is the only one left.
  private static var volumeMin: Volume { 96 }

  /// The pause after a signal to a flow that has half of its queue's traffic, in nanoseconds.
  private static var pauseAtHalf: UInt64 { 800_000_000 }

  /// Indexed by queue, and aged like `flows`.
  private var totals = [16 of Volume](repeating: 0)
  /// Indexed by queue.
  private var largestSenders = [16 of Volume](repeating: 0)
  private var senders = [512 of Volume](repeating: 0)
  /// Indexed like `senders`, and aged like `flows`.
  private var allFlows = [512 of Volume](repeating: 0)
  private var largestFlows = [512 of Volume](repeating: 0)
  private var flows = [2048 of Volume](repeating: 0)
  /// Indexed like `senders`.
  private var pauseEnds = [512 of UInt64](repeating: 0)
  private var time: UInt64 = 0

  /// Halves the flows' volumes every 2²⁶ ns (67 ms). Senders are remembered four times as long, so
  /// that a single stream, which recovers slowly from a signal, can make up for its deficit.
  mutating func age(at now: UInt64) {
    let epoch: UInt64 = exchange(&time, with: now) >> 26
    let shift = Volume(min(now >> 26 &- epoch, 31))
    guard shift > 0 else { return }
    let senderShift = Volume(min(now >> 28 &- epoch >> 2, 31))
    for index in 0..<16 {
      largestSenders[index] &>>= senderShift
      totals[index] &>>= shift
    }
    for index in 0..<512 {
      senders[index] &>>= senderShift
      allFlows[index] &>>= shift
      largestFlows[index] &>>= shift
    }
    for index in 0..<2048 { flows[index] &>>= shift }
  }

  /// Counts a packet, and returns whether its flow is heavy.
  mutating func add(_ packet: QueuedPacket, to queue: Int) -> Bool {
    let (sender, flow): (Int, Int) = Self.indices(of: packet, in: queue)
    let volume = Volume(truncatingIfNeeded: packet.length / 64 &+ 1)
    totals[queue] &+= volume
    senders[sender] &+= volume
    allFlows[sender] &+= volume
    flows[flow] &+= volume
    largestFlows[sender] = max(largestFlows[sender], min(flows[flow], allFlows[sender]))
    let largest: Volume = max(largestSenders[queue], senders[sender])
    largestSenders[queue] = largest
    let isStillSending: Bool = allFlows[sender] >= max(Self.volumeMin, senders[sender] / 16)
    return isStillSending && senders[sender] >= largest &- largest / 16
      && flows[flow] >= largestFlows[sender] / 2
  }

  /// Whether the volumes have yet to show how the packet's sender has responded to a signal.
  ///
  /// Further signals would take a single stream far below its share, for many seconds. A sender
  /// with three quarters of the traffic is in no such danger.
  ///
  /// Mutating, because the compiler copies all tables for a method that only reads.
  mutating func awaitsResponse(to packet: QueuedPacket, in queue: Int) -> Bool {
    let sender: Int = Self.indices(of: packet, in: queue).sender
    return time < pauseEnds[sender] && allFlows[sender] < totals[queue] &- totals[queue] / 4
  }

  /// The pause shrinks with the square of the flow's share, because small flows are more numerous
  /// and recover sooner.
  mutating func recordSignal(to packet: QueuedPacket, in queue: Int) {
    let (sender, flow): (Int, Int) = Self.indices(of: packet, in: queue)
    let sixteenths: UInt64 = min(UInt64(flows[flow]) &* 16 / UInt64(max(totals[queue], 1)), 8)
    pauseEnds[sender] = time &+ Self.pauseAtHalf / 64 &* sixteenths &* sixteenths
  }

  private static func indices(of packet: QueuedPacket, in queue: Int) -> (sender: Int, flow: Int) {
    let factor: UInt64 = 0x9E37_79B9_7F4A_7C15
    let key: UInt64 = (packet.sender &* 16 &+ UInt64(truncatingIfNeeded: queue)) &* factor
    return (Int(key >> 55), Int(((key ^ UInt64(packet.flow)) &* factor) >> 53))
  }
}

/// What congestion control needs to know about a frame or GSO packet.
struct QueuedPacket: BitwiseCopyable {
  /// Identifies the container or, for an envelope in transit, the source peer.
  let sender: UInt64
  let flow: UInt16
  let length: Int
  let frameCount: Int
}
