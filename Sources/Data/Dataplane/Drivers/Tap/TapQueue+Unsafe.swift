// SPDX-License-Identifier: Apache-2.0

internal import CIntrinsics
internal import Forwarding
internal import Glibc
internal import Inet

/// The overlay's local addresses and UDP ports, written by one thread and read by the workers.
///
/// Proof of safety: `words` has `countMax` elements for the lifetime of this object, which outlives
/// all queues. Each access is one aligned word.
@safe
final class OverlayAddressTable: @unchecked Sendable {
  static var countMax: Int { 1024 }
  /// Each entry is an address and UDP port as packed by `key(of:)`, or 0 if unused.
  fileprivate let words: UnsafeMutablePointer<UInt64>

  init() {
    unsafe words = .allocate(capacity: Self.countMax)
    unsafe words.initialize(repeating: 0, count: Self.countMax)
  }

  deinit { unsafe words.deallocate() }

  /// Packs an address digest and port like the eight bytes at an IPv4/UDP packet's destination
  /// address, with a zero source port.
  static func key(of address: UnderlaySocketAddress) -> UInt64 {
    UInt64(address.address.digest.byteSwapped) | UInt64(address.port.byteSwapped) << 48
  }

  /// Replaces the contents. Unchanged entries stay visible throughout.
  func set(_ addresses: [UnderlaySocketAddress]) throws(EngineFailure) {
    var missing: Set<UInt64> = Set(addresses.map(Self.key))
    guard missing.count <= Self.countMax else {
      throw EngineFailure(
        "the overlay has \(missing.count) addresses and ports, and a tap takes"
          + " \(Self.countMax); give the underlay fewer addresses")
    }
    let free = (0..<Self.countMax).filter { missing.remove(unsafe words[$0]) == nil }
    for place in free {
      unsafe cintrinsics_store_relaxed_64(words + place, missing.popFirst() ?? 0)
    }
  }
}

/// A worker's queue on the TAP device of a userspace underlay. Uses one system call per frame.
///
/// Proof of safety: `buffer` has `Frame.lengthMax` bytes, which bounds every read and copy.
@safe
struct TapQueue: ~Copyable, WorkerQueue {
  private let descriptor: CInt
  /// The entries of the `OverlayAddressTable`.
  private let addresses: UnsafePointer<UInt64>
  private let buffer: UnsafeMutableRawPointer
  /// Polls since the last frame. Only every 64th calls `read`, which costs as much as ten frames.
  private var emptyReads: UInt32 = 0
  private var sinceLastFlush = FlushResult()

  /// `addresses` must outlive the queue.
  init(descriptor: CInt, addresses: OverlayAddressTable) {
    self.descriptor = descriptor
    unsafe self.addresses = UnsafePointer(addresses.words)
    unsafe buffer = .allocate(byteCount: Frame.lengthMax, alignment: 64)
  }

  deinit { unsafe buffer.deallocate() }

  /// Returns whether the `OverlayAddressTable` contains `key`.
  func isOverlayAddress(_ key: UInt64) -> Bool {
    for place in 0..<OverlayAddressTable.countMax
    where unsafe cintrinsics_load_relaxed_64(addresses + place) == key {
      return key != 0
    }
    return false
  }

  @inline(never)
  mutating func receive(
    into batch: inout Batch, memory: inout FrameMemory, losses: DriverDropCounter
  ) -> UInt64? {
    batch.count = 0
    emptyReads &+= 1
    guard emptyReads & 63 == 1 else { return nil }
    var bytes: UInt64 = 0
    for _ in 0..<Batch.capacity {
      let length = unsafe read(descriptor, buffer, Frame.lengthMax)
      guard length > 0 else { break }
      emptyReads = 0
      guard length <= Frame.lengthMax, let frame = memory.allocateFrame(length: length) else {
        losses.add(1, .noFrameForCopy)
        continue
      }
      unsafe memory.scatter(buffer, count: length, into: frame, at: 0)
      batch.append(frame)
      bytes &+= UInt64(frame.length)
    }
    return emptyReads == 0 ? bytes : nil
  }

  /// Accepts nothing, so that the caller falls back to single frames.
  mutating func transmit(
    _ run: TransmitRun, of batch: inout Batch, memory: inout FrameMemory
  ) -> TransmitCounts {
    TransmitCounts()
  }

  @inline(never)
  mutating func transmit(_ frame: Frame, memory: inout FrameMemory) -> DropReason? {
    let length = Int(frame.length)
    guard length <= Frame.lengthMax else { return .tooLongForPort }
    unsafe memory.gather(frame, from: 0, count: length, into: buffer)
    sinceLastFlush.calls &+= 1
    guard unsafe write(descriptor, buffer, length) == length else { return .linkDown }
    // The host may already have replied.
    emptyReads = 0
    memory.give(frame)
    return nil
  }

  mutating func flush(memory: inout FrameMemory) -> FlushResult {
    defer { sinceLastFlush = FlushResult() }
    return sinceLastFlush
  }

  mutating func notice(_ event: QueueEvent, memory: inout FrameMemory) {
    if case .readable = event { emptyReads = 0 }
  }
}
