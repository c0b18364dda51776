// SPDX-License-Identifier: Apache-2.0

public import Forwarding
internal import Inet
internal import Tables

/// An underlay whose frames travel through the kernel's UDP sockets.
///
/// Every worker has sockets of its own, among which the kernel spreads flows.
final class UDPDevice: PortDevice {
  let port: OpenPort

  /// A UDP port that somebody else has is refused (`UDPQueueOwner.requireFree`).
  init(_ port: OpenPort, _ request: SocketPortRequest) throws(EngineFailure) {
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
    // After a change that failed half way some workers have the port, and it would not seem free.
    guard let first, try cede(udpPort) else { return }
    try UDPQueueOwner.requireFree(udpPort, first.options.address)
    try changeSockets { owner throws(EngineFailure) in try owner.reopen(udpPort, isBound: true) }
  }

  /// Changes the sockets of each queue while its worker does not serve it.
  private func changeSockets(
    _ change: (UDPQueueOwner) throws(EngineFailure) -> Void
  ) throws(EngineFailure) {
    for queue in port.queues {
      guard let owner = queue.owner as? UDPQueueOwner else { continue }
      let host = port.pool.hosts[queue.worker]
      // A worker that has a command before it may be using what is about to change.
      guard host.hasAnswered else { throw .workerSilent(queue.worker) }
      try host.command(WorkerCommand(.stopQueue, slot: queue.slot))
      let result = Result { () throws(EngineFailure) in try change(owner) }
      try host.command(WorkerCommand(.startQueue, slot: queue.slot))
      try result.get()
    }
  }
}

extension Engine {
  /// The longest frame that a port of UDP sockets carries.
  public static var socketFrameLengthMax: Int { Frame.lengthMax }

  /// Opens a port of UDP sockets in this process's network namespace, as `openPort` does others.
  public func openSockets(_ request: SocketPortRequest) throws(EngineFailure) {
    let common = PortRequest(
      port: request.port, kind: .underlay, interface: "", interfaceIndex: 0,
      queues: QueueCounts(receive: workerCount, transmit: workerCount),
      frameLengthMax: Engine.socketFrameLengthMax)
    try open(common) { port throws(EngineFailure) in try UDPDevice(port, request) }
  }

  /// Has an open port of sockets receive from one more UDP port, and send from it what has that
  /// source port.
  ///
  /// Each worker stops serving the port for as long as it takes to bind a socket, and drops what it
  /// would send through it meanwhile. If it fails, nothing has changed.
  public func addUDPPort(_ udpPort: UInt16, port: PortIndex) throws(EngineFailure) {
    try (device(of: port) as? UDPDevice)?.add(udpPort)
  }

  /// Has a port of sockets receive from a UDP port no more; its first one stays.
  ///
  /// Each worker stops serving the port meanwhile, as for `addUDPPort`.
  public func removeUDPPort(_ udpPort: UInt16, port: PortIndex) throws(EngineFailure) {
    try (device(of: port) as? UDPDevice)?.remove(udpPort)
  }

  /// Frees a UDP port for a tunnel socket of the kernel; false if the sockets do not have it.
  ///
  /// They still send what has that source port, from another one.
  public func cedeUDPPort(_ udpPort: UInt16, port: PortIndex) throws(EngineFailure) -> Bool {
    try (device(of: port) as? UDPDevice)?.cede(udpPort) ?? false
  }

  /// Binds the sockets to a UDP port again that they have ceded.
  public func reclaimUDPPort(_ udpPort: UInt16, port: PortIndex) throws(EngineFailure) {
    try (device(of: port) as? UDPDevice)?.reclaim(udpPort)
  }
}
