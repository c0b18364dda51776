// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Wire

// ECN passes between the outer and the inner header (RFC 6040), and DSCP outwards where that is
// asked for. `bpf/traffic_class.h` does the same. Datagrams of sleeve hold many frames, and go
// without either.

extension FrameMemory {
  /// Whether a frame may have something of its class to give to its outer header.
  @inline(__always)
  func mayPassClass(_ frame: Frame, by template: VXLANTemplate) -> Bool {
    frame.length >= 16 && UInt16(word(of: frame, at: 8) >> 48) & template.classProbe != 0
  }

  /// Gives the outer headers of a packet the `copied` bits of the class of the frame that begins
  /// `headerLength` bytes into it.
  @inline(never)
  mutating func copyClass(_ copied: UInt8, outwardsOf packet: Frame, headerLength: Int) {
    var head = mutableBytes(at: packet.address, length: Int(packet.headLength))
    passClass(copied, outwardsOf: &head, headerLength: headerLength)
  }
}

/// The same for a packet's first bytes; a frame with a tag gives nothing, as in the kernel's path.
@_lifetime(packet: copy packet)
func passClass(_ copied: UInt8, outwardsOf packet: inout MutableSpan<UInt8>, headerLength: Int) {
  guard let inner = TrafficClass(packet.span.extracting(droppingFirst: headerLength)),
    inner.offset == EthernetHeader.length, let outer = TrafficClass(packet.span)
  else { return }
  outer.replace(with: inner.bits & copied, in: &packet)
}

extension DecapStage {
  /// Whether an outer header of IPv4 says CE or ECT(1), which alone can change the inner one.
  @inline(__always)
  static func isMarked(_ packet: Frame, in memory: borrowing FrameMemory) -> Bool {
    packet.length >= 16 && memory.word(of: packet, at: 8) & 1 << 56 != 0
  }

  /// Keeps what the outer header of a row says, until the inner one can be read.
  static func recordMark(_ batch: inout Batch, _ row: Int, _ memory: borrowing FrameMemory) {
    guard isMarked(batch.frames[row], in: memory) else { return }
    recordMark(UInt8(memory.word(of: batch.frames[row], at: 8) >> 56), &batch, row)
  }

  /// The same for a traffic class that was read already.
  @inline(__always)
  static func recordMark(_ outer: UInt8, _ batch: inout Batch, _ row: Int) {
    guard outer & 1 != 0 else { return }
    batch.markedRows |= 1 &<< UInt64(truncatingIfNeeded: row)
    batch.outerClasses[row] = outer
  }

  /// Passes these marks on to the frames, once all of them are in clear.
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
