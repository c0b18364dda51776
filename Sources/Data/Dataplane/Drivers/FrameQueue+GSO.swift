// SPDX-License-Identifier: Apache-2.0

internal import Wire

/// Frames that wait, and GSO packets.
extension FrameQueue {
  /// The frames from a place on that can go as one GSO packet (GRO); nil if the first goes alone.
  ///
  /// With `isChecked` their checksums are verified, as a frame that is damaged has to stay so.
  func run(
    from start: Int, joinsUDP: Bool, isChecked: Bool, _ memory: borrowing FrameMemory
  ) -> SegmentRun? {
    let first = memory.bytes(of: self[start])
    guard start &+ 1 < count, !self[start].isChained, var run = SegmentRun(first),
      joinsUDP || !run.layout.isUDP
    else { return nil }
    for place in (start &+ 1)..<count {
      let next = memory.bytes(of: self[place])
      guard !self[place].isChained, let longer = run.continued(by: next, after: first) else {
        break
      }
      if isChecked {
        if run.count == 1, !Self.isSound(first, run.layout) { break }
        if !Self.isSound(next, run.layout) { break }
      }
      run = longer
    }
    return run.count > 1 ? run : nil
  }

  private static func isSound(_ frame: Span<UInt8>, _ layout: SegmentLayout) -> Bool {
    let pseudo = layout.pseudoSum(frame, dataLength: frame.count &- layout.headerLength)
    let sum = pseudo &+ longSum(frame.extracting(droppingFirst: layout.transport))
    return InternetChecksum.fold(sum) == .max
  }

  /// Adds the segments of a GSO packet to an empty queue, and frees the packet; returns how many
  /// found no chunk.
  mutating func append(
    segmentsOf packet: Frame, _ offload: Offload, memory: inout FrameMemory
  ) -> UInt64 {
    for number in 0..<offload.segmentCount {
      if let frame = memory.segment(number, of: packet, offload) { _ = append(frame) }
    }
    memory.give(packet)
    return UInt64(offload.segmentCount &- count)
  }
}
