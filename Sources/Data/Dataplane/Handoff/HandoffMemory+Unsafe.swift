// SPDX-License-Identifier: Apache-2.0

internal import CIntrinsics
internal import Forwarding
internal import Glibc
public import Tables

/// A handoff ring entry. The frame's bytes are in the ring's chunk with the same index.
///
/// A frame longer than a chunk uses several identical consecutive entries.
struct HandoffEntry: BitwiseCopyable {
  /// The egress `PortIndex`.
  let port: UInt16
  let length: UInt32

  /// The number of ring entries that the frame uses.
  var chunkCount: UInt32 {
    max(1, (length &+ UInt32(HandoffMemory.chunkLength - 1)) / UInt32(HandoffMemory.chunkLength))
  }

  func length(ofChunk index: Int) -> Int {
    min(HandoffMemory.chunkLength, Int(length) &- index &* HandoffMemory.chunkLength)
  }
}

/// The rings that pass frames between workers, one path per ordered pair.
///
/// Frame memory is private to each worker, so frames are copied into and out of the ring's chunks.
/// Unused pages are never committed.
///
/// Proof of safety: a path is `pathLength` bytes of a mapping owned by this object, which every
/// `HandoffRings` retains. Each path has exactly one sender and one receiver.
@safe
public final class HandoffMemory: Sendable {
  /// Entries per ring.
  public static let capacity: UInt32 = 256
  static let chunkLength = 4096
  /// One page for the ring's indices and entries, plus one chunk per entry.
  private static let pathLength = 4096 + Int(capacity) * chunkLength
  // Layout of the first page: control words on separate cache lines, then the entries.
  private static let consumerOffset = 64
  private static let entriesOffset = 1024

  public let workerCount: Int
  let tables: SharedWorkerTables
  private let memory: MappedMemory

  public init(workerCount: Int, sharesLanes: Bool = false) throws(MemoryError) {
    self.workerCount = workerCount
    tables = try SharedWorkerTables(sharesLanes: sharesLanes)
    memory = try MappedMemory(
      length: HandoffMemory.length(workerCount: workerCount), name: "weft-hand-over")
  }

  /// Returns the size of the mapping in bytes.
  static func length(workerCount: Int) -> Int { workerCount * workerCount * pathLength }

  /// Returns the producer end of a ring. Call only once per pair.
  ///
  /// `wakeEvent` is the eventfd that wakes worker `to`.
  func sender(from: Int, to: Int, wakeEvent: CInt) -> HandoffSender {
    let base = unsafe path(from: from, to: to)
    let ring = unsafe ProducerRing<HandoffEntry>(
      entries: (base + HandoffMemory.entriesOffset).assumingMemoryBound(to: HandoffEntry.self),
      capacity: HandoffMemory.capacity, producer: base.assumingMemoryBound(to: UInt32.self),
      consumer: (base + HandoffMemory.consumerOffset).assumingMemoryBound(to: UInt32.self))
    return unsafe HandoffSender(
      ring: ring, chunks: base + 4096, doorbell: doorbell(of: to),
      place: from < to ? from : from - 1,
      wakeEvent: wakeEvent)
  }

  /// Returns the consumer end of a ring. Call only once per pair.
  func receiver(from: Int, to: Int) -> HandoffReceiver {
    let base = unsafe path(from: from, to: to)
    let ring = unsafe ConsumerRing<HandoffEntry>(
      entries: (base + HandoffMemory.entriesOffset).assumingMemoryBound(to: HandoffEntry.self),
      capacity: HandoffMemory.capacity, producer: base.assumingMemoryBound(to: UInt32.self),
      consumer: (base + HandoffMemory.consumerOffset).assumingMemoryBound(to: UInt32.self))
    return unsafe HandoffReceiver(ring: ring, chunks: base + 4096)
  }

  /// Returns a worker's doorbell, which occupies the unused path from that worker to itself.
  func doorbell(of worker: Int) -> HandoffDoorbell {
    precondition(worker < workerCount && workerCount <= 64, "a bit for each other worker")
    let start = unsafe memory.base + worker * (workerCount + 1) * HandoffMemory.pathLength
    return unsafe HandoffDoorbell(word: start.assumingMemoryBound(to: UInt64.self))
  }

  /// Returns how many entries a ring has been given and how many were taken, modulo 2³².
  func cursors(from: Int, to: Int) -> (produced: UInt32, consumed: UInt32) {
    let base = unsafe path(from: from, to: to)
    let producer = unsafe base.assumingMemoryBound(to: UInt32.self)
    let consumer = unsafe (base + Self.consumerOffset).assumingMemoryBound(to: UInt32.self)
    return unsafe (cintrinsics_load_acquire_32(producer), cintrinsics_load_acquire_32(consumer))
  }

  /// Frees the chunks of the empty rings to and from a worker that has stopped, and to which
  /// nobody hands frames. The cursors stay, unless they were only read and are still zero.
  func releasePaths(of worker: Int) {
    guard MappedMemory.kernelPageLength == MappedMemory.pageLength else { return }
    for other in 0..<workerCount where other != worker {
      for (from, to) in [(other, worker), (worker, other)] {
        let (produced, consumed): (UInt32, UInt32) = cursors(from: from, to: to)
        guard produced == consumed else { continue }
        let kept: Int = produced == 0 ? 0 : MappedMemory.pageLength
        unsafe madvise(path(from: from, to: to) + kept, Self.pathLength - kept, MADV_REMOVE)
      }
    }
  }

  private func path(from: Int, to: Int) -> UnsafeMutableRawPointer {
    precondition(from < workerCount && to < workerCount && from != to, "two of the workers")
    return unsafe memory.base + (from * workerCount + to) * HandoffMemory.pathLength
  }
}
