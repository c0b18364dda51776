// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Glibc
internal import Inet

/// A kernel-bypass underlay, paired with a TAP device that represents it to the host.
///
/// Non-overlay traffic goes to the TAP device, and the host's output leaves through the underlay.
/// Routing, ARP, mesh TCP and the firewall therefore work as on any interface.
final class UserspaceUnderlayDevice: PortDevice {
  let underlay: any PortDevice
  private let tap: OpenPort
  private let addresses: OverlayAddressTable

  /// Opens the TAP queues and then calls `make` to open the underlay.
  init(
    _ port: OpenPort, tap descriptor: CInt,
    by make: (OpenPort) throws(EngineFailure) -> any PortDevice
  ) throws(EngineFailure) {
    let addresses = OverlayAddressTable()
    try addresses.set(port.request.overlayAddresses)
    let tap = OpenPort(port.request, pool: port.pool, hostRole: .tap)
    do throws(EngineFailure) {
      // The host may send before the port has a queue.
      try port.takeLinkDown()
      for host in port.pool.hosts {
        try tap.add(TapQueueOwner(descriptor, addresses, receives: host.index == 0))
      }
      underlay = try make(port)
    } catch {
      _ = tap.stop()
      throw error
    }
    self.tap = tap
    self.addresses = addresses
  }

  var port: OpenPort { underlay.port }
  var status: PortStatus { underlay.status }

  func setOverlayAddresses(_ addresses: [UnderlaySocketAddress]) throws(EngineFailure) {
    try self.addresses.set(addresses)
  }

  /// Does nothing, because workers find the associations in the snapshot.
  func setSecurityAssociations(_ associations: Set<InboundSAIdentifier>) throws(EngineFailure) {}

  func close(keepsProgram: Bool) -> [EngineFailure] {
    underlay.close(keepsProgram: keepsProgram) + tap.stop()
  }
}

/// Owns one worker's TAP descriptor. All workers write, but only one reads.
private final class TapQueueOwner: QueueOwner {
  let capabilities: QueueCapabilities
  private let descriptor: CInt
  private let addresses: OverlayAddressTable
  private let memory: QueueMemory<TapQueue>

  init(_ tap: CInt, _ addresses: OverlayAddressTable, receives: Bool) throws(EngineFailure) {
    let descriptor = fcntl(tap, F_DUPFD_CLOEXEC, 0)
    guard descriptor >= 0 else { throw .descriptor(of: "the underlay's tap", number: errno) }
    self.descriptor = descriptor
    self.addresses = addresses
    // The port's own traffic never leaves through this queue.
    capabilities = QueueCapabilities(
      descriptor: receives ? descriptor : nil, receives: receives, sends: false)
    memory = QueueMemory(TapQueue(descriptor: descriptor, addresses: addresses))
  }

  deinit { Glibc.close(descriptor) }

  var driver: QueueDriverDispatch { .tap(memory.handle) }
}
