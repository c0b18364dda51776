// SPDX-License-Identifier: Apache-2.0

internal import CIntrinsics

/// One word per worker that says which handoff rings have new frames, so that none is polled.
///
/// The top bit is set while the worker sleeps. Both sides modify the word atomically, so either the
/// worker sees a sender's bit or that sender sees the sleep bit.
///
/// Proof of safety: `word` points into a `HandoffMemory` that this value's owner retains, and every
/// access is atomic.
@safe
struct HandoffDoorbell: BitwiseCopyable {
  private static var sleeping: UInt64 { 1 << 63 }

  /// A bit for each incoming ring with new frames. The top bit is set while the worker sleeps.
  let word: UnsafeMutablePointer<UInt64>

  var isRung: Bool { unsafe cintrinsics_load_relaxed_64(word) != 0 }

  /// Announces frames on the receiver's ring with index `place`. Returns whether the receiver
  /// sleeps.
  func ring(_ place: Int) -> Bool {
    update(setting: 1 &<< UInt64(place)) & Self.sleeping != 0
  }

  /// Returns and clears the bits of the announced rings.
  func take() -> UInt64 { update(keeping: Self.sleeping) & ~Self.sleeping }

  /// Returns false if frames are pending and the worker must stay awake.
  func enterSleep() -> Bool {
    update(setting: Self.sleeping) & ~Self.sleeping == 0
  }

  func wakeUp() { _ = update(keeping: ~Self.sleeping) }

  /// Modifies the word with acquire-release ordering, and returns its previous value.
  private func update(keeping kept: UInt64 = .max, setting bits: UInt64 = 0) -> UInt64 {
    while true {
      let old: UInt64 = unsafe cintrinsics_load_relaxed_64(word)
      if unsafe cintrinsics_compare_exchange_64(word, old, old & kept | bits) == old { return old }
    }
  }
}
