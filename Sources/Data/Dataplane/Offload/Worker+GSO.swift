// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Telemetry

/// A GSO packet passes the stages once, and is cut only if it must be: before outer headers or a
/// cipher, for a flood, and for a port without GSO. `Sleeve/` has what is done with those that are
/// sealed or opened.
extension Worker {
  /// Whether one of the last 64 breaths drew a GSO packet of 32 KiB or more; those between have the
  /// stream's acknowledgements.
  var carriesStream: Bool { breathNumber &- streamBreath < 64 }

  /// Carries the batch's one packet to its end; returns the number of frames that it stands for.
  @inline(never)
  mutating func serve(_ offload: Offload, of slot: UInt16, snapshot: ForwardingSnapshot) -> Int {
    let (packet, count) = (batch.frames[0], offload.segmentCount)
    batch.offload = nil
    if offload.dataLength >= 1 << 15 { streamBreath = breathNumber }
    // It was counted as one.
    let rest = Transfer(count: count &- 1, bytes: offload.segments.bytes &- UInt64(packet.length))
    ports.noteReceived(rest, at: slot)
    // Traces and faults are about frames.
    let isApart: Bool = tracer.isArmed || ports.hasFaults(slot)
    let isFromUnderlay: Bool = ports.isUnderlay(slot)
    guard !isApart, !isFromUnderlay else {
      if isApart || !openJoined(packet, offload, of: slot, snapshot: snapshot) {
        for first in stride(from: 0, to: count, by: Batch.capacity) {
          let lost = cut(packet, offload, from: first, isSummed: !isFromUnderlay)
          if lost > 0 { countLost(lost) }
          _ = serveApart(slot, snapshot: snapshot)
        }
      }
      memory.give(packet)
      return count
    }
    counters.begin()
    counters.add(UInt64(count), to: WorkerCounter.received.rawValue)
    batch.begin(from: Location(ports.port(of: slot)))
    if isObserved {
      carryWatched(packet, offload, of: slot, snapshot: snapshot)
    } else {
      decide(ports.vlanRole(of: slot), isFromUnderlay: false, Unobserved.self, snapshot: snapshot)
      dispose(packet, offload, snapshot: snapshot)
    }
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
  mutating func dispose(_ packet: Frame, _ offload: Offload, snapshot: ForwardingSnapshot) {
    let (verdict, count) = (batch.verdicts[0], offload.segmentCount)
    let (origin, receiver, network) = (
      batch.origins[0], batch.destinationKeys[0], batch.networks[0]
    )
    if let reason = verdict.dropReason {
      counters.add(UInt64(count), to: WorkerCounter.index(of: reason))
      return memory.give(packet)
    }
    let slot = verdict.isForPort ? ports.slot(for: Location(bits: verdict.bits).port) : .max
    if slot < PortTable.capacity, ports.send(packet, as: offload, slot, memory: &memory) {
      return counters.add(UInt64(count), to: WorkerCounter.sent.rawValue)
    }
    if verdict.isForEndpoint, sealSegments(of: packet, offload, snapshot: snapshot) {
      return memory.give(packet)
    }
    for first in stride(from: 0, to: count, by: Batch.capacity) {
      let lost = cut(packet, offload, from: first, isSummed: true)
      counters.add(lost, to: WorkerCounter.index(of: .noFrameForCopy))
      for row in batch.rows {
        (batch.verdicts[row], batch.origins[row]) = (verdict, origin)
        (batch.destinationKeys[row], batch.networks[row]) = (receiver, network)
      }
      deliver(isFromUnderlay: false, Unobserved.self, snapshot: snapshot)
    }
    memory.give(packet)
  }

  /// Makes the batch of the segments from number `first` on; returns how many found no chunk.
  private mutating func cut(
    _ packet: Frame, _ offload: Offload, from first: Int, isSummed: Bool
  ) -> UInt64 {
    let numbers = first..<min(first &+ Batch.capacity, offload.segmentCount)
    batch.count = 0
    for number in numbers {
      guard let frame = memory.segment(number, of: packet, offload, isSummed: isSummed) else {
        continue
      }
      batch.append(frame)
    }
    return UInt64(numbers.count &- batch.count)
  }
}
