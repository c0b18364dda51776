// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Wire

// Propagates ECN between inner and outer headers (RFC 6040), and optionally copies DSCP outwards.
// `bpf/traffic_class.h` does the same. All frames in a sleeve datagram have one class.

/// The ECN bits of a traffic class. Both together are the congestion mark, CE (RFC 3168).
var ecnMask: UInt8 { 3 }

extension FrameMemory {
  /// Returns the traffic class for the outer header of a frame's or envelope's sleeve datagram.
  @inline(__always)
  func outerClass(of frame: Frame, copying copied: UInt8) -> UInt8 {
    guard copied != 0, frame.length >= 16 else { return 0 }
    let word: UInt64 = word(of: frame, at: 8)
    let isIPv4: Bool = word >> 32 & 0xF0_FFFF == 0x40_0008
    return copied & (isIPv4 ? UInt8(word >> 56) : trafficClass(of: frame))
  }

  @inline(never)
  private func trafficClass(of frame: Frame) -> UInt8 {
    TrafficClass(bytes(of: frame))?.bits ?? envelopeLabel(of: frame)?.trafficClass ?? 0
  }

  /// Sets CE in a frame or envelope. Returns false if it is not ECN-capable.
  mutating func markCongestion(in frame: Frame) -> Bool {
    guard trafficClass(of: frame) & ecnMask != 0 else { return false }
    passMark(ecnMask, to: frame)
    return true
  }

  /// Applies an outer ECN field to a frame or envelope that is ECN-capable.
  @inline(never)
  mutating func passMark(_ outer: UInt8, to frame: Frame) {
    if let inner = TrafficClass(bytes(of: frame)) {
      var head = mutableBytes(at: frame.address, length: Int(frame.headLength))
      inner.replace(with: inner.behind(outer), in: &head)
    } else if var label = envelopeLabel(of: frame), outer & ecnMask == ecnMask,
      label.trafficClass & ecnMask != 0
    {
      label.trafficClass |= ecnMask
      write(label, into: frame)
    }
  }

  /// A quick test for whether a frame may have ECN or DSCP bits to copy to the outer header.
  @inline(__always)
  func mayPassClass(_ frame: Frame, by template: VXLANTemplate) -> Bool {
    frame.length >= 16 && UInt16(word(of: frame, at: 8) >> 48) & template.classProbe != 0
  }

  /// Copies the `copied` bits of the traffic class from the inner frame at `headerLength` to the
  /// outer header.
  @inline(never)
  mutating func copyClass(_ copied: UInt8, outwardsOf packet: Frame, headerLength: Int) {
    var head = mutableBytes(at: packet.address, length: Int(packet.headLength))
    passClass(copied, outwardsOf: &head, headerLength: headerLength)
  }
}

/// Copies traffic class bits from the inner to the outer header. Skips VLAN-tagged frames, as the
/// kernel fast path does.
@_lifetime(packet: copy packet)
func passClass(_ copied: UInt8, outwardsOf packet: inout MutableSpan<UInt8>, headerLength: Int) {
  guard let inner = TrafficClass(packet.span.extracting(droppingFirst: headerLength)),
    inner.offset == EthernetHeader.length, let outer = TrafficClass(packet.span)
  else { return }
  outer.replace(with: inner.bits & copied, in: &packet)
}

extension DecapStage {
  /// Returns whether an outer IPv4 header has CE or ECT(1), the only values that affect the inner
  /// header.
  @inline(__always)
  static func isMarked(_ packet: Frame, in memory: borrowing FrameMemory) -> Bool {
    packet.length >= 16 && memory.word(of: packet, at: 8) & 1 << 56 != 0
  }

  /// Saves the outer ECN mark until the inner header is readable.
  static func recordMark(_ batch: inout Batch, _ row: Int, _ memory: borrowing FrameMemory) {
    guard isMarked(batch.frames[row], in: memory) else { return }
    recordMark(UInt8(memory.word(of: batch.frames[row], at: 8) >> 56), &batch, row)
  }

  @inline(__always)
  static func recordMark(_ outer: UInt8, _ batch: inout Batch, _ row: Int) {
    guard outer & 1 != 0 else { return }
    batch.markedRows |= 1 &<< UInt64(truncatingIfNeeded: row)
    batch.outerClasses[row] = outer
  }

  /// Applies the saved ECN marks to the inner frames. Runs after decryption.
  @inline(never)
  static func passMarks(
    _ batch: inout Batch, memory: inout FrameMemory, snapshot: ForwardingSnapshot
  ) {
    for row in batch.rows where batch.markedRows &>> UInt64(truncatingIfNeeded: row) & 1 != 0 {
      let verdict: Verdict = batch.verdicts[row]
      if verdict == .unpack {
        batch.markedDatagrams |= 1 &<< UInt64(truncatingIfNeeded: row)
      } else if verdict == .undecided || verdict.relayed != nil,
        snapshot.record(of: Location(bits: batch.origins[row]))?.ignoresMarks != true
      {
        memory.passMark(batch.outerClasses[row], to: batch.frames[row])
      }
    }
    batch.markedRows = 0
  }
}

extension Batch {
  /// Returns a sleeve datagram's outer traffic class if it can affect the records, and otherwise 0.
  @inline(__always)
  mutating func outerClass(ofDatagram row: Int) -> UInt8 {
    markedDatagrams &>> UInt64(truncatingIfNeeded: row) & 1 != 0 ? outerClasses[row] : 0
  }
}
