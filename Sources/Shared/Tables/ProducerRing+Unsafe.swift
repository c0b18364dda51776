// SPDX-License-Identifier: Apache-2.0

public import CIntrinsics

/// The producer end of a single-producer, single-consumer ring, such as an AF_XDP TX ring.
///
/// The shared consumer cursor is read with acquire ordering, and the producer cursor is published
/// with release ordering. Both are cached, because one atomic per entry would cost more than
/// forwarding a frame.
///
/// Cursors are free-running 32-bit counters, masked only for indexing. The ring is empty when they
/// are equal and full when they differ by the capacity, so no slot is wasted.
///
/// Proof of safety: the creator keeps the memory mapped while the ring is used and is its only
/// producer. Indices are masked, so all accesses are in bounds.
@safe
public struct ProducerRing<Entry: BitwiseCopyable>: ~Copyable {
  @usableFromInline let entries: UnsafeMutablePointer<Entry>
  /// The shared count of entries appended. Only the producer writes it.
  @usableFromInline let publishedProducer: UnsafeMutablePointer<UInt32>
  /// The shared count of entries released. Only the consumer writes it.
  @usableFromInline let publishedConsumer: UnsafeMutablePointer<UInt32>
  @usableFromInline let mask: UInt32

  /// Entries appended so far; runs ahead of `publishedProducer` until `publish()`.
  @usableFromInline var producer: UInt32
  /// The cached consumer cursor, within `capacity` before `producer`. A stale value only makes the
  /// ring look fuller.
  @usableFromInline var consumerSeen: UInt32

  /// Attaches to a shared ring at its current cursors.
  ///
  /// `capacity` must be a power of two, and the memory must stay mapped while the ring is used.
  @unsafe
  public init(
    entries: UnsafeMutablePointer<Entry>, capacity: UInt32,
    producer: UnsafeMutablePointer<UInt32>, consumer: UnsafeMutablePointer<UInt32>
  ) {
    precondition(capacity > 0 && capacity & (capacity - 1) == 0, "capacity is a power of two")
    unsafe self.entries = entries
    unsafe publishedProducer = producer
    unsafe publishedConsumer = consumer
    mask = capacity - 1
    self.producer = unsafe cintrinsics_load_relaxed_32(producer)
    // Duplicates `refreshedFreeCount`, which Swift 6.2 does not allow an initialiser to call.
    let outstanding = unsafe self.producer &- cintrinsics_load_acquire_32(consumer)
    consumerSeen = self.producer &- min(outstanding, capacity)
  }

  @inlinable
  public var capacity: UInt32 { mask &+ 1 }

  /// The number of entries appended so far, modulo 2³².
  @inlinable
  public var cursor: UInt32 { producer }

  /// A lower bound on the free slots, from the cached cursor.
  @inlinable
  public var freeCountSeen: UInt32 { capacity &- (producer &- consumerSeen) }

  /// An upper bound on the unconsumed entries, from the cached cursor.
  @inlinable
  public var outstandingCountSeen: UInt32 { producer &- consumerSeen }

  /// Reloads the consumer cursor and returns the number of free slots. An invalid cursor counts as
  /// a full ring.
  @inlinable
  public mutating func refreshedFreeCount() -> UInt32 {
    let outstanding = unsafe producer &- cintrinsics_load_acquire_32(publishedConsumer)
    consumerSeen = producer &- min(outstanding, capacity)
    return freeCountSeen
  }

  /// Returns the number of unconsumed entries, including unpublished ones.
  @inlinable
  public mutating func outstandingCount() -> UInt32 { capacity &- refreshedFreeCount() }

  /// Writes `entry` into the next free slot, or returns `false` if the ring is full.
  ///
  /// The other side sees nothing until `publish()`, so that a batch costs one release store.
  @inlinable
  public mutating func append(_ entry: Entry) -> Bool {
    if freeCountSeen == 0 {
      guard refreshedFreeCount() > 0 else { return false }
    }
    unsafe entries[Int(producer & mask)] = entry
    producer &+= 1
    return true
  }

  /// Returns the number of free slots up to `wanted`, reloading the consumer cursor if needed.
  @inlinable
  @inline(__always)
  public mutating func room(for wanted: UInt32) -> UInt32 {
    if freeCountSeen < wanted { _ = refreshedFreeCount() }
    return min(freeCountSeen, wanted)
  }

  /// A view of the next `room(for:)` slots. Valid until `advance(by:)` and while the ring lives.
  @inlinable
  public var upcoming: RingEntries<Entry> {
    @inline(__always) get { unsafe RingEntries(entries: entries, mask: mask, first: producer) }
  }

  /// Appends `count` entries that were written through `upcoming`.
  @inlinable
  @inline(__always)
  public mutating func advance(by count: UInt32) {
    precondition(count <= freeCountSeen, "no more entries than there is room for")
    producer &+= count
  }

  /// Makes all appended entries visible to the consumer.
  @inlinable
  public mutating func publish() {
    unsafe cintrinsics_store_release_32(publishedProducer, producer)
  }
}
