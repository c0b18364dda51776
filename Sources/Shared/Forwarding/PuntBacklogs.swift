// SPDX-License-Identifier: Apache-2.0

public import Tables

/// One of a worker's four punt sockets.
public struct PuntQueue: BitwiseCopyable, Sendable, Equatable {
  @inlinable public static var count: Int { 4 }

  public let index: Int

  @inlinable
  public init(index: Int) { self.index = index }

  @inlinable
  public init(isUnderlay: Bool, isBulk: Bool) { index = (isUnderlay ? 0 : 2) | (isBulk ? 1 : 0) }

  @inlinable public var isUnderlay: Bool { index < 2 }
  @inlinable public var isBulk: Bool { index & 1 != 0 }
}

/// The state of one punt queue, shared with the tc programs. `bpf/punt.h` defines the layout.
///
/// A position is the total size, in KiB, that has entered the queue. The tc programs store its low
/// bits in each skb mark, and the worker reports the positions that it has read and sent.
public struct PuntBacklogs: BitwiseCopyable, Sendable {
  /// `BULK_CAPACITY`, in KiB.
  public static var bulkCapacity: UInt64 { 24_576 }

  /// The word offsets in `punt_queue`.
  private enum Field: Int {
    case punted = 0
    case sample
    case drawn = 8
    case limit, limitEnd
    case sent = 16
  }

  private static var queueLength: Int { 7184 }
  /// The size of a `queue_pair`, in words.
  public static var pairLength: Int { 25_224 }
  static var workerCountIndex: Int { 2 * queueLength }
  static var ownersIndex: Int { workerCountIndex + 8 + portCount }
  static var workIndex: Int { ownersIndex + 304 }
  private static var portCount: Int { 2048 }
  private static var sentCount: UInt64 { 4096 }
  private static var positionWidth: UInt64 { 19 }

  private let words: SharedAtomicWords
  /// The index in `words` of this queue.
  private let start: Int

  public init(_ words: SharedAtomicWords, worker: Int = 0, queue: PuntQueue = PuntQueue(index: 0)) {
    self.words = words
    start = (2 * worker + queue.index / 2) * Self.pairLength + queue.index % 2 * Self.queueLength
  }

  /// Maps the queues of all workers, and tells the tc programs their number.
  public static func memory(
    in place: AtomicWordsMapping.Backing, workerCount: Int
  ) throws(MemoryError) -> AtomicWordsMapping {
    let memory = try AtomicWordsMapping(count: 2 * pairLength * workerCount, in: place)
    memory.words[workerCountIndex] = UInt64(workerCount)
    return memory
  }

  /// Tells the tc programs that the kernel queues UDP GSO packets without segmenting them.
  public static func recordUDPGSOSupport(in words: SharedAtomicWords) {
    for start in stride(from: 0, to: words.count, by: pairLength) {
      words[start + workerCountIndex + 1] = 1
    }
  }

  private subscript(field: Field) -> UInt64 {
    @inline(__always) get { words[start &+ field.rawValue] }
    @inline(__always) nonmutating set { words[start &+ field.rawValue] = newValue }
  }

  /// The position of the newest frame, which may not have reached the socket yet.
  public var punted: UInt64 { self[.punted] }
  /// The highest position that the worker has read.
  public var drawn: UInt64 { self[.drawn] }
  /// The backlog in KiB.
  public var length: UInt64 { self[.punted] &- self[.drawn] }

  /// Restores the upper bits of a recent position.
  private func position(endingIn bits: UInt64) -> UInt64 {
    let newest: UInt64 = punted
    return newest &- min(newest, (newest &- bits) & (1 << Self.positionWidth &- 1))
  }

  private func position(in mark: UInt32) -> UInt64 {
    position(endingIn: UInt64(mark) >> (32 - Self.positionWidth))
  }

  /// Records that the worker has read the frame with this mark.
  public func recordConsumed(_ mark: UInt32) { self[.drawn] = max(drawn, position(in: mark)) }

  /// Records that the worker has sent or dropped the frame with this mark.
  public func recordSent(_ mark: UInt32) {
    let position: UInt64 = position(in: mark)
    words[start &+ Field.sent.rawValue &+ Int(position % Self.sentCount)] = position
  }

  /// Returns how long the sampled frame has waited, once the worker has read that frame. The tc
  /// programs then sample the next arrival. Times are CLOCK_MONOTONIC nanoseconds.
  public func takeWait(at now: UInt64) -> UInt64? {
    let sample: UInt64 = self[.sample]
    guard sample != 0, position(endingIn: sample) <= drawn else { return nil }
    self[.sample] = 0
    let wait = Int64(bitPattern: now << Self.positionWidth &- sample) >> Self.positionWidth
    return UInt64(max(wait, 0))
  }

  /// Lowers the KiB that all senders share, until a CLOCK_MONOTONIC time in nanoseconds.
  public func setLimit(_ limit: UInt64, until end: UInt64) {
    (self[.limit], self[.limitEnd]) = (limit, end)
  }

  /// Returns the packets dropped, at any queue, because an access port exceeded its share.
  public func refusedCount(of port: PortIndex) -> UInt64 {
    port.number < Self.portCount ? words[Self.workerCountIndex &+ 8 &+ Int(port.number)] : 0
  }
}
