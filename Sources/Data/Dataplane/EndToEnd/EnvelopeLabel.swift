// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Wire

/// Bytes 6 to 8 of an envelope, which tell relays how to queue it. The first two are not
/// authenticated, so that a relay can add a congestion mark:
///
///     DSCP 6 bits │ binary 10 │ ECN 2 bits │ lane 6 bits │ zeros 7 bits │ shared 1 bit
struct EnvelopeLabel: BitwiseCopyable {
  let lane: UInt8
  /// Whether the lane is one for short frames (`LanePlan`).
  let isShared: Bool
  var trafficClass: UInt8

  /// The label for a local frame. Workers have separate lanes even if the first hop has none.
  @inline(__always)
  init(for frame: Frame, _ record: EndpointRecord, _ io: inout StageResources) {
    let plan: LanePlan = record.lanes.lanesPerWorker > 0 ? record.lanes : .perWorker
    let chosen: Lane = io.lanes.lane(for: frame, plan, in: io.memory)
    (lane, isShared) = (chosen.number, plan.isShared(chosen))
    trafficClass = io.memory.outerClass(of: frame, copying: record.envelopeClassMask)
    // The frame keeps its own mark, and a relay may have to drop a marked envelope. So CE becomes
    // ECT(0), as in RFC 3168, section 9.1.1.
    if trafficClass & ecnMask == ecnMask { trafficClass &-= 1 }
  }

  @inline(__always)
  init(header: Span<UInt8>) {
    (lane, isShared) = (header[7] & 63, header[8] & 1 != 0)
    trafficClass = header[6] & ~ecnMask | header[7] >> 6
  }

  @inline(__always)
  @_lifetime(header: copy header)
  func write(into header: inout MutableSpan<UInt8>) {
    header[6] = trafficClass & ~ecnMask | 0x02
    header[7] = trafficClass << 6 | lane
    if isShared { header[8] |= 1 }
  }
}

extension EndpointRecord {
  /// The traffic class bits that an envelope may have on its way to the next hop.
  @inline(__always)
  var envelopeClassMask: UInt8 { overlay == .sleeve ? template.copiedClass : 0 }
}

extension FrameMemory {
  /// Returns nil unless the frame is an envelope.
  @inline(__always)
  func envelopeLabel(of frame: Frame) -> EnvelopeLabel? {
    let head: Span<UInt8> = bytes(of: frame)
    return EndToEndStage.isEnvelope(head) ? EnvelopeLabel(header: head) : nil
  }

  mutating func write(_ label: EnvelopeLabel, into envelope: Frame) {
    var header = mutableBytes(at: envelope.address, length: EthernetHeader.length)
    label.write(into: &header)
  }

  /// Clears an envelope's ECN field if the next hop would ignore it. Returns false if the envelope
  /// must be dropped, because it has a congestion mark that would be lost.
  @inline(__always)
  mutating func relabel(
    _ frame: Frame, for peer: EndpointIndex, _ snapshot: ForwardingSnapshot
  )
    -> Bool
  {
    guard var label = envelopeLabel(of: frame), label.trafficClass & ecnMask != 0,
      let record = snapshot.record(of: Location(peer)), record.envelopeClassMask & ecnMask == 0
    else { return true }
    guard label.trafficClass & ecnMask != ecnMask else { return false }
    label.trafficClass &= ~ecnMask
    write(label, into: frame)
    return true
  }
}
