// SPDX-License-Identifier: Apache-2.0

public import Tables

/// Per-port read positions on the punt path, shared with the tc programs for flow control.
///
/// All containers share one queue per worker. A port's tc program keeps a running total of what it
/// punts, stores it in the upper 20 bits of each skb mark, and drops while the workers lag by more
/// than the port's quota (`bpf/punt.h`). Positions are cumulative, so lost frames need no repair.
///
/// Each port has 16 words, matching `cprograms_backlog`. After them come the marks of sent frames,
/// which let a flow move to the kernel fast path without reordering (`bpf/order.h`).
public struct PuntBacklogs: BitwiseCopyable, Sendable {
  private static var portCount: Int { 2048 }
  private static var stride: Int { 16 }
  private static var sentMarkCount: Int { 8192 }

  private let words: SharedWords

  public init(_ words: SharedWords) { self.words = words }

  public static func memory(in place: WordMemory.Backing) throws(MemoryError) -> WordMemory {
    try WordMemory(count: portCount * stride + sentMarkCount, in: place)
  }

  /// Records that a worker has read the frame with this mark.
  public func recordConsumed(_ mark: UInt32) {
    let port = Int(PortIndex(mark: mark).number)
    if port < Self.portCount { words[port &* Self.stride &+ 8] = UInt64(mark >> 12) }
  }

  /// Records that a worker has sent or dropped the frame with this mark.
  public func recordSent(_ mark: UInt32) {
    let slot: Int = (Int(mark >> 12) &+ Int(mark & 0xFFF) &* 613) & (Self.sentMarkCount &- 1)
    words[Self.portCount &* Self.stride &+ slot] = UInt64(mark)
  }

  /// Returns the packets dropped because the port exceeded its punt quota.
  public func refusedCount(of port: PortIndex) -> UInt64 {
    port.number < Self.portCount ? words[Int(port.number) &* Self.stride &+ 3] : 0
  }
}
