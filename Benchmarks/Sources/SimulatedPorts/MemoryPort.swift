// SPDX-License-Identifier: Apache-2.0

public import Forwarding
public import Tables
internal import XDP

@testable public import Dataplane

/// An in-memory port for tests and benchmarks, in which the caller acts as the kernel.
///
/// The worker uses the real AF_XDP driver on simulated rings. This object must outlive the worker.
public final class MemoryPort {
  public let port: PortIndex
  public let kind: PortKind
  /// The queue's slot in the worker's `PortTable`.
  public let slot: UInt16
  /// The descriptor that a sleeping worker waits on. Nil if the port is always polled.
  var descriptor: CInt?
  private var kernel: KernelSideXDPRings
  private let rings: SimulatedXDPRings
  /// The frame buffer memory of the worker that polls the port.
  private let frames: MappedMemory
  /// The queue that the worker polls; nil until the port is opened.
  private var memory: QueueMemory<AFXDPQueue>?
  private var scratch: [UInt8] = []

  /// `ringCapacity` must be a power of two. `frames` is the memory of the worker that polls the
  /// port.
  public init(
    port: PortIndex, kind: PortKind, slot: UInt16, ringCapacity: UInt32, frames: MappedMemory
  ) throws(MemoryError) {
    self.port = port
    self.kind = kind
    self.slot = slot
    self.frames = frames
    rings = try SimulatedXDPRings(capacity: ringCapacity)
    kernel = rings.kernelHalf()
  }

  /// Creates the worker's queue for this port. Call only once.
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

  /// The worker's target number of chunks on the fill ring.
  var fillTarget: UInt32 { memory?.handle.queue.fillTarget ?? 0 }

  /// Injects a received frame.
  ///
  /// Returns false and drops it if the fill ring has too few chunks or the RX ring is full.
  public func arrive(_ bytes: Span<UInt8>) -> Bool {
    precondition(bytes.count <= Frame.lengthMax, "as long as a frame can be")
    return kernel.receive(bytes, in: frames)
  }

  /// Drains the TX ring, calling `body` for each frame in order. Returns the frame count.
  @discardableResult
  public func transmit(_ body: (Span<UInt8>) -> Void = { _ in }) -> Int {
    kernel.transmit(in: frames, scratch: &scratch, body)
  }

  /// Whether the RX and TX rings are empty.
  public var isQuiet: Bool {
    kernel.receive.outstandingCount() == 0 && kernel.transmit.refreshedReadyCount() == 0
  }

  /// Chunks on the four rings.
  public var chunkCount: Int {
    Int(kernel.fill.refreshedReadyCount()) + Int(kernel.receive.outstandingCount())
      + Int(kernel.transmit.refreshedReadyCount()) + Int(kernel.completion.outstandingCount())
  }
}
