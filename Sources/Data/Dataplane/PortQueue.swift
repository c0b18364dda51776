// SPDX-License-Identifier: Apache-2.0

public import Forwarding
internal import Telemetry

/// One queue of one port, as the worker that serves it sees it: its driver, and what is the same
/// for all drivers.
public struct PortQueue: ~Copyable {
  /// What a queue has to do with the host's own network stack.
  enum HostRole: BitwiseCopyable, Sendable {
    /// Nothing: the kernel has its frames before the worker does, or it is a station's.
    case none
    /// An underlay that the kernel does not see: what is not the overlay's goes to its tap.
    case tapped
    /// That tap.
    case tap
  }

  // Hot: touched for every batch.
  let driver: QueueDriver
  /// The worker's loop looks at it; otherwise its descriptor tells when it has something.
  var isPolled: Bool = false
  /// It is on the list of those that are flushed when the breath ends.
  var isPending: Bool = false
  /// Something was received since the last `settle`.
  var wasBusy: Bool = false
  /// What is received goes through the slot's `FaultInjector`.
  var hasFaults: Bool = false { didSet { isIntercepted = hasFaults || hostRole != .none } }
  /// Whether a tap or a fault injector sees its frames before the stages do.
  private(set) var isIntercepted: Bool
  let vlanRole: VLANRole
  let kind: PortKind
  /// The port this is a queue of.
  public let port: PortIndex
  /// The longest frame the port carries, in bytes with its Ethernet header.
  let frameLengthMax: UInt32
  /// Shorter frames are in one piece, and go through the port.
  private let runLimit: UInt32
  let losses: LossCounter

  // Cold.
  let capabilities: QueueCapabilities
  let hostRole: HostRole

  /// A queue of a port, for one slot of a worker.
  init(
    _ driver: QueueDriver, _ capabilities: QueueCapabilities, port: PortIndex, kind: PortKind,
    vlanRole: VLANRole = .outside, hostRole: HostRole = .none, slot: UInt16,
    of ends: WorkerResources
  ) {
    self.driver = driver
    self.capabilities = capabilities
    self.port = port
    self.kind = kind
    self.vlanRole = vlanRole
    self.hostRole = hostRole
    isIntercepted = hostRole != .none
    frameLengthMax = UInt32(capabilities.frameLengthMax)
    runLimit = min(frameLengthMax, Frame.surelyWholeLengthMax) + 1
    losses = LossCounter(worker: ends.counters, port: ends.portCounters(slot: slot))
  }

  /// Its `PortCounter`s.
  @inline(__always)
  var counters: CounterBlock { losses.port }

  /// Draws up to a batch of frames; false if nothing came and nothing is to be flushed.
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

  /// Sends a frame, or says why not.
  @inline(__always)
  func send(_ frame: Frame, memory: inout FrameMemory) -> DropReason? {
    if let reason = driver.transmit(frame, memory: &memory) { return reason }
    recordSent(TransmitCounts(count: 1, bytes: UInt64(frame.length)))
    return nil
  }

  /// Sends the frames from row `first` on, as long as they have its verdict; returns how many.
  ///
  /// Stops before a frame that is longer than the port carries or may be a chain, and when the
  /// driver has no room. What a run has in common is looked at once and counted once.
  @inline(__always)
  func send(_ batch: inout Batch, from first: Int, memory: inout FrameMemory) -> Int {
    let run = TransmitRun(first: first, verdict: batch.verdicts[first], limit: runLimit)
    let transfer = driver.transmit(run, of: &batch, memory: &memory)
    recordSent(transfer)
    return transfer.count
  }

  /// Sends a GSO packet in one piece; false if the port cannot take it so.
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

  /// Says whether the queue received nothing since the last call.
  mutating func settle() -> Bool {
    defer { wasBusy = false }
    return !wasBusy
  }
}
