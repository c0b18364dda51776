// SPDX-License-Identifier: Apache-2.0

public import CWatch
public import Forwarding
internal import Synchronization

/// Passes flow monitoring and capture settings to one worker.
///
/// The engine posts a `FlowAndCaptureSinks` and sends a command, and the worker then reads its
/// `Slot`.
///
/// Proof of safety: the slot lives as long as this object, which the worker's owner retains. Posted
/// targets are retained until `releasePreviousTargets`, which is called only after the worker has
/// executed the command, so its handles never dangle.
public final class CaptureControl: Sendable {
  /// The worker's unowned view of the posted settings.
  public struct Slot: BitwiseCopyable, Sendable {
    /// The address of the worker's `MonitorHandles`.
    fileprivate let address: UInt

    public var handles: MonitorHandles {
      unsafe UnsafePointer<MonitorHandles>(bitPattern: address)?.pointee ?? MonitorHandles()
    }
  }

  /// Where the worker reads its flow monitoring and capture settings.
  public let slot: Slot
  private let retainedSinks: Mutex<[FlowAndCaptureSinks]> = Mutex([])

  public init() {
    let place = UnsafeMutablePointer<MonitorHandles>.allocate(capacity: 1)
    unsafe place.initialize(to: MonitorHandles())
    slot = Slot(address: UInt(bitPattern: place))
  }

  deinit { unsafe UnsafeMutablePointer<MonitorHandles>(bitPattern: slot.address)?.deallocate() }

  /// Stages the settings that the worker applies on its next `watch` command.
  public func post(_ watch: FlowAndCaptureSinks, for worker: Int) {
    retainedSinks.withLock { $0.append(watch) }
    var handles = MonitorHandles()
    handles.table = watch.flows?.address ?? 0
    if let capture = watch.capture {
      (handles.terms, handles.ring) = (capture.terms, capture.rings[worker])
    }
    unsafe UnsafeMutablePointer<MonitorHandles>(bitPattern: slot.address)?.pointee = handles
  }

  /// Releases older settings. Call after the worker has applied the latest.
  public func releasePreviousTargets() { retainedSinks.withLock { $0 = Array($0.suffix(1)) } }
}

/// One worker's unowned pointers into a `FlowAndCaptureSinks`.
public struct MonitorHandles: BitwiseCopyable, Sendable {
  /// The address of the flow table; 0 while disabled.
  fileprivate var table: UInt = 0
  /// The address of the `cwatch_terms`, which select the frames to capture; 0 while disabled.
  fileprivate var terms: UInt = 0
  /// The address of the worker's capture ring; 0 while disabled.
  fileprivate var ring: UInt = 0

  public init() {}

  /// Whether flow monitoring is enabled.
  public var hasFlows: Bool { table != 0 }
  public var hasCapture: Bool { terms != 0 && ring != 0 }

  /// Extracts the flow fields from a frame's headers. Returns false if it belongs to no flow.
  public static func parseFlow(_ head: Span<UInt8>, _ seen: inout cwatch_sighting) -> Bool {
    unsafe head.withUnsafeBufferPointer { unsafe cwatch_sight($0.baseAddress, $0.count, &seen) }
  }

  /// Counts a frame in its flow.
  public func record(_ seen: inout cwatch_sighting) {
    if hasFlows { unsafe cwatch_table_note(OpaquePointer(bitPattern: table), &seen) }
  }

  /// Returns whether the capture includes this location and direction.
  public func wants(_ location: Location, isLeaving: Bool) -> Bool {
    guard hasCapture else { return false }
    return unsafe cwatch_terms_want(OpaquePointer(bitPattern: terms), location.bits, isLeaving)
  }

  /// Reserves a capture record for a frame that starts with `head`. The result is empty if the
  /// filter rejects the frame or the ring is full.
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

  /// Publishes all pending records, which must not be used afterwards.
  public func publish() {
    if hasCapture { unsafe cwatch_ring_publish(OpaquePointer(bitPattern: ring)) }
  }
}

/// A reserved but unpublished capture record, or an empty placeholder.
public struct PendingCaptureRecord: BitwiseCopyable, Sendable {
  /// The address of the reserved `cwatch_record`, or 0 if empty.
  fileprivate var address: UInt = 0

  public init() {}

  fileprivate init(address: UInt) { self.address = address }

  public var isEmpty: Bool { address == 0 }

  /// Returns the buffer for the captured bytes.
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

  /// Marks the frame as dropped.
  public func record(_ drop: DropCause) {
    unsafe UnsafeMutablePointer<cwatch_record>(bitPattern: address)?.pointee.drop = drop.word
  }
}
