// SPDX-License-Identifier: Apache-2.0

internal import CCiphers
internal import CIntrinsics
internal import CSodium
internal import Glibc
internal import Tables

/// The memory of `FrameKeys`: all key records, all long replay windows, and the lanes' windows.
///
/// Why this is sound: the creator provides `length` bytes that stay mapped while the table is used.
/// Slots are created only for indices below `FrameKeys.capacity`.
@safe
struct KeyTable: BitwiseCopyable {
  /// A multiple of the page size.
  static var recordsLength: Int { FrameKeys.capacity * KeySlot.recordLength }
  static var length: Int { lanesOffset + FrameKeys.capacity * KeySlot.laneWindowsLength }
  private static var lanesOffset: Int { recordsLength + FrameKeys.capacity * KeySlot.windowsLength }

  private let base: UnsafeMutableRawPointer

  @unsafe
  init(at base: UnsafeMutableRawPointer) { unsafe self.base = base }

  /// The index must be in range. The slot may be unused.
  @inline(__always)
  func slot(at place: UInt16) -> KeySlot {
    precondition(place < FrameKeys.capacity, "there is no such place")
    let windows = unsafe base + KeyTable.recordsLength + Int(place) * KeySlot.windowsLength
    return unsafe KeySlot(
      record: base + Int(place) * KeySlot.recordLength, windows: windows,
      laneWindows: base + KeyTable.lanesOffset + Int(place) * KeySlot.laneWindowsLength)
  }

  /// Returns `.none` for an unused or out-of-range index.
  @inline(__always)
  func attributes(at place: UInt16) -> KeyAttributes {
    place < FrameKeys.capacity ? slot(at: place).attributes : .none
  }
}

/// One entry of a `KeyTable`: a record with the key and its counters, and its replay windows.
///
/// The record holds the direction's subkey for secretbox and the expanded key for AES-256-GCM. An
/// unused slot is all zero. The counters of each `PacketSequence` have their own cache line.
///
/// Why this is sound: `KeyTable` creates only in-range slots, each with `recordLength`,
/// `windowsLength` and `laneWindowsLength` bytes. All offsets stay within these and are naturally
/// aligned. A library whose expanded key exceeds `CCIPHERS_KEY_ROOM` is rejected.
@safe
struct KeySlot: BitwiseCopyable {
  /// A multiple of the cache line size.
  static var recordLength: Int { floodedOffset + 64 }
  /// One window each for lane 0 and fragmentable datagrams. ESP uses only the first.
  static let windowsLength = 2 * SharedReplayWindow.length
  /// The windows of the other lanes, in whole pages that are committed on first use.
  static var laneWindowsLength: Int {
    EncryptedPacketLayout.laneCount * SharedReplayWindow.shortLength
  }

  private static let saltOffset = 8
  private static let keyOffset = 64
  private static var keyLength: Int { Int(CCIPHERS_KEY_ROOM) }
  private static var wordsOffset: Int { keyOffset + keyLength }
  private static var floodedOffset: Int { wordsOffset + PacketSequence.count * 64 }

  /// The words that workers write.
  private enum CounterField: Int {
    case nextNumber, sealedShort, sealedLong, opened, notAuthentic, replayed, newest, bytes
  }

  /// The memory that holds the key, its salt and its counters.
  private let record: UnsafeMutableRawPointer
  /// The replay windows of lane 0 and of fragmentable datagrams.
  private let windows: UnsafeMutableRawPointer
  private let laneWindows: UnsafeMutableRawPointer

  @unsafe
  @inline(__always)
  init(
    record: UnsafeMutableRawPointer, windows: UnsafeMutableRawPointer,
    laneWindows: UnsafeMutableRawPointer
  ) {
    unsafe self.record = record
    unsafe self.windows = windows
    unsafe self.laneWindows = laneWindows
  }

  // MARK: Key

  /// The 32-byte key, or the expanded key for AES-256-GCM.
  @unsafe
  @inline(__always)
  var key: UnsafePointer<UInt8> {
    unsafe UnsafePointer((record + KeySlot.keyOffset).assumingMemoryBound(to: UInt8.self))
  }

  /// The first 4 bytes of nonces.
  @inline(__always)
  var salt: UInt32 { unsafe record.load(fromByteOffset: KeySlot.saltOffset, as: UInt32.self) }

  /// Whether any key or salt byte is nonzero.
  var hasSecrets: Bool {
    (KeySlot.saltOffset..<KeySlot.keyOffset + KeySlot.keyLength).contains {
      unsafe record.load(fromByteOffset: $0, as: UInt8.self) != 0
    }
  }

  // MARK: Lifecycle

  /// Loaded with acquire ordering, so the key is readable if the slot is in use.
  @inline(__always)
  var attributes: KeyAttributes {
    let word = unsafe record.assumingMemoryBound(to: UInt64.self)
    return KeyAttributes(bits: unsafe cintrinsics_load_acquire_64(word))
  }

  private func publish(_ attributes: KeyAttributes) {
    let word = unsafe record.assumingMemoryBound(to: UInt64.self)
    unsafe cintrinsics_store_release_64(word, attributes.bits)
  }

  /// Stores a key and publishes the slot.
  func fill(_ key: FrameKey, _ firstNumbers: FrameKeys.InitialSequenceNumbers) {
    // Where the limit on locked memory forbids it, the key may be swapped out.
    unsafe mlock(record, KeySlot.wordsOffset)
    unsafe key.secret.withBytes { bytes in
      let place = unsafe record + KeySlot.keyOffset
      if key.suite == .aes256gcm {
        unsafe cciphers_aes256gcm_expand(bytes, place)
      } else {
        unsafe place.copyMemory(from: bytes, byteCount: SessionKey.length)
      }
    }
    unsafe key.salt.withBytes { bytes in
      unsafe (record + KeySlot.saltOffset).copyMemory(from: bytes, byteCount: 4)
    }
    unsafe cintrinsics_store_relaxed_64(
      word(.nextNumber, PacketSequence(lane: 0)), firstNumbers.unfragmentable)
    unsafe cintrinsics_store_relaxed_64(word(.nextNumber, .fragmentable), firstNumbers.fragmentable)
    for (sequence, first) in zip(PacketSequence.all, key.firstNumbers ?? []) where first > 0 {
      unsafe cintrinsics_store_relaxed_64(word(.nextNumber, sequence), first)
      guard !key.isEncrypting else { continue }
      window(of: sequence).reject(below: first)
      unsafe cintrinsics_store_relaxed_64(word(.newest, sequence), first - 1)
    }
    publish(KeyAttributes(key))
  }

  /// Returns the first number that has been neither sent nor accepted. For a transmit key, uses up
  /// that number and all later ones in the same atomic step.
  func release(_ sequence: PacketSequence) -> UInt64 {
    var next: UInt64 = value(.nextNumber, sequence)
    guard attributes.seals else {
      return value(.opened, sequence) > 0 ? newest(of: sequence) + 1 : next
    }
    while true {
      let found: UInt64 = unsafe cintrinsics_compare_exchange_relaxed_64(
        word(.nextNumber, sequence), next, attributes.numberLimit)
      guard found != next else { return next }
      next = found
    }
  }

  /// Unpublishes the key and zeroes the slot.
  func clear() {
    let hasWindows = attributes.opens
    publish(.none)
    cintrinsics_fence_full()
    unsafe sodium_memzero(record, KeySlot.recordLength)
    guard hasWindows else { return }
    let areWholePages: Bool = KeySlot.windowsAreWholePages(of: MappedMemory.kernelPageLength)
    unsafe KeySlot.zero(windows, KeySlot.windowsLength, isWholePages: areWholePages)
    unsafe KeySlot.zero(
      laneWindows, KeySlot.laneWindowsLength,
      isWholePages: KeySlot.laneWindowsLength % MappedMemory.kernelPageLength == 0)
  }

  private static func zero(_ memory: UnsafeMutableRawPointer, _ length: Int, isWholePages: Bool) {
    // MADV_REMOVE frees the pages, which then read as zero.
    if isWholePages, unsafe madvise(memory, length, MADV_REMOVE) == 0 { return }
    unsafe memory.initializeMemory(as: UInt8.self, repeating: 0, count: length)
  }

  /// Returns whether each key's replay windows occupy whole pages.
  ///
  /// Only then may they be freed: the kernel rounds up, which would erase an adjacent key's replay
  /// state.
  static func windowsAreWholePages(of pageLength: Int) -> Bool {
    windowsLength % pageLength == 0 && KeyTable.recordsLength % pageLength == 0
  }

  // MARK: Sequence numbers

  /// Reserves consecutive sequence numbers and returns the first. Numbers from `limit` on must not
  /// be used.
  @inline(__always)
  func takeNumbers(_ count: Int, of sequence: PacketSequence, limit: UInt64) -> UInt64 {
    let counter = unsafe word(.nextNumber, sequence)
    // Do not advance an exhausted counter, so that it never wraps.
    guard unsafe cintrinsics_load_relaxed_64(counter) < limit else { return limit }
    return unsafe cintrinsics_fetch_add_relaxed_64(counter, UInt64(count))
  }

  /// Records a sequence number in the replay window. Returns false for a replay.
  @inline(__always)
  func accept(_ number: UInt64, of sequence: PacketSequence) -> Bool {
    window(of: sequence).accept(number)
  }

  @inline(__always)
  private func window(of sequence: PacketSequence) -> SharedReplayWindow {
    guard sequence.index == 0 || sequence == .fragmentable else {
      let offset: Int = Int(sequence.index) &* SharedReplayWindow.shortLength
      return unsafe SharedReplayWindow(at: laneWindows + offset, isShort: true)
    }
    let offset: Int = sequence == .fragmentable ? SharedReplayWindow.length : 0
    return unsafe SharedReplayWindow(at: windows + offset, isShort: false)
  }

  /// The highest accepted sequence number.
  @inline(__always)
  func newest(of sequence: PacketSequence) -> UInt64 { value(.newest, sequence) }

  // MARK: Counts

  @inline(__always)
  func recordEncrypted(short: UInt64, long: UInt64, bytes: UInt64, of sequence: PacketSequence) {
    add(short, to: .sealedShort, sequence)
    add(long, to: .sealedLong, sequence)
    add(bytes, to: .bytes, sequence)
  }

  func recordFlood() { unsafe cintrinsics_add_relaxed_64(floodedWord, 1) }

  /// Adds decryption results to the counters and raises `newest`.
  @inline(__always)
  func record(_ tally: DecryptionCounts, of sequence: PacketSequence) {
    add(tally.opened, to: .opened, sequence)
    add(tally.bytes, to: .bytes, sequence)
    add(tally.notAuthentic, to: .notAuthentic, sequence)
    add(tally.replayed, to: .replayed, sequence)
    let word = unsafe word(.newest, sequence)
    var current = unsafe cintrinsics_load_relaxed_64(word)
    while current < tally.newest {
      let found = unsafe cintrinsics_compare_exchange_relaxed_64(word, current, tally.newest)
      guard found != current else { return }
      current = found
    }
  }

  @inline(__always)
  private func add(_ count: UInt64, to word: CounterField, _ sequence: PacketSequence) {
    guard count > 0 else { return }
    unsafe cintrinsics_add_relaxed_64(self.word(word, sequence), count)
  }

  /// All zero for an unused slot.
  var counts: KeyUsageCounters {
    let attributes = attributes
    var counts = KeyUsageCounters()
    guard attributes.isInUse else { return counts }
    counts.flooded = unsafe cintrinsics_load_relaxed_64(floodedWord)
    for index in 0..<(attributes.isESP ? 1 : PacketSequence.count) {
      let sequence = PacketSequence(index: UInt8(index))
      let long: UInt64 = value(.sealedLong, sequence)
      counts.sealed &+= value(.sealedShort, sequence) &+ long
      counts.sealedLong &+= long
      counts.opened &+= value(.opened, sequence)
      if attributes.seals {
        counts.sealedBytes &+= value(.bytes, sequence)
      } else {
        counts.openedBytes &+= value(.bytes, sequence)
      }
      counts.notAuthentic &+= value(.notAuthentic, sequence)
      counts.replayed &+= value(.replayed, sequence)
      let next: UInt64 = min(value(.nextNumber, sequence), attributes.numberLimit)
      let newest: UInt64 = attributes.seals ? max(next, 1) - 1 : value(.newest, sequence)
      counts.newestNumber =
        sequence == .fragmentable ? max(counts.newestNumber, newest) : counts.newestNumber &+ newest
    }
    return counts
  }

  @inline(__always)
  private func value(_ word: CounterField, _ sequence: PacketSequence) -> UInt64 {
    unsafe cintrinsics_load_relaxed_64(self.word(word, sequence))
  }

  @unsafe
  @inline(__always)
  private var floodedWord: UnsafeMutablePointer<UInt64> {
    unsafe (record + KeySlot.floodedOffset).assumingMemoryBound(to: UInt64.self)
  }

  @unsafe
  @inline(__always)
  private func word(
    _ word: CounterField, _ sequence: PacketSequence
  ) -> UnsafeMutablePointer<UInt64> {
    let offset: Int = KeySlot.wordsOffset &+ Int(sequence.index) &* 64 &+ word.rawValue &* 8
    return unsafe (record + offset).assumingMemoryBound(to: UInt64.self)
  }
}

/// The decryption results for a group of packets with one key.
struct DecryptionCounts: BitwiseCopyable {
  var opened: UInt64 = 0
  /// The total length of the `opened` packets.
  var bytes: UInt64 = 0
  var notAuthentic: UInt64 = 0
  var replayed: UInt64 = 0
  /// The highest accepted sequence number, including earlier packets.
  var newest: UInt64

  @inline(__always)
  mutating func record(_ outcome: CryptoBatch.Outcome, length: UInt64) {
    switch outcome {
    case .done:
      opened &+= 1
      bytes &+= length
    case .replayed: replayed &+= 1
    default: notAuthentic &+= 1
    }
  }
}
