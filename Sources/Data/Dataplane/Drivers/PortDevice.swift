// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet

/// The control side of a driver, representing one open port.
///
/// The initialiser opens the port. The device adds one `QueueOwner` per queue to the `OpenPort`,
/// immediately or when queues appear. If opening throws, the engine stops the queues already added.
protocol PortDevice: AnyObject, Sendable {
  var port: OpenPort { get }

  /// Driver-specific status, to which the engine adds the queue counters.
  var status: PortStatus { get }

  /// Sets the local addresses and UDP ports that distinguish overlay traffic from host traffic.
  func setOverlayAddresses(_ addresses: [UnderlaySocketAddress]) throws(EngineFailure)

  /// Sets the ESP associations to receive. Throws if the driver cannot receive ESP.
  func setSecurityAssociations(_ associations: Set<InboundSAIdentifier>) throws(EngineFailure)

  /// Lets a worker that starts later send to the port. By default, it hands its frames off.
  func connect(_ host: WorkerHandle, of engine: Engine) throws(EngineFailure)

  /// Closes the port, continuing past failures, and returns them.
  ///
  /// `keepsProgram` leaves the program attached that keeps container frames from the host stack.
  func close(keepsProgram: Bool) -> [EngineFailure]
}

extension PortDevice {
  func setOverlayAddresses(_ addresses: [UnderlaySocketAddress]) throws(EngineFailure) {}

  func setSecurityAssociations(_ associations: Set<InboundSAIdentifier>) throws(EngineFailure) {
    throw .noProgramForESP(port.request.port)
  }

  func connect(_ host: WorkerHandle, of engine: Engine) throws(EngineFailure) {
    try port.connect(host)
  }

  func close(keepsProgram: Bool) -> [EngineFailure] { port.stop() }
}

/// Owns a queue's resources until its worker has released the queue.
protocol QueueOwner: AnyObject, Sendable {
  var driver: QueueDriverDispatch { get }
  var capabilities: QueueCapabilities { get }
  /// Frames of this queue that the kernel dropped.
  var kernelDrops: KernelDrops { get }
  /// Sets up what a movable queue needs on a worker, before the queue is added there or moves
  /// there. Another worker may still be serving the queue. If this throws, the queue stays.
  func prepare(for host: WorkerHandle) throws(EngineFailure)
  /// Releases the resources. The worker must have stopped polling the queue.
  func close()
}

extension QueueOwner {
  var kernelDrops: KernelDrops { KernelDrops() }
  func prepare(for host: WorkerHandle) throws(EngineFailure) {}
  func close() {}
}

/// The features of a queue. Stages and the engine check these instead of the driver type.
struct QueueCapabilities: BitwiseCopyable, Sendable {
  /// In bytes, including the Ethernet header.
  var frameLengthMax: Int = Frame.lengthMax
  /// Becomes readable when frames arrive. Nil if the queue has no descriptor to sleep on.
  var descriptor: CInt?
  var receives: Bool = true
  /// Whether the queue can transmit. An interface may have fewer TX than RX queues.
  var sends: Bool = true
  /// Whether the queue accepts unsegmented GSO packets.
  var takesGSO: Bool = false
  /// Whether the queue lacks RX notifications, so that its worker must not sleep.
  var needsPolling: Bool = false
  /// Whether the NIC reads and writes the worker's chunks in place.
  var isZeroCopy: Bool = false
  /// Whether the queue holds chunks across iterations, which must be reclaimed when it closes.
  var keepsChunks: Bool = false
  /// Whether any worker can serve the queue, and another can take it over. `QueueEvent.started`
  /// then recurs on each new worker, and a flush must leave no chunk with the queue unless
  /// `WorkerQueue.holdsFrames` says so.
  var isMovable: Bool = false
}
