// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Glibc
internal import Inet

/// An underlay that the kernel does not see, with the tap that stands for it.
///
/// The tap gets all that is not the overlay's, and what the host sends into it leaves by the
/// underlay. So routes, ARP, the mesh's TCP and the firewall work as on any interface.
final class UserspaceUnderlayDevice: PortDevice {
  private let underlay: any PortDevice
  private let tap: OpenPort
  private let addresses: OverlayAddressTable

  /// Opens the tap's queues, and then the port itself by `make`.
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

  /// Workers know those by the snapshot.
  func setSecurityAssociations(_ associations: Set<SecurityAssociation>) throws(EngineFailure) {}

  func close(keepsProgram: Bool) -> [EngineFailure] {
    underlay.close(keepsProgram: keepsProgram) + tap.stop()
  }
}

/// One worker's descriptor of a tap; all write to it, and one reads.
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
    // It is not by this queue that frames leave for its port.
    capabilities = QueueCapabilities(
      descriptor: receives ? descriptor : nil, receives: receives, sends: false)
    memory = QueueMemory(TapQueue(descriptor: descriptor, addresses: addresses))
  }

  deinit { Glibc.close(descriptor) }

  var driver: QueueDriver { .tap(memory.handle) }
}
