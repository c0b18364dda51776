// SPDX-License-Identifier: Apache-2.0

internal import CIntrinsics

/// A lock-free anti-replay window shared by several threads.
///
/// Each of the 1024 words covers 16 consecutive sequence numbers, so a round is 16,384 numbers. A
/// word holds a 16-bit bitmap and, above it, its round plus one (zero means unused). A later round
/// replaces the word and an earlier one is rejected. Updates are atomic and rounds never decrease,
/// so **no number is accepted twice** under any interleaving.
///
/// Any jump ahead is accepted and changes only one word. A number at most 16,368 behind the newest
/// is never too old. Weave tracks 2^20 numbers in 256 KiB per connection, but packets that late are
/// useless to TCP. A lane other than 0 has one path, mostly one sender, and a window of 4,096.
///
/// Why this is sound: the creator provides `length` or `shortLength` zeroed, word-aligned bytes.
/// Indices are masked to that length, and all accesses are atomic.
@safe
struct SharedReplayWindow: BitwiseCopyable {
  /// The size in bytes.
  static let length = 8 << 10
  static let shortLength: Int = 8 << 8
  /// The first sequence number whose round would overflow a word. Senders stop there too.
  static let numberLimit: UInt64 = (1 << 48 - 1) << 14

  private let bitmaps: UnsafeMutablePointer<UInt64>
  /// The base-2 logarithm of the number of words in `bitmaps`.
  private let order: UInt64

  @unsafe
  @inline(__always)
  init(at memory: UnsafeMutableRawPointer, isShort: Bool) {
    order = isShort ? 8 : 10
    unsafe bitmaps = memory.assumingMemoryBound(to: UInt64.self)
  }

  /// Marks all lower numbers as seen. Call before the window is shared.
  func reject(below limit: UInt64) {
    let end: UInt64 = min(limit, Self.numberLimit)
    let groupCount: UInt64 = (end + 15) >> 4
    for group in groupCount - min(groupCount, 1 << order)..<groupCount {
      let seen: UInt64 = 1 << min(end - group << 4, 16) - 1
      unsafe bitmaps[Int(group & (1 << order - 1))] = (group >> order + 1) << 16 | seen
    }
  }

  /// Records a sequence number. Returns true to exactly one caller if it is new and not too old.
  @inline(__always)
  func accept(_ number: UInt64) -> Bool {
    let round: UInt64 = (number >> 4) &>> order &+ 1
    guard round < 1 << 48 else { return false }
    let word = unsafe bitmaps + Int(truncatingIfNeeded: (number >> 4) & (1 &<< order &- 1))
    let bit: UInt64 = 1 << (number & 15)
    var current = unsafe cintrinsics_load_relaxed_64(word)
    while true {
      let changed: UInt64
      if current >> 16 == round {
        guard current & bit == 0 else { return false }
        changed = current | bit
      } else {
        guard current >> 16 < round else { return false }
        changed = round << 16 | bit
      }
      let found = unsafe cintrinsics_compare_exchange_relaxed_64(word, current, changed)
      guard found != current else { return true }
      current = found
    }
  }
}
