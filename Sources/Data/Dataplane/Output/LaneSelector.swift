// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Wire

/// Chooses each frame's lane, by remembering which flows send long frames (`LanePlan`).
///
/// A change of lane can reorder a flow. TCP restores the order, so a connection moves with its
/// first long frame. Any other flow keeps the lane of its first frame until it pauses for a whole
/// epoch. Flows whose hashes collide are in the same group of lanes.
struct LaneSelector: ~Copyable {
  /// Two frames of this length do not share a datagram.
  private static var longLength: UInt32 { 1024 }

  /// The worker whose lanes are used: this one, or the first worker of a queue that has moved.
  var worker: Int
  /// About a second, in steps of 2.
  private var epoch: UInt16 = 4
  /// The epoch of each TCP flow's last long frame.
  private var streams = [2048 of UInt16](repeating: 0)
  /// The epoch of each other flow's last frame, plus 1 if its first frame was long.
  /// Workers share this table, so that a flow keeps its group when it changes its worker.
  private let others: SharedAtomicWords
  /// Set when a TCP flow leaves a shared lane, whose open datagram should be sent first.
  var hasMovedFlow: Bool = false

  init(worker: Int, others: SharedAtomicWords) { (self.worker, self.others) = (worker, others) }

  @inline(__always)
  mutating func setTime(ticks: UInt64) { epoch = UInt16(truncatingIfNeeded: ticks >> 30) & ~1 }

  @inline(__always)
  mutating func lane(for frame: Frame, _ plan: LanePlan, in memory: borrowing FrameMemory) -> Lane {
    guard plan.lanesPerWorker > 1 else { return plan.lane(worker: worker, offset: 0) }
    return lane(ofFlow: frame, plan, in: memory)
  }

  /// The source peer has chosen an envelope's lane, since only that peer can see the flow.
  mutating func lane(for envelope: EnvelopeLabel, _ plan: LanePlan) -> Lane {
    plan.lane(worker: worker, continuing: envelope.lane, isShared: envelope.isShared)
  }

  @inline(never)
  private mutating func lane(
    ofFlow frame: Frame, _ plan: LanePlan, in memory: borrowing FrameMemory
  ) -> Lane {
    let transport: UInt8? = Self.transportProtocol(of: memory.bytes(of: frame))
    if transport == nil, let label = memory.envelopeLabel(of: frame) {
      return lane(for: label, plan)
    }
    let hash: UInt16 = EncapsulateStage.sourcePort(of: frame, in: memory)
    let index = Int(hash & 2047)
    var isLong: Bool = frame.length >= Self.longLength
    if transport == IPProtocol.tcp {
      let wasLong: Bool = epoch &- streams[index] <= 2
      if isLong { (streams[index], hasMovedFlow) = (epoch, hasMovedFlow || !wasLong) }
      isLong = isLong || wasLong
    } else {
      let last = UInt16(truncatingIfNeeded: others[index])
      // Another worker may already be in the next epoch.
      if epoch &+ 2 &- last & ~1 <= 4 { isLong = last & 1 != 0 }
      if last & ~1 != epoch { others[index] = UInt64(epoch | (isLong ? 1 : 0)) }
    }
    guard !isLong else { return plan.lane(worker: worker, flowHash: hash) }
    // The last two bytes of the source MAC address.
    let sender: UInt16 = UInt16(memory.word(of: frame, at: 4) >> 48).byteSwapped
    return plan.sharedLane(
      worker: worker, flowHash: hash, senderHash: sender, isUDP: transport == IPProtocol.udp)
  }

  /// Returns nil unless the frame is untagged IP.
  @inline(__always)
  private static func transportProtocol(of frame: Span<UInt8>) -> UInt8? {
    guard frame.count >= 34 else { return nil }
    switch frame.loadUInt16(at: 12) {
    case 0x0800: return frame[23]
    // 44 is the fragment header, which starts with the next header (RFC 8200, section 4.5).
    case 0x86DD: return frame[20] == 44 && frame.count > 54 ? frame[54] : frame[20]
    default: return nil
    }
  }
}
