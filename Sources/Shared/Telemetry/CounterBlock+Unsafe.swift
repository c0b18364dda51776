// SPDX-License-Identifier: Apache-2.0

public import CIntrinsics

/// An array of 64-bit counters with one writer, protected by a seqlock.
///
/// The writer brackets related updates with `begin()` and `end()` and never waits. `values()`
/// retries until it reads a consistent set.
///
/// Proof of safety: the creator keeps the words mapped for the block's lifetime. Indices are
/// checked against `count` (for writes, only in debug builds), and every access is one aligned
/// word.
@safe
public struct CounterBlock: @unchecked Sendable {
  /// A seqlock sequence number, followed by the counters.
  @usableFromInline let words: UnsafeMutablePointer<UInt64>
  public let count: Int

  /// Returns the size in words of a block of `count` counters, rounded up to cache lines.
  public static func wordCount(for count: Int) -> Int { (count + 1 + 7) & ~7 }

  /// Makes a block of `count` counters over `wordCount(for: count)` zeroed words.
  @unsafe
  public init(words: UnsafeMutablePointer<UInt64>, count: Int) {
    unsafe self.words = words
    self.count = count
  }

  /// Only the writer may call this.
  @inlinable
  @inline(__always)
  public func add(_ amount: UInt64, to index: Int) {
    assert(index >= 0 && index < count, "a counter of the block")
    let word = unsafe words + (index &+ 1)
    unsafe cintrinsics_store_relaxed_64(word, cintrinsics_load_relaxed_64(word) &+ amount)
  }

  /// Only the writer may call this.
  @inlinable
  @inline(__always)
  public func set(_ value: UInt64, at index: Int) {
    assert(index >= 0 && index < count, "a counter of the block")
    unsafe cintrinsics_store_relaxed_64(words + (index &+ 1), value)
  }

  /// Starts an update that `values()` observes atomically.
  @inlinable
  public func begin() {
    unsafe cintrinsics_store_relaxed_64(words, cintrinsics_load_relaxed_64(words) &+ 1)
    cintrinsics_fence_release()
  }

  /// Ends the update started by `begin()`.
  @inlinable
  public func end() {
    unsafe cintrinsics_store_release_64(words, cintrinsics_load_relaxed_64(words) &+ 1)
  }

  /// Reads one counter without the seqlock.
  public func value(at index: Int) -> UInt64 {
    precondition(index >= 0 && index < count, "a counter of the block")
    return unsafe cintrinsics_load_relaxed_64(words + (index + 1))
  }

  /// Returns a consistent copy of all counters, or nil if every attempt raced with an update.
  public func values(attempts: Int = 1000) -> [UInt64]? {
    var values = Array(repeating: UInt64(0), count: count)
    for _ in 0..<attempts {
      let before = unsafe cintrinsics_load_acquire_64(words)
      if before & 1 == 1 {
        cintrinsics_pause()
        continue
      }
      for index in 0..<count { values[index] = value(at: index) }
      cintrinsics_fence_acquire()
      if unsafe cintrinsics_load_relaxed_64(words) == before { return values }
    }
    return nil
  }
}
