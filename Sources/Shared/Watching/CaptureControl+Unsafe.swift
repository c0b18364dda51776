// SPDX-License-Identifier: Apache-2.0

public import CWatch
public import Forwarding
internal import Synchronization

/// Where one worker is told what to record.
///
/// Its owner posts a `MonitorTargets` and tells the worker by command, which then reads its `Slot`.
///
/// Proof of safety: the slot lives as long as this object, which whoever holds the worker holds.
/// Each watch that the worker may have read is kept until `forgetEarlier`, which the owner calls
/// once the worker has carried the command out. So its handles lead to memory that is there.
public final class CaptureControl: Sendable {
  /// The worker's end.
  public struct Slot: BitwiseCopyable, Sendable {
    fileprivate let address: UInt

    /// What was posted last.
    public var handles: MonitorHandles {
      unsafe UnsafePointer<MonitorHandles>(bitPattern: address)?.pointee ?? MonitorHandles()
    }
  }

  /// The worker's end.
  public let slot: Slot
  private let kept: Mutex<[MonitorTargets]> = Mutex([])

  /// A desk at which nothing is wanted.
  public init() {
    let place = UnsafeMutablePointer<MonitorHandles>.allocate(capacity: 1)
    unsafe place.initialize(to: MonitorHandles())
    slot = Slot(address: UInt(bitPattern: place))
  }

  deinit { unsafe UnsafeMutablePointer<MonitorHandles>(bitPattern: slot.address)?.deallocate() }

  /// Says what the worker of a number is to record after its next command.
  public func post(_ watch: MonitorTargets, for worker: Int) {
    kept.withLock { $0.append(watch) }
    var handles = MonitorHandles()
    handles.table = watch.flows?.address ?? 0
    if let capture = watch.capture {
      (handles.terms, handles.ring) = (capture.terms, capture.rings[worker])
    }
    unsafe UnsafeMutablePointer<MonitorHandles>(bitPattern: slot.address)?.pointee = handles
  }

  /// The worker has read what was posted last.
  public func forgetEarlier() { kept.withLock { $0 = Array($0.suffix(1)) } }
}

/// A `MonitorTargets` as one worker uses it, without references.
public struct MonitorHandles: BitwiseCopyable, Sendable {
  fileprivate var table: UInt = 0
  fileprivate var terms: UInt = 0
  fileprivate var ring: UInt = 0

  /// Of nothing.
  public init() {}

  /// Whether connections are counted.
  public var hasFlows: Bool { table != 0 }
  /// Whether frames are captured.
  public var hasCapture: Bool { terms != 0 && ring != 0 }

  /// Fills in what a frame's headers say; false if it is of no connection of IPv4.
  public static func parseFlow(_ head: Span<UInt8>, _ seen: inout cwatch_sighting) -> Bool {
    unsafe head.withUnsafeBufferPointer { unsafe cwatch_sight($0.baseAddress, $0.count, &seen) }
  }

  /// Counts a frame in its flow.
  public func record(_ seen: inout cwatch_sighting) {
    if hasFlows { unsafe cwatch_table_note(OpaquePointer(bitPattern: table), &seen) }
  }

  /// Whether frames are captured that come in at a location, or leave there.
  public func wants(_ location: Location, isLeaving: Bool) -> Bool {
    guard hasCapture else { return false }
    return unsafe cwatch_terms_want(OpaquePointer(bitPattern: terms), location.bits, isLeaving)
  }

  /// Begins the record of a frame of `length` bytes that begins with `head`; it is empty unless the
  /// filter takes the frame and the ring has room.
  public func add(
    _ head: Span<UInt8>, length: UInt32, at location: Location, isLeaving: Bool, countMax: UInt32
  ) -> PendingCaptureRecord {
    guard hasCapture else { return PendingCaptureRecord() }
    let wanted: UInt32 = unsafe head.withUnsafeBufferPointer {
      unsafe cwatch_terms_filter(OpaquePointer(bitPattern: terms), $0.baseAddress, $0.count, length)
    }
    guard wanted > 0,
      let record = unsafe cwatch_ring_add(OpaquePointer(bitPattern: ring), min(wanted, countMax))
    else { return PendingCaptureRecord() }
    unsafe record.pointee.length = length
    unsafe record.pointee.place = location.bits
    unsafe record.pointee.is_leaving = isLeaving ? 1 : 0
    return PendingCaptureRecord(address: UInt(bitPattern: record))
  }

  /// Hands all pending records over; none of them is used afterwards.
  public func publish() {
    if hasCapture { unsafe cwatch_ring_publish(OpaquePointer(bitPattern: ring)) }
  }
}

/// The record of a captured frame until it is published, or no record.
public struct PendingCaptureRecord: BitwiseCopyable, Sendable {
  fileprivate var address: UInt = 0

  /// No record.
  public init() {}

  fileprivate init(address: UInt) { self.address = address }

  /// Whether it is no record.
  public var isEmpty: Bool { address == 0 }

  /// The room for the frame's bytes.
  @_lifetime(&self)
  public mutating func bytes() -> MutableSpan<UInt8> {
    let count: UInt32 =
      unsafe UnsafePointer<cwatch_record>(bitPattern: address)?.pointee.captured ?? 0
    let buffer = unsafe UnsafeMutableBufferPointer<UInt8>(
      start: UnsafeMutablePointer(bitPattern: address &+ UInt(MemoryLayout<cwatch_record>.size)),
      count: Int(count))
    let span = unsafe MutableSpan(_unsafeElements: buffer)
    return unsafe _overrideLifetime(span, mutating: &self)
  }

  /// Says why the frame did not go on.
  public func record(_ drop: DropCause) {
    unsafe UnsafeMutablePointer<cwatch_record>(bitPattern: address)?.pointee.drop = drop.word
  }
}
