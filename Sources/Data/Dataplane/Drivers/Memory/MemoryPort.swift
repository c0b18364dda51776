// SPDX-License-Identifier: Apache-2.0

public import Forwarding
public import Tables
internal import XDP

/// A port without a kernel: whoever holds this plays its part, one step at a time.
///
/// For tests and benchmarks. The worker has the driver for AF_XDP, so that they try and count that
/// one; the kernel's halves of its four rings are here. The object must outlive the worker.
public final class MemoryPort {
  /// The port's number.
  public let port: PortIndex
  /// What it is to the switch.
  public let kind: PortKind
  /// The slot of the port table that its queue is for.
  public let slot: UInt16
  /// What a sleeping worker waits for in its place; nil if it is always polled.
  var descriptor: CInt?
  private var kernel: KernelRings
  private let rings: MemoryRings
  private let frames: MappedMemory
  private var memory: QueueMemory<AFXDPQueue>?
  private var scratch: [UInt8] = []

  /// Maps the rings of a port, of `ringCapacity` entries each, a power of two.
  ///
  /// `frames` is the memory of the worker that will serve the port.
  public init(
    port: PortIndex, kind: PortKind, slot: UInt16, ringCapacity: UInt32, frames: MappedMemory
  ) throws(MemoryError) {
    self.port = port
    self.kind = kind
    self.slot = slot
    self.frames = frames
    rings = try MemoryRings(capacity: ringCapacity)
    kernel = rings.kernelHalf()
  }

  /// The port as the worker shall see it; taken once.
  public func queue(
    frameLengthMax: Int, fillTarget: UInt32, counters ends: WorkerResources,
    role: VLANRole = .outside
  ) -> PortQueue {
    let memory = QueueMemory(
      AFXDPQueue(
        rings: rings.socketHalf(), descriptor: -1, kind: kind, frameLengthMax: frameLengthMax,
        fillTarget: fillTarget))
    self.memory = memory
    let capabilities = QueueCapabilities(
      frameLengthMax: frameLengthMax, descriptor: descriptor, keepsChunks: true)
    return PortQueue(
      .afXDP(memory.handle), capabilities, port: port, kind: kind, vlanRole: role, slot: slot,
      of: ends)
  }

  /// Chunks that the worker wants on the fill ring.
  var fillTarget: UInt32 { memory?.handle.queue.fillTarget ?? 0 }

  /// A frame arrives: it is copied into chunks from the fill ring, which go to the RX ring.
  ///
  /// False, as with a kernel, if there are too few chunks or the RX ring is full; the frame is
  /// lost.
  public func arrive(_ bytes: Span<UInt8>) -> Bool {
    precondition(bytes.count <= Frame.lengthMax, "as long as a frame can be")
    return kernel.receive(bytes, in: frames)
  }

  /// Everything on the TX ring leaves, and its chunks move to the completion ring.
  ///
  /// Shows each frame, oldest first, and returns how many left.
  @discardableResult
  public func transmit(_ body: (Span<UInt8>) -> Void = { _ in }) -> Int {
    kernel.transmit(in: frames, scratch: &scratch, body)
  }

  /// Whether no frame is on its way: RX and TX rings are empty.
  public var isQuiet: Bool {
    kernel.receive.outstandingCount() == 0 && kernel.transmit.refreshedReadyCount() == 0
  }

  /// Chunks on the four rings.
  public var chunkCount: Int {
    Int(kernel.fill.refreshedReadyCount()) + Int(kernel.receive.outstandingCount())
      + Int(kernel.transmit.refreshedReadyCount()) + Int(kernel.completion.outstandingCount())
  }
}
