// SPDX-License-Identifier: Apache-2.0

internal import CIntrinsics
internal import Glibc

// Use-after-free detection for snapshot pages. A test build (`WEFT_STAMPS=1`) stores one stamp per
// page in front of each `MappedMemory`: the generation that allocated the page, or all ones if it
// is free. `PageGenerations` writes the stamps and `PageAccessChecker` verifies them. In other
// builds both compile to nothing.

/// Writes the stamps of an arena's pages. Does nothing in normal builds.
///
/// Proof of safety: in test builds `MappedMemory` maps one word per page before `base`. The pages
/// belong to an arena over that memory, which is retained.
@safe
public struct PageGenerations: Sendable {
  /// Whether this build records page stamps to detect use after free.
  @inlinable
  public static var areKept: Bool {
    #if WEFT_STAMPS
    true
    #else
    false
    #endif
  }

  /// Returns how often a reader accessed a freed or reused page. Always 0 in normal builds.
  public static func violationCount(in memory: MappedMemory) -> Int {
    guard areKept else { return 0 }
    return Int(unsafe cintrinsics_load_relaxed_64(word(of: 0, base: memory.base)))
  }

  /// Returns the size of the stamp area for a mapping of `length` bytes.
  static func leadLength(for length: Int) -> Int {
    guard areKept else { return 0 }
    let bytes = length / MappedMemory.pageLength * 8
    return (bytes + MappedMemory.kernelPageLength - 1) & ~(MappedMemory.kernelPageLength - 1)
  }

  /// Returns a page's stamp. The word for page 0 counts violations.
  @unsafe
  static func word(of page: UInt32, base: UnsafeRawPointer) -> UnsafeMutablePointer<UInt64> {
    unsafe UnsafeMutableRawPointer(mutating: base - 8 * (Int(page) + 1))
      .assumingMemoryBound(to: UInt64.self)
  }

  private let memory: MappedMemory

  init(memory: MappedMemory) { self.memory = memory }

  /// Stamps a newly allocated page, which readers of earlier generations must not access.
  func markBorn(_ page: PageIndex, in generation: UInt64) {
    guard PageGenerations.areKept else { return }
    unsafe cintrinsics_store_release_64(
      PageGenerations.word(of: page.number, base: memory.base), generation)
    cintrinsics_fence_release()
  }

  /// Stamps a page as free and poisons it.
  ///
  /// The stamp is written first, so a reader that sees the poison also sees the stamp.
  func markFree(_ page: PageIndex) {
    guard PageGenerations.areKept else { return }
    unsafe cintrinsics_store_release_64(
      PageGenerations.word(of: page.number, base: memory.base), .max)
    cintrinsics_fence_release()
    unsafe memset(
      memory.base + Int(page.number) * MappedMemory.pageLength, 0xA5, MappedMemory.pageLength)
  }
}

/// Verifies that a snapshot reader accesses only live pages. Does nothing in normal builds.
///
/// A page is checked after it is read and before its contents are followed, so any reuse shows in
/// its stamp. Violations are counted instead of trapping, so that tests can observe them.
///
/// Proof of safety: `base` belongs to a `MappedMemory` that the reader's owner retains. Page
/// indices come from pages that were already checked, so they lie in the arena.
@safe
public struct PageAccessChecker: BitwiseCopyable {
  #if WEFT_STAMPS
  @usableFromInline let base: UnsafeRawPointer?
  @usableFromInline let root: UInt32
  @usableFromInline let generation: UInt64
  #endif

  /// A disabled checker, for tables outside a snapshot.
  @inlinable
  public init() {
    #if WEFT_STAMPS
    unsafe base = nil
    root = 0
    generation = 0
    #endif
  }

  /// Checks reads of the snapshot with this root page and generation.
  @unsafe
  @inlinable
  public init(base: UnsafeRawPointer, root: UInt32, generation: UInt64) {
    #if WEFT_STAMPS
    unsafe self.base = base
    self.root = root
    self.generation = generation
    _ = check(root, isBornIn: generation...generation)
    #endif
  }

  /// Call after reading the root page. Returns whether it was still valid.
  @inlinable
  @inline(__always)
  public func sawRoot() -> Bool {
    #if WEFT_STAMPS
    saw(root)
    #else
    true
    #endif
  }

  /// Call after reading a page. Returns whether it was still valid.
  @inlinable
  @inline(__always)
  public func saw(_ page: UInt32) -> Bool {
    #if WEFT_STAMPS
    check(page, isBornIn: 1...max(1, generation))
    #else
    true
    #endif
  }

  #if WEFT_STAMPS
  @usableFromInline
  func check(_ page: UInt32, isBornIn generations: ClosedRange<UInt64>) -> Bool {
    guard let base = unsafe base else { return true }
    cintrinsics_fence_acquire()
    let stamp = unsafe cintrinsics_load_acquire_64(PageGenerations.word(of: page, base: base))
    if page != 0, generations.contains(stamp) { return true }
    unsafe cintrinsics_add_relaxed_64(PageGenerations.word(of: 0, base: base), 1)
    return false
  }
  #endif
}
