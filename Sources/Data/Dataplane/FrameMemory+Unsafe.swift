// SPDX-License-Identifier: Apache-2.0

internal import CDPDK
internal import Glibc
public import Tables
internal import Wire
internal import XDP

/// A worker's packet buffer pool, made of 4 KiB chunks.
///
/// The free list is LIFO to keep the working set cached. `owner` records which queue's rings hold
/// each chunk, so that all can be reclaimed when a socket closes.
///
/// Proof of safety: `base` stays mapped while `memory` is retained. Addresses come from the free
/// list or from descriptors validated by `contains`, so their chunk indices are below `chunkCount`.
/// So are successors, which are indices of chunks in the same frame. `give` checks that the free
/// list never exceeds `chunkCount`.
@safe
public struct FrameMemory: ~Copyable {
  /// The owner value of a chunk that is free or held by the pipeline.
  static var nobody: UInt16 { .max }

  private let memory: MappedMemory
  let base: UnsafeMutableRawPointer
  public let chunkCount: Int
  /// Fill rings do not grow if fewer chunks than this would stay free.
  let fillFloor: Int
  /// A stack of `freeCount` chunk indices.
  private let free: UnsafeMutablePointer<UInt32>
  /// For each chunk, the `PortTable` slot of the queue that holds it, or `nobody`.
  private let owner: UnsafeMutablePointer<UInt16>
  /// For each chunk, the next chunk of its frame. Undefined for a frame's last chunk.
  private let successors: UnsafeMutablePointer<UInt32>
  /// The L4 ports of recent first fragments, so that later fragments get the same flow hash.
  private let fragmentPorts: UnsafeMutablePointer<FragmentPorts>
  public private(set) var freeCount: Int

  public init(memory: MappedMemory) {
    self.memory = memory
    unsafe base = memory.base
    chunkCount = memory.length / UMEM.chunkLength
    fillFloor = PacketBufferBudget.floor(of: chunkCount)
    unsafe free = .allocate(capacity: chunkCount)
    unsafe owner = .allocate(capacity: chunkCount)
    unsafe successors = .allocate(capacity: chunkCount)
    unsafe fragmentPorts = .allocate(capacity: 1)
    unsafe fragmentPorts.initialize(to: FragmentPorts())
    unsafe successors.initialize(repeating: 0, count: chunkCount)
    unsafe owner.initialize(repeating: FrameMemory.nobody, count: chunkCount)
    for chunk in 0..<chunkCount {
      unsafe (free + chunk).initialize(to: UInt32(chunkCount - 1 - chunk))
    }
    freeCount = chunkCount
  }

  deinit {
    unsafe free.deallocate()
    unsafe owner.deallocate()
    unsafe successors.deallocate()
    unsafe fragmentPorts.deallocate()
  }

  /// Returns the flow hash of any frame, including fragments.
  @inline(never)
  func flowHash(of frame: Frame) -> UInt32 {
    unsafe fragmentPorts.pointee.flowHash(bytes(of: frame))
  }

  /// Faults in the first 512 chunks. All chunks must still be free.
  ///
  /// Otherwise the first frames would stall, in a VM for up to 40 ms per huge page. Call on the
  /// worker's thread so that the pages come from its NUMA node.
  func prefault() {
    for chunk in 0..<min(chunkCount, 512) {
      unsafe base.storeBytes(of: 0, toByteOffset: chunk &* UMEM.chunkLength, as: UInt8.self)
    }
  }

  /// Allocates a chunk and returns its address, or nil if none is free.
  @inline(__always)
  public mutating func take() -> UInt32? {
    guard freeCount > 0 else { return nil }
    freeCount &-= 1
    return unsafe free[freeCount] &* UInt32(UMEM.chunkLength)
  }

  /// Frees the chunk that contains `address`.
  @inline(__always)
  public mutating func give(_ address: UInt32) {
    precondition(freeCount < chunkCount, "a chunk is given back once")
    let chunk = address / UInt32(UMEM.chunkLength)
    unsafe owner[Int(chunk)] = FrameMemory.nobody
    unsafe free[freeCount] = chunk
    freeCount &+= 1
  }

  /// Frees all chunks of a frame.
  @inline(__always)
  public mutating func give(_ frame: Frame) {
    guard frame.length <= Frame.singleBufferLengthMax else { return freeChain(frame) }
    give(frame.address)
  }

  /// Allocates one chunk per frame. Enough must be free, and the lengths must be set and at most
  /// `Frame.singleBufferLengthMax`.
  ///
  /// Short frames are staggered over 32 offsets. At equal page offsets they would compete for one
  /// 8- or 12-way L1 cache set and miss in every stage.
  @inline(__always)
  mutating func takeChunks(for batch: inout Batch) {
    let (numbers, free) = unsafe (self.free, freeCount)
    precondition(batch.count <= free, "a chunk for each frame")
    for row in batch.rows {
      let chunk = unsafe numbers[free &- 1 &- row]
      let lines = batch.frames[row].length <= 1600 ? chunk & 31 : 0
      batch.frames[row].address =
        chunk &* UInt32(UMEM.chunkLength) &+ UInt32(UMEM.headroom) &+ lines &* 64
    }
    freeCount = free &- batch.count
  }

  /// Frees a range of single-buffer frames.
  @inline(__always)
  mutating func giveChunks(of batch: inout Batch, _ rows: Range<Int>) {
    let (numbers, owners, free) = unsafe (self.free, owner, freeCount)
    precondition(rows.count <= chunkCount &- free, "a chunk is given back once")
    for row in rows {
      let chunk = batch.frames[row].address / UInt32(UMEM.chunkLength)
      unsafe owners[Int(chunk)] = FrameMemory.nobody
      unsafe numbers[free &+ row &- rows.lowerBound] = chunk
    }
    freeCount = free &+ rows.count
  }

  /// Moves up to `count` free chunks onto the fill ring of the queue in `slot`.
  @inline(__always)
  mutating func take(upTo count: UInt32, for slot: UInt16, onto ring: inout ProducerRing<UInt64>) {
    let free = freeCount
    let taken = min(ring.room(for: count), UInt32(clamping: free))
    let entries = ring.upcoming
    let (numbers, owners) = unsafe (self.free, owner)
    for place in 0..<Int(taken) {
      let chunk = unsafe numbers[free &- 1 &- place]
      entries[place] = UInt64(chunk) &* UInt64(UMEM.chunkLength)
      unsafe owners[Int(chunk)] = slot
    }
    freeCount = free &- Int(taken)
    ring.advance(by: taken)
  }

  /// Frees the chunks on a completion ring and returns their count.
  ///
  /// Out-of-bounds addresses, which would be a kernel bug, are skipped.
  @inline(__always)
  mutating func giveAll(from ring: inout ConsumerRing<UInt64>) -> Int {
    let ready = ring.ready(upTo: ring.capacity)
    let entries = ring.upcoming
    var free = freeCount
    let (numbers, owners, all) = unsafe (self.free, owner, chunkCount)
    for place in 0..<Int(ready) {
      let address = entries[place]
      guard contains(address: address, length: 0) else { continue }
      precondition(free < all, "a chunk is given back once")
      let chunk = UInt32(truncatingIfNeeded: address) / UInt32(UMEM.chunkLength)
      unsafe owners[Int(chunk)] = FrameMemory.nobody
      unsafe numbers[free] = chunk
      free &+= 1
    }
    let count = free &- freeCount
    freeCount = free
    ring.advance(by: ready)
    return count
  }

  /// Exposes the allocator to the DPDK library for one call on behalf of `slot`. Call `resume`
  /// immediately afterwards.
  @unsafe @inline(__always)
  func chunks(for slot: UInt16) -> weft_dpdk_chunks {
    unsafe weft_dpdk_chunks(
      base: base.assumingMemoryBound(to: UInt8.self), free: free, owners: owner,
      successors: successors, free_count: UInt32(truncatingIfNeeded: freeCount), slot: slot)
  }

  /// Adopts the allocator state left by the DPDK library.
  @unsafe @inline(__always)
  mutating func resume(after chunks: weft_dpdk_chunks) { freeCount = Int(unsafe chunks.free_count) }

  /// Records which queue holds a chunk.
  @inline(__always)
  mutating func setOwner(of address: UInt32, _ slot: UInt16) {
    unsafe owner[Int(address / UInt32(UMEM.chunkLength))] = slot
  }

  /// Frees all chunks held by a closed queue and returns their count.
  mutating func reclaim(from slot: UInt16) -> Int {
    var count = 0
    for chunk in 0..<chunkCount where unsafe owner[chunk] == slot {
      give(UInt32(chunk * UMEM.chunkLength))
      count += 1
    }
    return count
  }

  /// Returns the next chunk of a chain. `chunk` must not be the last.
  @inline(__always)
  func successor(of chunk: UInt32) -> UInt32 { unsafe successors[Int(chunk)] }

  @inline(__always)
  func setSuccessor(of chunk: UInt32, to following: UInt32) {
    unsafe successors[Int(chunk)] = following
  }

  @inline(__always)
  func copyBytes(_ count: Int, from source: UInt32, to target: UInt32) {
    unsafe memcpy(base + Int(target), base + Int(source), count)
  }

  /// Whether a descriptor lies inside one chunk.
  @inline(__always)
  func contains(address: UInt64, length: UInt32) -> Bool {
    let chunkLength = UInt64(UMEM.chunkLength)
    return address < UInt64(chunkCount) &* chunkLength
      && (address & (chunkLength &- 1)) &+ UInt64(length) <= chunkLength
  }

  /// Returns the frame's first buffer. For a chain it has at least `UMEM.chunkLength -
  /// Frame.headStartMax` bytes.
  @inline(__always)
  @_lifetime(borrow self)
  public func bytes(of frame: Frame) -> Span<UInt8> {
    let start = unsafe (base + Int(frame.address)).assumingMemoryBound(to: UInt8.self)
    let span = unsafe Span(_unsafeStart: start, count: Int(frame.headLength))
    return unsafe _overrideLifetime(span, borrowing: self)
  }

  /// Loads eight bytes as a little-endian word. They must lie in the first buffer.
  @inline(__always)
  func word(of frame: Frame, at offset: Int) -> UInt64 {
    precondition(offset >= 0 && offset &+ 8 <= Int(frame.length), "eight bytes of the frame")
    let start = unsafe base + (Int(frame.address) &+ offset)
    return UInt64(littleEndian: unsafe start.loadUnaligned(as: UInt64.self))
  }

  /// Loads the first 40 bytes of a frame, which must be at least that long.
  @inline(__always)
  func leadingWords(of frame: Frame) -> HeaderWords {
    HeaderWords(
      word(of: frame, at: 0), word(of: frame, at: 8), word(of: frame, at: 16),
      word(of: frame, at: 24), word(of: frame, at: 32))
  }

  /// The whole pool as one span, for batched encryption and decryption.
  @inline(__always)
  var allBytes: MutableSpan<UInt8> {
    @_lifetime(&self)
    mutating get { mutableBytes(at: 0, length: chunkCount &* UMEM.chunkLength) }
  }

  /// Returns a span that is not bounds-checked against the pool.
  @inline(__always)
  @_lifetime(&self)
  public mutating func mutableBytes(at address: UInt32, length: Int) -> MutableSpan<UInt8> {
    let start = unsafe (base + Int(address)).assumingMemoryBound(to: UInt8.self)
    let span = unsafe MutableSpan(_unsafeStart: start, count: length)
    return unsafe _overrideLifetime(span, mutating: &self)
  }
}
