// SPDX-License-Identifier: Apache-2.0

internal import CIntrinsics

/// The memory of a sparse punt queue, which the tc programs fill. `bpf/ring.h` defines the layout.
public struct PuntRing: BitwiseCopyable, Sendable {
  /// One frame's place and metadata.
  public struct Record: BitwiseCopyable, Sendable {
    /// The position at which the next frame starts.
    public let end: UInt64
    fileprivate let bits: UInt64

    public var port: PortIndex { PortIndex(mark: UInt32(truncatingIfNeeded: bits)) }
    /// The GSO type, as in `virtio_net_hdr`.
    public var segmentKind: UInt8 { UInt8(truncatingIfNeeded: bits >> 12) & 15 }
    /// 0 unless the frame has a partial checksum.
    public var checksumStart: UInt8 { UInt8(truncatingIfNeeded: bits >> 16) }
    public var checksumOffset: UInt8 { UInt8(truncatingIfNeeded: bits >> 24) }
    public var length: Int { Int(UInt16(truncatingIfNeeded: bits >> 32)) }
    public var segmentSize: UInt16 { UInt16(truncatingIfNeeded: bits >> 48) }
  }

  /// `RING_SIZE`: the number of slots, of one KiB each.
  private static var slotCount: UInt64 { 512 }
  private static var recordsOffset: Int { 8 }
  private static var slotsOffset: Int { recordsOffset &+ 2 &* Int(slotCount) }

  public let words: SharedAtomicWords
  /// The index in `words` of the `sparse_ring`.
  private let start: Int

  init(_ words: SharedAtomicWords, start: Int) {
    self.words = words
    self.start = start
  }

  /// Returns the frame that starts at a position, once its tc program has completed the copy.
  @inline(__always)
  public func record(at position: UInt64) -> Record? {
    let index: Int = start &+ Self.recordsOffset &+ 2 &* Int(position % Self.slotCount)
    let end: UInt64 = words[index]
    return end > position ? Record(end: end, bits: words[index &+ 1]) : nil
  }

  /// Returns the index in `words` of a frame's first slot. The frame follows its headroom.
  public func slotIndex(at position: UInt64) -> Int {
    start &+ Self.slotsOffset &+ 128 &* Int(position % Self.slotCount)
  }

  /// Makes the next frame wake the worker. A frame that does not is visible when this call returns.
  public func requestWakeup() {
    words[start] = 1
    cintrinsics_fence_full()
  }

  public func cancelWakeup() { words[start] = 0 }
}
