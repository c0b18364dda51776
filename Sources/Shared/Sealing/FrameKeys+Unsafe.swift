// SPDX-License-Identifier: Apache-2.0

internal import CCiphers
internal import Glibc
internal import Synchronization
internal import Tables

/// The keys, counters and replay windows of all links, shared by the workers without locks.
///
/// One thread adds and removes keys. Any number of threads may use a key concurrently. No sequence
/// number is issued or accepted twice; see `SharedReplayWindow` for the reordering limit.
///
/// Why this is sound: `table` points into `memory`, which lives as long as this object. Shared
/// words are accessed only atomically. Key bytes are written only before `add` publishes a slot and
/// after `remove` withdraws it, when by contract no worker uses it. Spans stay valid during a call.
@safe
public final class FrameKeys: @unchecked Sendable {
  public static let capacity = 4096
  public static let none: UInt16 = .max

  /// The mapping that holds `table`. Both are nil if the mapping failed.
  private let memory: MappedMemory?
  private let table: KeyTable?
  private let freeSlots = Mutex(FreeSlots())
  private let hasAES: Bool

  private struct FreeSlots {
    /// The index of the first slot that has never held a key.
    var neverUsed = 0
    var returned: [UInt16] = []

    mutating func take() -> UInt16? {
      if let place = returned.popLast() { return place }
      guard neverUsed < FrameKeys.capacity else { return nil }
      defer { neverUsed += 1 }
      return UInt16(neverUsed)
    }
  }

  /// Maps the table. If that fails, no key can be added.
  ///
  /// Pages are committed on first use. Keys are excluded from core dumps and, if permitted, locked
  /// in memory.
  public convenience init() { self.init(hasAES: cciphers_has_aes()) }

  /// Passing false simulates a CPU without AES.
  init(hasAES: Bool) {
    self.hasAES = hasAES
    memory = try? MappedMemory(length: KeyTable.length, name: "frame-keys")
    guard let memory else {
      table = nil
      return
    }
    unsafe madvise(memory.base, KeyTable.length, MADV_DONTDUMP)
    table = unsafe KeyTable(at: memory.base)
  }

  deinit {
    for place in 0..<freeSlots.withLock({ $0.neverUsed }) { slot(at: UInt16(place))?.clear() }
  }

  // MARK: For the control plane

  /// Installs a key and returns its index. Returns nil if the table is full or the suite is
  /// unavailable.
  public func add(_ key: FrameKey) -> UInt16? {
    let first: UInt64 = key.layout == .esp ? 1 : 0
    return add(key, firstNumbers: InitialSequenceNumbers(unfragmentable: first, fragmentable: 0))
  }

  /// ESP uses only `unfragmentable`.
  struct InitialSequenceNumbers {
    var unfragmentable: UInt64 = 0
    var fragmentable: UInt64 = 0
  }

  /// Installs a key with custom initial sequence numbers.
  func add(_ key: FrameKey, firstNumbers: InitialSequenceNumbers) -> UInt16? {
    guard let table, hasAES || key.suite != .aes256gcm,
      let place = freeSlots.withLock({ $0.take() })
    else { return nil }
    table.slot(at: place).fill(key, firstNumbers)
    return place
  }

  /// Removes and zeroes a key. No worker may still be able to use it.
  public func remove(_ place: UInt16) {
    guard let slot = slot(at: place), slot.attributes.isInUse else { return }
    slot.clear()
    freeSlots.withLock { $0.returned.append(place) }
  }

  /// Returns a copy of the sleeve key at `place` for another data plane, which goes on from the
  /// present sequence numbers. Returns nil if the slot holds no such key.
  ///
  /// A transmit key encrypts nothing here afterwards, even if workers are using it. A receive key
  /// goes on working, so release it once no more packets arrive here.
  public func release(_ key: FrameKey, at place: UInt16) -> FrameKey? {
    guard key.layout == .sleeve, key.suite != .secretbox, let slot: KeySlot = slot(at: place),
      slot.attributes == KeyAttributes(key)
    else { return nil }
    return FrameKey(
      continuing: key.suite, isEncrypting: key.isEncrypting, identifier: key.identifier,
      secret: key.secret, salt: key.salt, firstNumbers: PacketSequence.all.map(slot.release))
  }

  /// Returns a key's counters, or zeros for an unused index.
  public func counts(of place: UInt16) -> KeyUsageCounters {
    slot(at: place)?.counts ?? KeyUsageCounters()
  }

  /// Returns nil if the index is out of range. The slot may be unused.
  func slot(at place: UInt16) -> KeySlot? {
    place < FrameKeys.capacity ? table?.slot(at: place) : nil
  }

  // MARK: For the workers

  /// Counts a frame in `KeyUsageCounters.flooded`.
  public func countFlood(for place: UInt16) { slot(at: place)?.recordFlood() }

  /// Encrypts the batch's pending packets in place and writes their sequence numbers and tags, plus
  /// SPI and IV for ESP.
  ///
  /// Packets with the same key and lane are numbered in batch order. Packets that fail are left
  /// unmodified.
  @_lifetime(memory: copy memory)
  public func seal(_ batch: inout CryptoBatch, in memory: inout MutableSpan<UInt8>) {
    guard let table else { return refuse(&batch) }
    unsafe memory.withUnsafeMutableBytes { bytes in
      unsafe CipherScratchMemory.withScratch { scratch in
        unsafe CryptoPass(table, bytes, scratch).seal(&batch)
      }
    }
  }

  /// Authenticates, replay-checks and decrypts the batch's pending packets in place.
  ///
  /// A packet's key identifier selects `key` or `formerKey`, with a secretbox key as the fallback.
  /// The payload of a failed packet must not be used.
  @_lifetime(memory: copy memory)
  public func open(_ batch: inout CryptoBatch, in memory: inout MutableSpan<UInt8>) {
    guard let table else { return refuse(&batch) }
    unsafe memory.withUnsafeMutableBytes { bytes in
      unsafe CipherScratchMemory.withScratch { scratch in
        unsafe CryptoPass(table, bytes, scratch).open(&batch)
      }
    }
  }

  private func refuse(_ batch: inout CryptoBatch) {
    for row in 0..<batch.count where batch.outcome(of: row) == .pending {
      batch.record(.keyMissing, of: row)
    }
  }
}

extension FrameKeys: CustomStringConvertible, CustomDebugStringConvertible, CustomReflectable {
  public var description: String { "FrameKeys(hidden)" }

  public var debugDescription: String { description }

  public var customMirror: Mirror { Mirror(self, children: []) }
}
