// SPDX-License-Identifier: Apache-2.0

internal import Forwarding

/// A FIFO queue of unicast frames that wait until their destination MAC addresses are learned.
struct UnresolvedFrames: ~Copyable {
  struct Entry: BitwiseCopyable {
    var frame = Frame(address: 0, length: 0)
    var origin = Location(bits: 0)
    /// When the frame stops waiting, in CPU timestamp counter ticks.
    var deadline: UInt64 = 0
  }

  /// The limit on the chunks of all frames, and so on the number of frames.
  private static var capacity: Int { 128 }
  /// 1 to 2 s.
  static var timeoutTicks: UInt64 { 1 << 32 }

  private var entries = [128 of Entry](repeating: Entry())
  private var head: Int = 0
  private var chunkCount: Int = 0
  private(set) var count: Int = 0
  /// The snapshot generation in which the destinations were last looked up.
  private var generation: UInt64 = 0

  @inline(__always)
  mutating func hasRoom(for frame: Frame) -> Bool {
    chunkCount &+ frame.pieceCount <= Self.capacity
  }

  /// Returns true once for each new snapshot, and when the oldest frame has timed out.
  @inline(__always)
  mutating func isDue(in current: UInt64, at ticks: UInt64) -> Bool {
    defer { generation = current }
    return generation != current || entries[head].deadline <= ticks
  }

  /// The queue must have room.
  @inline(__always)
  mutating func append(_ entry: Entry) {
    entries[(head &+ count) % Self.capacity] = entry
    count &+= 1
    chunkCount &+= entry.frame.pieceCount
  }

  /// The queue must not be empty.
  @inline(__always)
  mutating func removeFirst() -> Entry {
    let entry: Entry = entries[head]
    head = (head &+ 1) % Self.capacity
    count &-= 1
    chunkCount &-= entry.frame.pieceCount
    return entry
  }
}
