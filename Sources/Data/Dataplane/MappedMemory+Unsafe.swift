// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import Tables
internal import Telemetry

// Sound: the same addresses stay mapped, and zeroed, until the memory unmaps them. It is called
// before anything is written there; if it fails, the memory is not used.
extension MappedMemory {
  /// Parts fresh memory from its file, so that the kernel may give it huge pages.
  ///
  /// AF_XDP pins all of it. To get, pin and free small pages is a third of the pause of a restart.
  func preferHugePages() throws(MemoryError) {
    let flags: Int32 = MAP_FIXED | MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE
    guard unsafe mmap(base, length, PROT_READ | PROT_WRITE, flags, -1, 0) == base else {
      throw MemoryError(call: "mmap", number: errno)
    }
    // A kernel that has none gives small ones.
    _ = unsafe madvise(base, length, MADV_HUGEPAGE)
  }

  /// A block of `count` counters, whose words begin with number `word` of this memory.
  ///
  /// Proof of safety: the block lies within the memory, which whoever has the block holds.
  func counters(atWord word: Int, count: Int) -> CounterBlock {
    precondition(
      word >= 0 && (word + CounterBlock.wordCount(for: count)) * 8 <= length,
      "words of the memory")
    return unsafe CounterBlock(
      words: base.assumingMemoryBound(to: UInt64.self) + word, count: count)
  }
}
