// SPDX-License-Identifier: Apache-2.0

public import CIntrinsics

/// The consumer end of a single-producer, single-consumer ring, such as an AF_XDP RX ring.
///
/// The counterpart of `ProducerRing`. The consumer owns an entry from when it sees it until
/// `release()`.
///
/// Proof of safety: as for `ProducerRing`; this value is the only consumer.
@safe
public struct ConsumerRing<Entry: BitwiseCopyable>: ~Copyable {
  @usableFromInline let entries: UnsafeMutablePointer<Entry>
  /// The shared count of entries appended. Only the producer writes it.
  @usableFromInline let publishedProducer: UnsafeMutablePointer<UInt32>
  /// The shared count of entries released. Only the consumer writes it.
  @usableFromInline let publishedConsumer: UnsafeMutablePointer<UInt32>
  @usableFromInline let mask: UInt32

  /// Entries taken so far; runs ahead of `publishedConsumer` until `release()`.
  @usableFromInline var consumer: UInt32
  /// The last published cursor, kept locally as the other side could overwrite the shared word.
  @usableFromInline var released: UInt32
  /// The cached producer cursor. Never before `consumer` or more than `capacity` after `released`.
  @usableFromInline var producerSeen: UInt32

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
    self.consumer = unsafe cintrinsics_load_relaxed_32(consumer)
    released = self.consumer
    // Duplicates `refreshedReadyCount`, which Swift 6.2 does not allow an initialiser to call.
    let claimed = unsafe cintrinsics_load_acquire_32(producer) &- self.consumer
    producerSeen = self.consumer &+ min(claimed, capacity)
  }

  @inlinable
  public var capacity: UInt32 { mask &+ 1 }

  /// The number of entries consumed so far, modulo 2³².
  @inlinable
  public var cursor: UInt32 { consumer }

  /// The number of ready entries according to the cached cursor.
  @inlinable
  public var readyCountSeen: UInt32 { producerSeen &- consumer }

  /// Reloads the producer cursor and returns the number of ready entries.
  ///
  /// An invalid cursor is clamped to a full or empty ring, so no entry is read twice between calls
  /// to `release()`.
  @inlinable
  public mutating func refreshedReadyCount() -> UInt32 {
    let claimed = unsafe cintrinsics_load_acquire_32(publishedProducer) &- released
    producerSeen = released &+ max(min(claimed, capacity), consumer &- released)
    return readyCountSeen
  }

  /// Consumes the next entry, if any. Its slot is not reused until `release()`.
  @inlinable
  public mutating func next() -> Entry? {
    if readyCountSeen == 0 {
      guard refreshedReadyCount() > 0 else { return nil }
    }
    let entry = unsafe entries[Int(consumer & mask)]
    consumer &+= 1
    return entry
  }

  /// Returns the number of ready entries up to `wanted`, reloading the producer cursor if needed.
  @inlinable
  @inline(__always)
  public mutating func ready(upTo wanted: UInt32) -> UInt32 {
    if readyCountSeen < wanted { _ = refreshedReadyCount() }
    return min(readyCountSeen, wanted)
  }

  /// A view of the next `ready(upTo:)` entries. Valid until `advance(by:)` and while the ring
  /// lives.
  @inlinable
  public var upcoming: RingEntries<Entry> {
    @inline(__always) get { unsafe RingEntries(entries: entries, mask: mask, first: consumer) }
  }

  /// Consumes `count` entries that were read through `upcoming`.
  @inlinable
  @inline(__always)
  public mutating func advance(by count: UInt32) {
    precondition(count <= readyCountSeen, "no more entries than are ready")
    consumer &+= count
  }

  /// Returns the slots of all consumed entries to the producer.
  @inlinable
  public mutating func release() {
    released = consumer
    unsafe cintrinsics_store_release_32(publishedConsumer, consumer)
  }
}
