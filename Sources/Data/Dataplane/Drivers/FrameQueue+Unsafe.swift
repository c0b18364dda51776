// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Wire

/// Frames that wait for the end of a breath, in their order, to leave by few system calls.
///
/// Proof of safety: `frames` has `capacity` elements as long as this value lives; places are
/// masked.
@safe
struct FrameQueue: ~Copyable {
  private static var capacity: Int { 2048 }

  private let frames: UnsafeMutablePointer<Frame>
  private var first: Int = 0
  private(set) var count: Int = 0

  init() { unsafe frames = .allocate(capacity: Self.capacity) }

  deinit { unsafe frames.deallocate() }

  /// The frame at a place below `count`; the oldest is at 0.
  subscript(place: Int) -> Frame { unsafe frames[(first &+ place) & (Self.capacity &- 1)] }

  /// Adds a frame, or says why not.
  @inline(__always)
  mutating func append(_ frame: Frame) -> DropReason? {
    guard count < Self.capacity else { return .transmitRingFull }
    unsafe frames[(first &+ count) & (Self.capacity &- 1)] = frame
    count &+= 1
    return nil
  }

  /// Adds the frames of a run, as far as there is room.
  @inline(never)
  mutating func append(_ run: TransmitRun, of batch: inout Batch) -> TransmitCounts {
    var transfer = TransmitCounts()
    for row in run.first..<batch.rows.upperBound {
      guard run.has(row, of: &batch), case nil = append(batch.frames[row]) else { break }
      transfer.count &+= 1
      transfer.bytes &+= UInt64(batch.frames[row].length)
    }
    return transfer
  }

  /// Forgets the oldest frames.
  mutating func removeFirst(_ removed: Int) {
    count &-= removed
    // From the start again, so that the rest of the memory stays untouched.
    first = count == 0 ? 0 : first &+ removed
  }

  /// The frames from a place on that can go as one GSO packet (GRO); nil if the first goes alone.
  ///
  /// With `isChecked` their checksums are verified, as a frame that is damaged has to stay so.
  func run(
    from start: Int, joinsUDP: Bool, isChecked: Bool, _ memory: borrowing FrameMemory
  ) -> CoalescedSegments? {
    let first = memory.bytes(of: self[start])
    guard start &+ 1 < count, !self[start].isChained, var run = CoalescedSegments(first),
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
    segmentsOf packet: Frame, _ offload: GSOMetadata, memory: inout FrameMemory
  ) -> UInt64 {
    for number in 0..<offload.segmentCount {
      if let frame = memory.segment(number, of: packet, offload) { _ = append(frame) }
    }
    memory.give(packet)
    return UInt64(offload.segmentCount &- count)
  }
}
