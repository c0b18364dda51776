// SPDX-License-Identifier: Apache-2.0

public import Forwarding
internal import Inet
internal import Tables

/// An underlay port that uses kernel UDP sockets.
///
/// Each worker has its own sockets, and the kernel distributes flows among them. If workers start
/// only under load, the first has the only sockets, and the others just send through them.
final class UDPDevice: PortDevice {
  let port: OpenPort

  /// Throws if a UDP port is already in use (`UDPQueueOwner.requireFree`).
  init(
    _ port: OpenPort, _ request: UDPUnderlayPortRequest, isElastic: Bool
  ) throws(EngineFailure) {
    self.port = port
    for udpPort in request.udpPorts { try UDPQueueOwner.requireFree(udpPort, request.address) }
    var options = UDPQueueOwner.Options(port: request.port, address: request.address)
    options.sharesSockets = isElastic
    for host in port.pool.hosts { try addQueue(to: host, options, udpPorts: request.udpPorts) }
  }

  func connect(_ host: WorkerHandle, of engine: Engine) throws(EngineFailure) {
    if let first { try addQueue(to: host, first.options, udpPorts: first.udpPorts) }
  }

  private func addQueue(
    to host: WorkerHandle, _ options: UDPQueueOwner.Options, udpPorts: [UInt16]
  ) throws(EngineFailure) {
    let owner: UDPQueueOwner
    do { owner = try UDPQueueOwner(options, beside: first) } catch { throw .memory(error) }
    try owner.changeSockets { owner throws(EngineFailure) in
      for udpPort in udpPorts { try owner.open(udpPort) }
    }
    try port.add(owner, to: host)
  }

  /// All workers have the same UDP ports.
  fileprivate var first: UDPQueueOwner? { port.queues.first?.owner as? UDPQueueOwner }

  var status: PortStatus {
    let udpPorts: [UInt16] = first?.udpPorts ?? []
    let list: String = udpPorts.map(String.init).joined(separator: ", ")
    let address: String = first.map { $0.options.address.description } ?? ""
    var reason: String = "UDP \(udpPorts.count == 1 ? "port" : "ports") \(list) of \(address)"
    if let count: Int = first?.lanes.missingCount, count > 0 {
      reason += "; cannot bind \(count) of the \(Lane.count) source ports from \(Lane.firstPort)"
    }
    return PortStatus(
      mode: .sockets, reason: reason, programIdentifier: 0, zeroCopy: false, queueCount: 0)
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

  /// Stops the queues, applies `change` to their sockets and restarts them: together if they share
  /// sockets, and otherwise in turn.
  private func changeSockets(
    _ change: (UDPQueueOwner) throws(EngineFailure) -> Void
  ) throws(EngineFailure) {
    let isShared: Bool = first?.options.sharesSockets == true
    for queues in isShared ? [port.queues] : port.queues.map({ [$0] }) {
      // A worker with a pending command may still be using the sockets.
      if let silent = queues.first(where: { !port.pool.hosts[$0.worker].hasAnswered }) {
        throw .workerUnresponsive(silent.worker)
      }
      var failure: EngineFailure?
      func forAll(_ step: (OpenPort.Queue) throws(EngineFailure) -> Void) {
        for queue in queues { do { try step(queue) } catch { failure = failure ?? error } }
      }
      forAll { queue throws(EngineFailure) in
        try port.pool.hosts[queue.worker].command(WorkerCommand(.stopQueue, slot: queue.slot))
      }
      if failure == nil {
        forAll { queue throws(EngineFailure) in
          try (queue.owner as? UDPQueueOwner)?.changeSockets(change)
        }
      }
      forAll { queue throws(EngineFailure) in
        try port.pool.hosts[queue.worker].command(WorkerCommand(.startQueue, slot: queue.slot))
      }
      if let failure { throw failure }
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
    try open(common) { port throws(EngineFailure) in
      try UDPDevice(port, request, isElastic: options.isElastic)
    }
  }

  /// Selects what leaves from the lanes' source ports, and binds those that are free if any does.
  public func useLanePorts(_ use: LanePortUse, port: PortIndex) {
    (device(of: port) as? UDPDevice)?.first?.useLanePorts(use)
  }

  /// Binds an additional UDP port, used to receive and to send frames with that source port.
  ///
  /// Each worker pauses the queue during the bind and drops its output meanwhile. A failure changes
  /// nothing.
  public func addUDPPort(_ udpPort: UInt16, port: PortIndex) throws(EngineFailure) {
    try withFixedWorkers { () throws(EngineFailure) in
      try (device(of: port) as? UDPDevice)?.add(udpPort)
    }
  }

  /// Closes a UDP port other than the first. Pauses the queues like `addUDPPort`.
  public func removeUDPPort(_ udpPort: UInt16, port: PortIndex) throws(EngineFailure) {
    try withFixedWorkers { () throws(EngineFailure) in
      try (device(of: port) as? UDPDevice)?.remove(udpPort)
    }
  }

  /// Releases a UDP port for use by a kernel tunnel socket. Returns false if the port is not open.
  ///
  /// Frames with that source port are then sent from an ephemeral port.
  public func cedeUDPPort(_ udpPort: UInt16, port: PortIndex) throws(EngineFailure) -> Bool {
    try withFixedWorkers { () throws(EngineFailure) in
      try (device(of: port) as? UDPDevice)?.cede(udpPort) ?? false
    }
  }

  /// Rebinds a UDP port released by `cedeUDPPort`.
  public func reclaimUDPPort(_ udpPort: UInt16, port: PortIndex) throws(EngineFailure) {
    try withFixedWorkers { () throws(EngineFailure) in
      try (device(of: port) as? UDPDevice)?.reclaim(udpPort)
    }
  }
}
