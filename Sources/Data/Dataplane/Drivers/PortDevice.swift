// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet

/// The owner's half of a driver: one open port.
///
/// Its initialiser opens the port and adds a `QueueOwner` to the `OpenPort` for each queue, at once
/// or when there are some. If that throws, the engine stops the queues that were added.
protocol PortDevice: AnyObject, Sendable {
  /// Its queues, as the workers serve them.
  var port: OpenPort { get }

  /// What it knows of the port; the engine adds the queues' counters.
  var status: PortStatus { get }

  /// Replaces the addresses whose packets are for us, if it tells those from the host's.
  func setOverlayAddresses(_ addresses: [UnderlaySocketAddress]) throws(EngineFailure)

  /// The same for ESP; throws if it never sees such packets.
  func setSecurityAssociations(_ associations: Set<SecurityAssociation>) throws(EngineFailure)

  /// Closes the port; gives what could not be done, and does all the rest.
  ///
  /// With `keepsProgram` it leaves what keeps a station's frames out of the host.
  func close(keepsProgram: Bool) -> [EngineFailure]
}

extension PortDevice {
  func setOverlayAddresses(_ addresses: [UnderlaySocketAddress]) throws(EngineFailure) {}

  func setSecurityAssociations(_ associations: Set<SecurityAssociation>) throws(EngineFailure) {
    throw .noProgramForESP(port.request.port)
  }

  func close(keepsProgram: Bool) -> [EngineFailure] { port.stop() }
}

/// Holds what one queue is made of, until its worker has let go of it.
protocol QueueOwner: AnyObject, Sendable {
  /// The worker's half.
  var driver: QueueDriver { get }
  var capabilities: QueueCapabilities { get }
  /// What the kernel has lost of its frames.
  var kernelDrops: KernelDrops { get }
  /// Ends it; no worker serves it any more.
  func close()
}

extension QueueOwner {
  var kernelDrops: KernelDrops { KernelDrops() }
  func close() {}
}

/// What a queue can do; stages and the engine ask this, and never which driver it has.
struct QueueCapabilities: BitwiseCopyable, Sendable {
  /// The longest frame that it carries, in bytes with the Ethernet header.
  var frameLengthMax: Int = Frame.lengthMax
  /// What becomes readable when it has received something; nil if a worker cannot sleep on it.
  var descriptor: CInt?
  /// Whether frames come by it.
  var receives: Bool = true
  /// Whether frames can leave by it: an interface may have fewer queues to send by.
  var sends: Bool = true
  /// Whether it takes a GSO packet in one piece.
  var takesGSO: Bool = false
  /// Whether nothing tells of its frames, so that its worker must not sleep.
  var needsPolling: Bool = false
  /// Whether the NIC reads and writes the worker's chunks in place.
  var isZeroCopy: Bool = false
  /// Whether it keeps chunks from one breath to the next, which are taken back when it is closed.
  var keepsChunks: Bool = false
}
