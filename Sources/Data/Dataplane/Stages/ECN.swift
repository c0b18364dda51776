// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Wire

// Propagates ECN between inner and outer headers (RFC 6040), and optionally copies DSCP outwards.
// `bpf/traffic_class.h` does the same. Sleeve does neither, because a datagram holds many frames.

extension FrameMemory {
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
  static func passMarks(_ batch: inout Batch, memory: inout FrameMemory) {
    for row in batch.rows where batch.markedRows &>> UInt64(truncatingIfNeeded: row) & 1 != 0 {
      let (frame, verdict): (Frame, Verdict) = (batch.frames[row], batch.verdicts[row])
      guard verdict == .undecided || verdict.relayed != nil,
        let inner = TrafficClass(memory.bytes(of: frame))
      else { continue }
      guard let new = inner.behind(batch.outerClasses[row]) else {
        batch.verdicts[row] = .drop(.congestionWithoutECN)
        continue
      }
      var head = memory.mutableBytes(at: frame.address, length: Int(frame.headLength))
      inner.replace(with: new, in: &head)
    }
    batch.markedRows = 0
  }
}
