// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Telemetry

/// A GSO packet passes the stages once, and is cut only if it must be: before outer headers or a
/// cipher, for a flood, and for a port without GSO.
extension Worker {
  /// Carries the batch's one packet to its end; returns the number of frames that it stands for.
  @inline(never)
  mutating func serve(_ offload: Offload, of slot: UInt16, snapshot: ForwardingSnapshot) -> Int {
    let (packet, count) = (batch.frames[0], offload.segmentCount)
    batch.offload = nil
    // It was counted as one.
    let rest = Transfer(count: count &- 1, bytes: offload.segments.bytes &- UInt64(packet.length))
    ports.noteReceived(rest, at: slot)
    guard !tracer.isArmed, !ports.hasFaults(slot) else {
      // Both are about frames.
      for first in stride(from: 0, to: count, by: Batch.capacity) {
        let lost = cut(packet, offload, from: first)
        if lost > 0 { countLost(lost) }
        _ = serveApart(slot, snapshot: snapshot)
      }
      memory.give(packet)
      return count
    }
    counters.begin()
    counters.add(UInt64(count), to: WorkerCounter.received.rawValue)
    batch.begin(from: Location(ports.port(of: slot)))
    decide(ports.vlanRole(of: slot), isFromUnderlay: false, Unobserved.self, snapshot: snapshot)
    dispose(packet, offload, snapshot: snapshot)
    counters.end()
    return count
  }

  private mutating func countLost(_ count: UInt64) {
    counters.begin()
    counters.add(count, to: WorkerCounter.received.rawValue)
    counters.add(count, to: WorkerCounter.index(of: .noFrameForCopy))
    counters.end()
  }

  /// Carries out the verdict of row 0 for all of the packet's segments.
  private mutating func dispose(_ packet: Frame, _ offload: Offload, snapshot: ForwardingSnapshot) {
    let (verdict, count) = (batch.verdicts[0], offload.segmentCount)
    let (origin, receiver) = (batch.origins[0], batch.destinationKeys[0])
    if let reason = verdict.dropReason {
      counters.add(UInt64(count), to: WorkerCounter.index(of: reason))
      return memory.give(packet)
    }
    let slot = verdict.isForPort ? ports.slot(for: Location(bits: verdict.bits).port) : .max
    if slot < PortTable.capacity, ports.send(packet, as: offload, slot, memory: &memory) {
      return counters.add(UInt64(count), to: WorkerCounter.sent.rawValue)
    }
    for first in stride(from: 0, to: count, by: Batch.capacity) {
      let lost = cut(packet, offload, from: first)
      counters.add(lost, to: WorkerCounter.index(of: .noFrameForCopy))
      for row in batch.rows {
        (batch.verdicts[row], batch.origins[row]) = (verdict, origin)
        batch.destinationKeys[row] = receiver
      }
      deliver(isFromUnderlay: false, Unobserved.self, snapshot: snapshot)
    }
    memory.give(packet)
  }

  /// Makes the batch of the segments from number `first` on; returns how many found no chunk.
  private mutating func cut(_ packet: Frame, _ offload: Offload, from first: Int) -> UInt64 {
    let numbers = first..<min(first &+ Batch.capacity, offload.segmentCount)
    batch.count = 0
    for number in numbers {
      if let frame = memory.segment(number, of: packet, offload) { batch.append(frame) }
    }
    return UInt64(numbers.count &- batch.count)
  }
}
