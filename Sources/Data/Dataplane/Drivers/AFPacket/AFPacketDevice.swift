// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Synchronization

/// A port whose frames leave by packet sockets, GSO packets too, with a queue for each worker.
///
/// They come by the punt path, where a program of tc has sent them, or, if it is the uplink of a
/// VLAN, by sockets of its own.
final class AFPacketDevice: PortDevice {
  let port: OpenPort

  init(_ port: OpenPort, engine: Engine) throws(EngineFailure) {
    self.port = port
    var path = engine.puntPath.withLock { $0 }
    if port.request.vlanRole == .uplink {
      path.sockets = try PacketSockets.open(uplink: port.request, workerCount: engine.workerCount)
    }
    guard !path.sockets.isEmpty else { throw EngineFailure("the engine has no punt path") }
    for sockets in path.sockets {
      try port.add(AFPacketQueueOwner(port.request, sockets, joinsUDP: path.takesUDP))
    }
  }

  var status: PortStatus {
    let request = port.request
    let reason = request.vlanRole == .uplink ? "VLAN \(request.tag) on \(request.interface)" : ""
    return PortStatus(
      mode: .segments, reason: reason, programIdentifier: 0, zeroCopy: false, queueCount: 0)
  }
}

/// One worker's part of such a port.
final class AFPacketQueueOwner: QueueOwner {
  let capabilities: QueueCapabilities
  private let sockets: PacketSockets
  private let memory: QueueMemory<AFPacketQueue>

  init(_ request: PortRequest, _ sockets: PacketSockets, joinsUDP: Bool) {
    let (isUplink, isUnderlay) = (request.vlanRole == .uplink, request.kind == .underlay)
    // By the other lane's socket: none sees a frame of its own again, as a container that bridges
    // would bring it back.
    let exit = PacketTransmitter.Egress(
      descriptor: sockets.descriptors[isUnderlay ? 1 : 0],
      interface: Int32(clamping: request.interfaceIndex), isUnderlay: isUnderlay,
      joinsUDP: joinsUDP, tag: request.tag)
    self.sockets = sockets
    capabilities = QueueCapabilities(
      descriptor: isUplink ? exit.descriptor : nil, receives: isUplink, takesGSO: true)
    memory = QueueMemory(AFPacketQueue(sockets, exit: exit, receives: isUplink))
  }

  var driver: QueueDriver { .afPacket(memory.handle) }

  /// What an uplink's socket had no room for; the punt path's losses are no single port's.
  var kernelDrops: KernelDrops {
    var drops = KernelDrops()
    if capabilities.receives { drops.receiveDropped = sockets.droppedCount(of: 0) }
    return drops
  }
}
