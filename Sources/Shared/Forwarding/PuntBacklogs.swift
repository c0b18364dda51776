// SPDX-License-Identifier: Apache-2.0

public import Tables

/// Per-port read positions on the punt path, shared with the tc programs for flow control.
///
/// All containers share one queue per worker. A port's tc program keeps a running total of what it
/// punts, stores it in the upper 20 bits of each skb mark, and drops while the workers lag by more
/// than the port's quota (`bpf/punt.h`). Positions are cumulative, so lost frames need no repair.
///
/// Each worker has its own block of words. Each port has 16, matching `cprograms_backlog`. After
/// them come the marks of sent frames, which let a flow move to the kernel fast path without
/// reordering (`bpf/order.h`), and a `cprograms_punt_queue`. The underlay uses the first block.
public struct PuntBacklogs: BitwiseCopyable, Sendable {
  private static var portCount: Int { 2048 }
  private static var stride: Int { 16 }
  private static var sentMarkCount: Int { 8192 }
  private static var blockLength: Int { (portCount + 1) * stride + sentMarkCount }

  /// All workers' per-port positions in the punt queue, shared with the tc programs.
  private let words: SharedAtomicWords
  /// The index in `words` of this worker's block.
  private let start: Int

  public init(_ words: SharedAtomicWords, worker: Int = 0) {
    (self.words, start) = (words, worker * Self.blockLength)
  }

  /// Maps the blocks, and tells the tc programs their number.
  public static func memory(
    in place: AtomicWordsMapping.Backing, workerCount: Int
  ) throws(MemoryError) -> AtomicWordsMapping {
    let memory = try AtomicWordsMapping(count: blockLength * workerCount, in: place)
    memory.words[blockLength - stride] = UInt64(workerCount)
    return memory
  }

  /// Records that a worker has read the frame with this mark.
  public func recordConsumed(_ mark: UInt32) {
    let port = Int(PortIndex(mark: mark).number)
    // Encrypted underlay packets carry no position.
    guard port < Self.portCount, mark >> 12 != 0 else { return }
    words[start &+ port &* Self.stride &+ 8] = UInt64(mark >> 12)
  }

  /// Records that a worker has sent or dropped the frame with this mark.
  public func recordSent(_ mark: UInt32) {
    let slot: Int = (Int(mark >> 12) &+ Int(mark & 0xFFF) &* 613) & (Self.sentMarkCount &- 1)
    words[start &+ Self.portCount &* Self.stride &+ slot] = UInt64(mark)
  }

  /// Returns the packets dropped because the port exceeded its punt quota.
  public func refusedCount(of port: PortIndex) -> UInt64 {
    port.number < Self.portCount ? words[Int(port.number) &* Self.stride &+ 3] : 0
  }
}
