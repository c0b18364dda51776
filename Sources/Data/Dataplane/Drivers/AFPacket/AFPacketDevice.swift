// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Synchronization

/// A port that transmits frames and GSO packets through AF_PACKET sockets, one queue per worker.
///
/// Frames are received through the punt path, to which a tc program redirects them. Only a VLAN
/// uplink receives on sockets of its own.
final class AFPacketDevice: PortDevice {
  let port: OpenPort

  init(_ port: OpenPort, engine: Engine) throws(EngineFailure) {
    self.port = port
    let count: Int = port.request.vlanRole == .uplink ? engine.workerCount : 0
    let takesUDP: Bool = engine.puntPath.withLock { $0.takesUDP }
    for sockets in try PacketSockets.open(uplink: port.request, workerCount: count) {
      try port.add(AFPacketQueueOwner(port.request, sockets, supportsUDPGSO: takesUDP, ring: nil))
    }
    for host in engine.hosts.dropFirst(count) { try connect(host, of: engine) }
  }

  func connect(_ host: WorkerHandle, of engine: Engine) throws(EngineFailure) {
    let path: PuntPathResources = engine.puntPath.withLock { $0 }
    guard host.index < path.sockets.count else {
      throw EngineFailure("the engine has no punt path")
    }
    let usesRing: Bool =
      engine.options.usesTransmitRing && port.request.kind == .underlay && path.takesUDP
    let owner = AFPacketQueueOwner(
      port.request, path.sockets[host.index], supportsUDPGSO: path.takesUDP,
      ring: usesRing ? try TransmitRing(on: port.request) : nil)
    try port.add(owner, to: host)
  }

  var status: PortStatus {
    let request = port.request
    let reason = request.vlanRole == .uplink ? "VLAN \(request.tag) on \(request.interface)" : ""
    return PortStatus(
      mode: .segments, reason: reason, programIdentifier: 0, zeroCopy: false, queueCount: 0)
  }
}

/// Owns one worker's queue of an AF_PACKET port.
final class AFPacketQueueOwner: QueueOwner {
  let capabilities: QueueCapabilities
  private let sockets: PacketSockets
  private let memory: QueueMemory<AFPacketQueue>
  private let ring: TransmitRing?

  /// Takes ownership of the ring.
  init(_ request: PortRequest, _ sockets: PacketSockets, supportsUDPGSO: Bool, ring: TransmitRing?)
  {
    let isUplink: Bool = request.vlanRole == .uplink && sockets.backlogs == nil
    let isUnderlay: Bool = request.kind == .underlay
    let exit = AFPacketTransmitter.Egress(
      descriptor: sockets.sender(toUnderlay: isUnderlay), port: request.port,
      interface: Int32(clamping: request.interfaceIndex), isUnderlay: isUnderlay,
      supportsUDPGSO: supportsUDPGSO, tag: request.tag, ring: ring)
    self.ring = ring
    self.sockets = sockets
    capabilities = QueueCapabilities(
      descriptor: isUplink ? exit.descriptor : nil, receives: isUplink, takesGSO: true)
    memory = QueueMemory(AFPacketQueue(sockets, exit: exit, receives: isUplink))
  }

  deinit { ring?.close() }

  var driver: QueueDriverDispatch { .afPacket(memory.handle) }

  /// Receive buffer overflows of an uplink. Punt path drops cannot be attributed to a port.
  var kernelDrops: KernelDrops {
    var drops = KernelDrops()
    if capabilities.receives { drops.receiveDropped = sockets.droppedCount(of: 0) }
    return drops
  }
}
