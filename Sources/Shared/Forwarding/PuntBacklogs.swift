// SPDX-License-Identifier: Apache-2.0

public import Tables

/// One of a worker's four punt queues. A sparse queue is a ring, and a bulk queue a socket.
public struct PuntQueue: BitwiseCopyable, Sendable, Equatable {
  @inlinable public static var count: Int { 4 }
  /// The underlay and the access ports.
  @inlinable public static var sideCount: Int { 2 }

  public let index: Int

  @inlinable
  public init(index: Int) { self.index = index }

  @inlinable
  public init(isUnderlay: Bool, isBulk: Bool) { index = (isUnderlay ? 0 : 2) | (isBulk ? 1 : 0) }

  @inlinable public var side: Int { index >> 1 }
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
    case limit, limitEnd, released
  }

  private static var queueLength: Int { 3088 }
  /// The size of a `queue_pair`, in words.
  public static var pairLength: Int { 89_872 }
  static var workerCountIndex: Int { 2 * queueLength }
  static var ownersIndex: Int { workerCountIndex + 8 + portCount }
  static var workIndex: Int { ownersIndex + 304 }
  private static var sentIndex: Int { workIndex + 304 + 8192 }
  private static var ringIndex: Int { sentIndex + Int(sentCount) }
  private static var portCount: Int { 2048 }
  private static var sentCount: UInt64 { 4096 }
  private static var positionWidth: UInt64 { 19 }

  private let words: SharedAtomicWords
  /// The index in `words` of this queue.
  private let start: Int
  /// The index in `words` of this queue's pair.
  private let pairStart: Int

  public init(_ words: SharedAtomicWords, worker: Int = 0, queue: PuntQueue = PuntQueue(index: 0)) {
    self.words = words
    pairStart = (2 * worker + queue.index / 2) * Self.pairLength
    start = pairStart + queue.index % 2 * Self.queueLength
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

  /// Tells the tc programs to use the rings only while their lease names this punt device.
  public static func recordPuntDevice(_ interface: UInt32, in words: SharedAtomicWords) {
    words[workerCountIndex + 2] = UInt64(interface)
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

  /// Returns the position after the recent frame with this skb mark.
  public func position(in mark: UInt32) -> UInt64 {
    position(endingIn: UInt64(mark) >> (32 - Self.positionWidth))
  }

  /// Records that the worker has read the frame that ends at this position.
  public func recordRead(upTo position: UInt64) { self[.drawn] = max(drawn, position) }

  /// The memory of a sparse queue.
  public var ring: PuntRing { PuntRing(words, start: pairStart &+ Self.ringIndex) }

  /// Records that the worker has sent or dropped a sparse queue's frames up to this position.
  public func release(upTo position: UInt64) {
    // A needless store would take the cache line from the CPUs that punt.
    if self[.released] < position { self[.released] = position }
  }

  /// Records that the worker has sent or dropped the bulk frame with this mark.
  public func recordSent(_ mark: UInt32) {
    let position: UInt64 = position(in: mark)
    words[pairStart &+ Self.sentIndex &+ Int(position % Self.sentCount)] = position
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
