// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Forwarding

/// Reads the frames that the tc programs have copied into a `PuntRing`, without a system call.
///
/// The frame that finds the worker asleep also goes to the doorbell, a packet socket that epoll
/// watches for new arrivals only. That copy just ends the sleep. The worker discards such copies in
/// batches, so that a wakeup costs one system call.
///
/// Proof of safety: `SharedAtomicWords.bytes` checks that a frame lies in the mapping. The tc
/// programs reuse its slots only after `release`, which follows the frame's transmission.
struct SparseRing: BitwiseCopyable {
  /// The wakeups after which the doorbell is emptied.
  private static var wakeupsPerDiscard: Int { 16 }
  /// The frames of one iteration, unless the backlog is long. If a worker forwarded all requests of
  /// a few clients at once, the two hosts would take turns instead of working at the same time.
  private static var batchMin: UInt64 { 12 }

  private let ring: PuntRing
  private let doorbell: CInt
  var progress: PuntProgress
  private var decoder: PacketDecoder
  /// The position of the next frame to convert.
  private var next: UInt64
  /// The position after the frames that the last `refill` has found.
  private var end: UInt64
  /// The position up to which frames must be forwarded before those of the bulk queue.
  private var barrier: UInt64 = 0
  /// The wakeups since the doorbell was last empty.
  private var wakeupCount: Int = 0

  init(doorbell: CInt, isUnderlay: Bool, backlogs: PuntBacklogs) {
    ring = backlogs.ring
    self.doorbell = doorbell
    progress = PuntProgress(backlogs)
    decoder = PacketDecoder(isUnderlay: isUnderlay)
    next = backlogs.drawn
    end = next
  }

  /// Looks for new frames once the known ones are consumed. Returns whether frames have arrived.
  ///
  /// Call once per iteration, so that consumed frames have been sent.
  @inline(__always)
  mutating func refill() -> Bool {
    progress.backlogs.release(upTo: next)
    guard next == end, !isDrained else { return false }
    // A quarter of a long backlog, so that a saturated worker gets full batches.
    let quarter: UInt64 = next &+ progress.backlogs.length / 4
    var count: UInt64 = 0
    while count < Self.batchMin || end < quarter, let record: PuntRing.Record = ring.record(at: end)
    {
      end = record.end
      count &+= 1
    }
    progress.recordRead(packetCount: count, upTo: end)
    return true
  }

  /// Makes `hasPassedBarrier` false until all frames that have their slots now have been drawn.
  mutating func setBarrier() { barrier = progress.backlogs.punted }

  var hasPassedBarrier: Bool { next >= barrier }

  var isDrained: Bool { ring.record(at: next) == nil }

  /// Prepares for a sleep. Returns false if a frame is waiting. Call between iterations.
  mutating func enterSleep() -> Bool {
    progress.backlogs.release(upTo: next)
    if wakeupCount >= Self.wakeupsPerDiscard { emptyDoorbell() }
    ring.requestWakeup()
    return isDrained
  }

  func leaveSleep() { ring.cancelWakeup() }

  mutating func recordWakeup() { wakeupCount &+= 1 }

  /// Frees the doorbell's packets, which refer to their senders' memory.
  mutating func emptyDoorbell() {
    if wakeupCount > 0, clinux_discard_segments(doorbell) { wakeupCount = 0 }
  }

  /// The ingress port of the next known frame, if any.
  var nextPort: PortIndex? { next == end ? nil : ring.record(at: next)?.port }

  /// Fills the batch with consecutive frames of one port. Returns their byte count.
  mutating func draw(
    into batch: inout Batch, memory: inout FrameMemory, losses: DriverDropCounter
  ) -> UInt64 {
    let port: PortIndex? = nextPort
    batch.count = 0
    while next != end, let record: PuntRing.Record = ring.record(at: next), record.port == port,
      batch.count < Batch.capacity, case nil = batch.offload
    {
      let offloads = clinux_offloads(
        flags: record.checksumStart == 0 ? 0 : 1, kind: record.segmentKind, header_length: 0,
        size: record.segmentSize, checksum_start: UInt16(record.checksumStart),
        checksum_offset: UInt16(record.checksumOffset))
      guard decoder.draw(buffer(of: record), offloads, &batch, &memory, losses) else { break }
      next = record.end
    }
    return batch.countBytes()
  }

  private func buffer(of record: PuntRing.Record) -> BorrowedBuffer {
    let slot: UnsafeMutablePointer<UInt8> = unsafe ring.words.bytes(
      at: ring.slotIndex(at: next), count: BorrowedBuffer.headroom &+ record.length)
    return unsafe BorrowedBuffer(start: slot + BorrowedBuffer.headroom, count: record.length)
  }
}
