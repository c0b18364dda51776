// SPDX-License-Identifier: Apache-2.0

/// The memory of a ring between two threads of this process. The cursors have separate cache lines
/// to avoid false sharing.
///
/// Proof of safety: the memory stays mapped for this object's lifetime. The caller must retain the
/// object while a half is in use, and may use only one `producerHalf` and one `consumerHalf` at a
/// time.
@safe
public final class RingMemory<Entry: BitwiseCopyable>: Sendable {
  private let memory: MappedMemory
  /// The number of entries, a power of two.
  public let capacity: UInt32

  /// Maps a ring of `capacity` entries, a power of two.
  public init(capacity: UInt32, name: String) throws(MemoryError) {
    precondition(capacity > 0 && capacity & (capacity - 1) == 0, "capacity is a power of two")
    let length = RingMemory.headerLength + Int(capacity) * MemoryLayout<Entry>.stride
    memory = try MappedMemory(length: length, name: name)
    self.capacity = capacity
  }

  public func producerHalf() -> ProducerRing<Entry> {
    unsafe ProducerRing(
      entries: entries, capacity: capacity, producer: producer, consumer: consumer)
  }

  public func consumerHalf() -> ConsumerRing<Entry> {
    unsafe ConsumerRing(
      entries: entries, capacity: capacity, producer: producer, consumer: consumer)
  }

  private static var headerLength: Int { 128 }
  private var producer: UnsafeMutablePointer<UInt32> {
    unsafe memory.base.assumingMemoryBound(to: UInt32.self)
  }
  private var consumer: UnsafeMutablePointer<UInt32> {
    unsafe (memory.base + 64).assumingMemoryBound(to: UInt32.self)
  }
  private var entries: UnsafeMutablePointer<Entry> {
    unsafe (memory.base + RingMemory.headerLength).assumingMemoryBound(to: Entry.self)
  }
}

/// A view of consecutive ring entries, for batch access without updating a cursor per entry.
///
/// The view stays in registers, whereas storing and reloading the cursor would dominate the
/// per-entry cost (`pipeline.stage.receive` and `pipeline.stage.send` in `pktbench`).
///
/// Proof of safety: as for `ProducerRing`; the caller keeps the ring alive, and indices are masked.
@safe
public struct RingEntries<Entry: BitwiseCopyable>: BitwiseCopyable {
  @usableFromInline let entries: UnsafeMutablePointer<Entry>
  @usableFromInline let mask: UInt32
  /// The ring cursor of the view's first entry, before masking.
  @usableFromInline let first: UInt32

  @inlinable
  @inline(__always)
  @unsafe
  init(entries: UnsafeMutablePointer<Entry>, mask: UInt32, first: UInt32) {
    unsafe self.entries = entries
    self.mask = mask
    self.first = first
  }

  /// The entry at an offset from the cursor. The caller must own it.
  @inlinable
  public subscript(place: Int) -> Entry {
    @inline(__always) get { unsafe entries[index(place)] }
    @inline(__always) nonmutating set { unsafe entries[index(place)] = newValue }
  }

  @inlinable
  @inline(__always)
  func index(_ place: Int) -> Int { Int((first &+ UInt32(truncatingIfNeeded: place)) & mask) }
}
