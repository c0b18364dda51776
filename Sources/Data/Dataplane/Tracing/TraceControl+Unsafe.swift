// SPDX-License-Identifier: Apache-2.0

public import Forwarding
internal import Synchronization
public import Tables
internal import Telemetry

/// Passes trace requests to a worker and trace records back.
///
/// The engine writes a request and then sends a command; the worker reads the request only while
/// executing that command. Records return through a ring, and overflows are counted without
/// blocking.
///
/// Proof of safety: both allocations are correctly sized and live as long as this object, which
/// worker and engine retain. The command protocol serialises access to the request, and the counter
/// words have a single writer.
@safe
public final class TraceControl: @unchecked Sendable {
  struct Request: BitwiseCopyable {
    var filter = TraceFilter()
    /// The number of frames to trace.
    var count: UInt32 = 0
  }

  /// Holds a maximum-size trace, so records are lost only if an earlier trace was not drained.
  static var capacity: UInt32 { 1024 }

  private let request: UnsafeMutablePointer<Request>
  private let lostRecordCount: UnsafeMutablePointer<UInt64>
  private let records: RingMemory<TraceRecord>
  private let consumer: Mutex<ConsumerRing<TraceRecord>>

  /// The ring's memory is committed on first use.
  public init() throws(MemoryError) {
    let ring = try RingMemory<TraceRecord>(capacity: TraceControl.capacity, name: "weft-trace")
    records = ring
    consumer = Mutex(ring.consumerHalf())
    unsafe request = .allocate(capacity: 1)
    unsafe request.initialize(to: Request())
    let words = CounterBlock.wordCount(for: 1)
    unsafe lostRecordCount = .allocate(capacity: words)
    unsafe lostRecordCount.initialize(repeating: 0, count: words)
  }

  deinit {
    unsafe request.deallocate()
    unsafe lostRecordCount.deallocate()
  }

  // MARK: The worker's side

  /// Counts records lost to a full ring.
  var lost: CounterBlock { unsafe CounterBlock(words: lostRecordCount, count: 1) }

  /// Returns the producer end of the record ring. Call only once.
  func recordEnd() -> ProducerRing<TraceRecord> { records.producerHalf() }

  @inline(__always)
  var ordered: Request { unsafe request.pointee }

  // MARK: The engine's side

  /// Sets the filter and frame count for the next `startTrace`. No trace may be running.
  public func order(_ filter: TraceFilter, count: UInt32) {
    unsafe request.pointee = Request(filter: filter, count: count)
  }

  /// Drains the records, oldest first.
  public func take(_ body: (TraceRecord) -> Void) {
    consumer.withLock { ring in
      while let record = ring.next() { body(record) }
      ring.release()
    }
  }

  /// The total number of records lost to a full ring.
  public var lostCount: UInt64 { lost.value(at: 0) }
}
