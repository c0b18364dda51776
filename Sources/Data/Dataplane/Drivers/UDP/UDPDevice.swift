// SPDX-License-Identifier: Apache-2.0

public import Forwarding
internal import Inet
internal import Tables

/// An underlay port that uses kernel UDP sockets.
///
/// Each worker has its own sockets, and the kernel distributes flows among them.
final class UDPDevice: PortDevice {
  let port: OpenPort

  /// Throws if a UDP port is already in use (`UDPQueueOwner.requireFree`).
  init(_ port: OpenPort, _ request: UDPUnderlayPortRequest) throws(EngineFailure) {
    self.port = port
    for udpPort in request.udpPorts { try UDPQueueOwner.requireFree(udpPort, request.address) }
    let options = UDPQueueOwner.Options(port: request.port, address: request.address)
    for _ in port.pool.hosts {
      let owner: UDPQueueOwner
      do throws(MemoryError) { owner = try UDPQueueOwner(options) } catch { throw .memory(error) }
      for udpPort in request.udpPorts { try owner.open(udpPort) }
      try port.add(owner)
    }
  }

  /// All workers have the same UDP ports.
  private var first: UDPQueueOwner? { port.queues.first?.owner as? UDPQueueOwner }

  var status: PortStatus {
    let udpPorts: [UInt16] = first?.udpPorts ?? []
    let list: String = udpPorts.map(String.init).joined(separator: ", ")
    let address: String = first.map { $0.options.address.description } ?? ""
    return PortStatus(
      mode: .sockets, reason: "UDP \(udpPorts.count == 1 ? "port" : "ports") \(list) of \(address)",
      programIdentifier: 0, zeroCopy: false, queueCount: 0)
  }

  fileprivate func add(_ udpPort: UInt16) throws(EngineFailure) {
    guard let first, !first.udpPorts.contains(udpPort) else { return }
    try UDPQueueOwner.requireFree(udpPort, first.options.address)
    do throws(EngineFailure) {
      try changeSockets { owner throws(EngineFailure) in try owner.open(udpPort) }
    } catch {
      try? changeSockets { $0.close(udpPort) }
      throw error
    }
  }

  fileprivate func remove(_ udpPort: UInt16) throws(EngineFailure) {
    guard let first, first.udpPorts.dropFirst().contains(udpPort) else { return }
    try changeSockets { $0.close(udpPort) }
  }

  fileprivate func cede(_ udpPort: UInt16) throws(EngineFailure) -> Bool {
    guard first?.udpPorts.contains(udpPort) == true else { return false }
    try changeSockets { owner throws(EngineFailure) in try owner.reopen(udpPort, isBound: false) }
    return true
  }

  fileprivate func reclaim(_ udpPort: UInt16) throws(EngineFailure) {
    // After a partial failure some workers may still hold the port, which would look in use.
    guard let first, try cede(udpPort) else { return }
    try UDPQueueOwner.requireFree(udpPort, first.options.address)
    try changeSockets { owner throws(EngineFailure) in try owner.reopen(udpPort, isBound: true) }
  }

  /// Stops each queue in turn, applies `change` to its sockets and restarts it.
  private func changeSockets(
    _ change: (UDPQueueOwner) throws(EngineFailure) -> Void
  ) throws(EngineFailure) {
    for queue in port.queues {
      guard let owner = queue.owner as? UDPQueueOwner else { continue }
      let host = port.pool.hosts[queue.worker]
      // A worker with a pending command may still be using the sockets.
      guard host.hasAnswered else { throw .workerUnresponsive(queue.worker) }
      try host.command(WorkerCommand(.stopQueue, slot: queue.slot))
      let result = Result { () throws(EngineFailure) in try change(owner) }
      try host.command(WorkerCommand(.startQueue, slot: queue.slot))
      try result.get()
    }
  }
}

extension Engine {
  /// The maximum frame length of a UDP socket port.
  public static var socketFrameLengthMax: Int { Frame.lengthMax }

  /// Opens an underlay port backed by UDP sockets in this process's network namespace.
  public func openSockets(_ request: UDPUnderlayPortRequest) throws(EngineFailure) {
    let common = PortRequest(
      port: request.port, kind: .underlay, interface: "", interfaceIndex: 0,
      queues: QueueCounts(receive: workerCount, transmit: workerCount),
      frameLengthMax: Engine.socketFrameLengthMax)
    try open(common) { port throws(EngineFailure) in try UDPDevice(port, request) }
  }

  /// Binds an additional UDP port, used to receive and to send frames with that source port.
  ///
  /// Each worker pauses the queue during the bind and drops its output meanwhile. A failure changes
  /// nothing.
  public func addUDPPort(_ udpPort: UInt16, port: PortIndex) throws(EngineFailure) {
    try (device(of: port) as? UDPDevice)?.add(udpPort)
  }

  /// Closes a UDP port other than the first. Pauses the queues like `addUDPPort`.
  public func removeUDPPort(_ udpPort: UInt16, port: PortIndex) throws(EngineFailure) {
    try (device(of: port) as? UDPDevice)?.remove(udpPort)
  }

  /// Releases a UDP port for use by a kernel tunnel socket. Returns false if the port is not open.
  ///
  /// Frames with that source port are then sent from an ephemeral port.
  public func cedeUDPPort(_ udpPort: UInt16, port: PortIndex) throws(EngineFailure) -> Bool {
    try (device(of: port) as? UDPDevice)?.cede(udpPort) ?? false
  }

  /// Rebinds a UDP port released by `cedeUDPPort`.
  public func reclaimUDPPort(_ udpPort: UInt16, port: PortIndex) throws(EngineFailure) {
    try (device(of: port) as? UDPDevice)?.reclaim(udpPort)
  }
}
