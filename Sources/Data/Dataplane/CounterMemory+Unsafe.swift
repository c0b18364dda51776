// SPDX-License-Identifier: Apache-2.0

internal import Tables
internal import Telemetry

extension MappedMemory {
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
