// SPDX-License-Identifier: Apache-2.0

internal import Glibc
public import Tables

/// A frame on its way from one worker to another; its bytes are in the chunk of the same place.
///
/// A frame longer than a chunk takes several places in a row, whose entries are the same.
struct HandoffEntry: BitwiseCopyable {
  /// The port the frame goes to.
  let port: UInt16
  /// Bytes of the frame.
  let length: UInt32

  /// The places it takes.
  var chunkCount: UInt32 {
    max(1, (length &+ UInt32(HandoffMemory.chunkLength - 1)) / UInt32(HandoffMemory.chunkLength))
  }

  /// The bytes in one of its places.
  func length(ofChunk index: Int) -> Int {
    min(HandoffMemory.chunkLength, Int(length) &- index &* HandoffMemory.chunkLength)
  }
}

/// The rings by which workers hand frames to each other, one for each pair and direction.
///
/// A worker owns its frame memory alone, so that a frame changes hands by being copied into a chunk
/// of the ring's and out of it again. Memory that is never used is never there.
///
/// Proof of safety: a path is `pathLength` bytes of a mapping that this object holds, and every
/// desk holds this object; of each path one desk has the sender and one the receiver.
@safe
public final class HandoffMemory: Sendable {
  /// Frames that a path holds, if they fit a chunk.
  public static let capacity: UInt32 = 256
  static let chunkLength = 4096
  /// A page for the ring and its words, a chunk for each entry.
  private static let pathLength = 4096 + Int(capacity) * chunkLength
  // Words of the first page, a cache line apart, and the entries behind them.
  private static let consumerOffset = 64
  private static let sleepOffset = 128
  private static let entriesOffset = 1024

  /// Workers that have paths to each other.
  public let workerCount: Int
  private let memory: MappedMemory

  /// Maps the paths between `workerCount` workers.
  public init(workerCount: Int) throws(MemoryError) {
    self.workerCount = workerCount
    memory = try MappedMemory(
      length: HandoffMemory.length(workerCount: workerCount), name: "weft-hand-over")
  }

  /// Bytes of the mapping between so many workers.
  static func length(workerCount: Int) -> Int { workerCount * workerCount * pathLength }

  /// The end of the path that `from` writes; taken once.
  ///
  /// - `wakeEvent`: signalled when `to` sleeps.
  func sender(from: Int, to: Int, wakeEvent: CInt) -> HandoffSender {
    let base = unsafe path(from: from, to: to)
    let ring = unsafe ProducerRing<HandoffEntry>(
      entries: (base + HandoffMemory.entriesOffset).assumingMemoryBound(to: HandoffEntry.self),
      capacity: HandoffMemory.capacity, producer: base.assumingMemoryBound(to: UInt32.self),
      consumer: (base + HandoffMemory.consumerOffset).assumingMemoryBound(to: UInt32.self))
    return unsafe HandoffSender(
      ring: ring, chunks: base + 4096,
      sleepWord: (base + HandoffMemory.sleepOffset).assumingMemoryBound(to: UInt64.self),
      wakeEvent: wakeEvent)
  }

  /// The end of the path that `to` reads; taken once.
  func receiver(from: Int, to: Int) -> HandoffReceiver {
    let base = unsafe path(from: from, to: to)
    let ring = unsafe ConsumerRing<HandoffEntry>(
      entries: (base + HandoffMemory.entriesOffset).assumingMemoryBound(to: HandoffEntry.self),
      capacity: HandoffMemory.capacity, producer: base.assumingMemoryBound(to: UInt32.self),
      consumer: (base + HandoffMemory.consumerOffset).assumingMemoryBound(to: UInt32.self))
    return unsafe HandoffReceiver(
      ring: ring, chunks: base + 4096,
      sleepWord: (base + HandoffMemory.sleepOffset).assumingMemoryBound(to: UInt64.self))
  }

  private func path(from: Int, to: Int) -> UnsafeMutableRawPointer {
    precondition(from < workerCount && to < workerCount && from != to, "two of the workers")
    return unsafe memory.base + (from * workerCount + to) * HandoffMemory.pathLength
  }
}
