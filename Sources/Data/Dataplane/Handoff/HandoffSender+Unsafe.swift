// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import Tables

/// The producer end of a handoff ring.
///
/// Proof of safety: the pointers are into a `HandoffMemory` that this value's owner retains. The
/// nth entry and its chunk are both at index n modulo the capacity, and the sender owns a chunk
/// while its entry is free.
@safe
struct HandoffSender: ~Copyable {
  private var ring: ProducerRing<HandoffEntry>
  private let chunks: UnsafeMutableRawPointer
  private let doorbell: HandoffDoorbell
  /// This ring's index at the receiver.
  private let place: Int
  private let wakeEventFD: CInt
  private var appendedEntryCount: UInt32
  private var publishedEntryCount: UInt32
  /// The value of `appendedEntryCount` at the last barrier.
  private var barrier: UInt32 = 0

  @unsafe
  init(
    ring: consuming ProducerRing<HandoffEntry>, chunks: UnsafeMutableRawPointer,
    doorbell: HandoffDoorbell, place: Int, wakeEvent: CInt
  ) {
    // An earlier worker with the same index may have used the ring.
    (appendedEntryCount, publishedEntryCount) = (ring.cursor, ring.cursor)
    self.ring = ring
    unsafe self.chunks = chunks
    self.doorbell = doorbell
    self.place = place
    wakeEventFD = wakeEvent
  }

  /// Copies a frame into the ring. Returns false if it does not fit entirely.
  mutating func append(
    _ frame: Frame, to port: UInt16, from memory: borrowing FrameMemory
  ) -> Bool {
    let entry = HandoffEntry(port: port, length: frame.length)
    let count = entry.chunkCount
    guard ring.room(for: count) == count else { return false }
    for index in 0..<Int(count) {
      let place = Int(appendedEntryCount & (HandoffMemory.capacity &- 1))
      unsafe memory.gather(
        frame, from: index &* HandoffMemory.chunkLength, count: entry.length(ofChunk: index),
        into: chunks + place &* HandoffMemory.chunkLength)
      appendedEntryCount &+= 1
      _ = ring.append(entry)
    }
    return true
  }

  mutating func setBarrier() { barrier = appendedEntryCount }

  mutating func hasPassedBarrier() -> Bool {
    let waitingCount: UInt32 = HandoffMemory.capacity &- ring.room(for: HandoffMemory.capacity)
    return waitingCount <= appendedEntryCount &- barrier
  }

  /// Publishes the appended frames and wakes the receiver if it sleeps.
  mutating func publish() {
    guard appendedEntryCount != publishedEntryCount else { return }
    publishedEntryCount = appendedEntryCount
    ring.publish()
    if doorbell.ring(place) { signal(wakeEventFD) }
  }
}

/// The consumer end of a handoff ring.
///
/// Proof of safety: as for `HandoffSender`. Lengths are written by a worker of this process and fit
/// the frame's entries.
@safe
struct HandoffReceiver: ~Copyable {
  private var ring: ConsumerRing<HandoffEntry>
  private let chunks: UnsafeMutableRawPointer
  private var takenEntryCount: UInt32

  @unsafe
  init(ring: consuming ConsumerRing<HandoffEntry>, chunks: UnsafeMutableRawPointer) {
    // An earlier worker with the same index may have used the ring.
    takenEntryCount = ring.cursor
    self.ring = ring
    unsafe self.chunks = chunks
  }

  /// Copies the next frame into `memory`. Returns nil if the ring is empty.
  ///
  /// All entries of a frame are published together.
  mutating func next(into memory: inout FrameMemory) -> HandoffFrame? {
    guard let entry = ring.next() else { return nil }
    let frame = memory.allocateFrame(length: Int(entry.length))
    for index in 0..<Int(entry.chunkCount) {
      if index > 0 { _ = ring.next() }
      let place = Int(takenEntryCount & (HandoffMemory.capacity &- 1))
      takenEntryCount &+= 1
      guard let frame else { continue }
      unsafe memory.scatter(
        chunks + place &* HandoffMemory.chunkLength, count: entry.length(ofChunk: index),
        into: frame, at: index &* HandoffMemory.chunkLength)
    }
    return HandoffFrame(port: entry.port, frame: frame)
  }

  /// Returns the consumed entries to the sender. Returns whether more frames are waiting.
  mutating func release() -> Bool {
    ring.release()
    return ring.refreshedReadyCount() > 0
  }
}

/// A frame that came from another worker.
struct HandoffFrame: BitwiseCopyable {
  /// The egress `PortIndex`.
  let port: UInt16
  /// The copy in this worker's memory; nil if no chunk was free.
  let frame: Frame?
}
