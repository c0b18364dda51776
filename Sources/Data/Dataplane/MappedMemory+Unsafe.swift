// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import Tables
internal import Telemetry

// Sound: `preferHugePages` replaces the mapping with zeroed pages at the same addresses, which stay
// mapped until the object unmaps them. It runs before the first write, and the memory is not used
// if it fails.
extension MappedMemory {
  /// Remaps unused memory anonymously so that it can get transparent huge pages.
  ///
  /// AF_XDP pins all of it. Allocating, pinning and freeing small pages would take a third of a
  /// restart's downtime.
  func preferHugePages() throws(MemoryError) {
    let flags: Int32 = MAP_FIXED | MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE
    guard unsafe mmap(base, length, PROT_READ | PROT_WRITE, flags, -1, 0) == base else {
      throw MemoryError(call: "mmap", number: errno)
    }
    // Failure is harmless: the kernel then uses small pages.
    _ = unsafe madvise(base, length, MADV_HUGEPAGE)
  }

  /// Returns a block of `count` counters at the given word offset.
  ///
  /// Proof of safety: the block lies within this memory, which the block's user retains.
  func counters(atWord word: Int, count: Int) -> CounterBlock {
    precondition(
      word >= 0 && (word + CounterBlock.wordCount(for: count)) * 8 <= length,
      "words of the memory")
    return unsafe CounterBlock(
      words: base.assumingMemoryBound(to: UInt64.self) + word, count: count)
  }
}
