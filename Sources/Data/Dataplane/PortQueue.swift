// SPDX-License-Identifier: Apache-2.0

public import Forwarding
internal import Telemetry

/// A worker's view of one port queue: its driver and the driver-independent state.
public struct PortQueue: ~Copyable {
  /// The queue's role in passing traffic to the host's network stack.
  enum HostRole: BitwiseCopyable, Sendable {
    /// An access port, or an underlay whose frames the kernel sees first.
    case none
    /// A kernel-bypass underlay, whose non-overlay traffic goes to a TAP device.
    case tapped
    /// The TAP device of a kernel-bypass underlay.
    case tap
  }

  // Hot: touched for every batch.
  let driver: QueueDriverDispatch
  /// Whether the queue is polled in every iteration rather than watched with epoll.
  var isPolled: Bool = false
  /// Whether the queue will be flushed at the end of the iteration.
  var isPending: Bool = false
  /// Whether frames were received since the last `settle`.
  var wasBusy: Bool = false
  /// Whether received frames pass through the slot's `FaultInjector`.
  var hasFaults: Bool = false { didSet { isIntercepted = hasFaults || hostRole != .none } }
  /// Whether a tap or a fault injector sees its frames before the stages do.
  private(set) var isIntercepted: Bool
  /// The index of the worker on whose lanes the queue's frames leave, minus that of its own. A
  /// queue keeps its lanes when it moves, so that its flows keep their way and their order.
  var laneShift: Int8 = 0
  let vlanRole: VLANRole
  let kind: PortKind
  public let port: PortIndex
  /// In bytes, including the Ethernet header.
  let frameLengthMax: UInt32
  /// Frames shorter than this fit both one chunk and the port's MTU.
  private let runLimit: UInt32
  let losses: DriverDropCounter

  // Cold.
  let capabilities: QueueCapabilities
  let hostRole: HostRole

  init(
    _ driver: QueueDriverDispatch, _ capabilities: QueueCapabilities, port: PortIndex,
    kind: PortKind,
    vlanRole: VLANRole = .outside, hostRole: HostRole = .none, slot: UInt16,
    of channels: WorkerResources
  ) {
    self.driver = driver
    self.capabilities = capabilities
    self.port = port
    self.kind = kind
    self.vlanRole = vlanRole
    self.hostRole = hostRole
    isIntercepted = hostRole != .none
    frameLengthMax = UInt32(capabilities.frameLengthMax)
    runLimit = min(frameLengthMax, Frame.singleBufferLengthMax) + 1
    losses = DriverDropCounter(worker: channels.counters, port: channels.portCounters(slot: slot))
  }

  @inline(__always)
  var counters: CounterBlock { losses.port }

  /// Receives one batch. Returns false if nothing arrived and no flush is needed.
  @inline(__always)
  func receive(into batch: inout Batch, memory: inout FrameMemory) -> Bool {
    guard let bytes = driver.receive(into: &batch, memory: &memory, losses: losses) else {
      return false
    }
    recordReceived(TransmitCounts(count: batch.count, bytes: bytes))
    return true
  }

  @inline(__always)
  func recordReceived(_ transfer: TransmitCounts) {
    counters.add(
      UInt64(truncatingIfNeeded: transfer.count), to: PortCounter.receivedFrames.rawValue)
    counters.add(transfer.bytes, to: PortCounter.receivedBytes.rawValue)
  }

  /// Sends a frame. Returns a drop reason on failure.
  @inline(__always)
  func send(_ frame: Frame, memory: inout FrameMemory) -> DropReason? {
    if let reason = driver.transmit(frame, memory: &memory) { return reason }
    recordSent(TransmitCounts(count: 1, bytes: UInt64(frame.length)))
    return nil
  }

  /// Sends consecutive frames with the same verdict, starting at `first`. Returns their count.
  ///
  /// Stops at an oversized or possibly chained frame, or when the driver is full.
  @inline(__always)
  func send(_ batch: inout Batch, from first: Int, memory: inout FrameMemory) -> Int {
    let run = TransmitRun(first: first, verdict: batch.verdicts[first], limit: runLimit)
    let transfer = driver.transmit(run, of: &batch, memory: &memory)
    recordSent(transfer)
    return transfer.count
  }

  /// Sends an unsegmented GSO packet. Returns false if the port cannot accept it.
  func send(_ packet: Frame, as offload: GSOMetadata, memory: inout FrameMemory) -> Bool {
    guard capabilities.takesGSO, offload.frameLengthMax <= frameLengthMax else { return false }
    driver.transmit(packet, as: offload, memory: &memory)
    recordSent(offload.segments)
    return true
  }

  @inline(__always)
  private func recordSent(_ transfer: TransmitCounts) {
    counters.add(UInt64(truncatingIfNeeded: transfer.count), to: PortCounter.sentFrames.rawValue)
    counters.add(transfer.bytes, to: PortCounter.sentBytes.rawValue)
  }

  /// Returns whether the queue has been idle since the last call.
  mutating func settle() -> Bool {
    defer { wasBusy = false }
    return !wasBusy
  }
}
