// SPDX-License-Identifier: Apache-2.0

internal import CLinux
public import Forwarding
internal import Glibc

@testable public import Dataplane

/// An AF_PACKET port for tests and benchmarks, with a Unix socket pair in place of the interface.
///
/// The worker runs the real driver. A message is a `virtio_net_hdr` followed by a frame or a GSO
/// packet.
///
/// Proof of safety: each system call gets an array with its length.
public final class SocketPairPort {
  /// The length of the `virtio_net_hdr`.
  public static var headerLength: Int { MemoryLayout<clinux_offloads>.size }

  private let port: PortIndex
  private let kind: PortKind
  private let farEndSocket: CInt
  private let sockets: PacketSockets
  private let memory: QueueMemory<AFPacketQueue>

  public init(port: PortIndex, kind: PortKind, supportsUDPGSO: Bool = true) throws(EngineFailure) {
    var ends: [CInt] = [-1, -1]
    let type = CInt(SOCK_SEQPACKET.rawValue | SOCK_NONBLOCK.rawValue | SOCK_CLOEXEC.rawValue)
    guard unsafe socketpair(AF_UNIX, type, 0, &ends) == 0 else {
      throw EngineFailure("cannot open a socket pair: error \(errno)")
    }
    (self.port, self.kind, farEndSocket) = (port, kind, ends[1])
    sockets = PacketSockets(ends[0], isUnderlay: kind == .underlay)
    let exit = AFPacketTransmitter.Egress(
      descriptor: ends[0], port: port, interface: 0, isUnderlay: kind == .underlay,
      supportsUDPGSO: supportsUDPGSO, tag: 0)
    memory = QueueMemory(AFPacketQueue(sockets, exit: exit, receives: true))
  }

  deinit { close(farEndSocket) }

  /// Returns the queue for the slot with the port's number. This object must outlive the queue.
  public func queue(of ends: WorkerResources) -> PortQueue {
    PortQueue(
      .afPacket(memory.handle),
      QueueCapabilities(descriptor: sockets.descriptors[0], receives: true, takesGSO: true),
      port: port, kind: kind, slot: port.number, of: ends)
  }

  /// Queues a message for the worker. Returns false if the socket is full.
  public func inject(_ message: [UInt8]) -> Bool {
    unsafe send(farEndSocket, message, message.count, 0) == message.count
  }

  /// Removes and returns the messages that the worker has sent.
  public func takeSent() -> [[UInt8]] {
    var buffer = [UInt8](repeating: 0, count: Self.headerLength + Frame.lengthMax)
    var messages: [[UInt8]] = []
    while case let length = unsafe recv(farEndSocket, &buffer, buffer.count, 0), length > 0 {
      messages.append(Array(buffer[..<length]))
    }
    return messages
  }
}
