// SPDX-License-Identifier: Apache-2.0

internal import Forwarding

/// The handshake state machine for one memif client.
///
/// It does no socket I/O, so tests and the fuzzer can drive it directly.
struct MemifSession {
  let memory: MemifMemory
  /// The client's application name. Nil before INIT.
  private(set) var name: String?
  private(set) var isConnected: Bool = false
  /// The interface name that is reported to the client.
  private let interface: String

  init(interface: String) throws(MemifProtocolError) {
    self.interface = interface
    memory = try MemifMemory()
  }

  /// Returns the reply to a message, or nil if the client disconnects.
  ///
  /// The caller keeps ownership of the descriptor.
  mutating func handle(
    _ message: MemifMessage, descriptor: CInt?
  ) throws(MemifProtocolError) -> MemifReply? {
    switch (message, descriptor) {
    case (.disconnect, _): return nil
    case _ where isConnected:
      throw MemifProtocolError("a message after CONNECT; connect anew for changes")
    case (.initialise(let version, let interface, let mode, let name), _) where self.name == nil:
      self.name = name
      try Self.check(version: version, interface: interface, mode: mode)
    case _ where name == nil, (.initialise, _):
      throw MemifProtocolError("INIT has to be the first message, and no other")
    case (.addRegion(let index, let length), let file?):
      try memory.addRegion(index, length: length, file: file)
    case (.addRing(let ring), let event?): try memory.addRing(ring, event: event)
    case (.addRegion, nil), (.addRing, nil):
      throw MemifProtocolError(
        "a region or a ring without its descriptor, or weftd has too many open files")
    case (.connect, _):
      guard !memory.fromClient.isEmpty, !memory.toClient.isEmpty else {
        throw MemifProtocolError("CONNECT without a ring in each direction")
      }
      isConnected = true
      return .connected(interface: interface)
    }
    return .acknowledge
  }

  private static func check(
    version: UInt16, interface: UInt32, mode: UInt8
  ) throws(MemifProtocolError) {
    guard version == MemifMessage.version else {
      throw MemifProtocolError("version \(version >> 8).\(version & 255) of memif; use 2.0")
    }
    guard interface == 0 else {
      throw MemifProtocolError(
        "interface id \(interface); each port has a socket of its own, so use id 0")
    }
    guard mode == 0 else { throw MemifProtocolError("mode \(mode); use the mode for Ethernet") }
  }

  /// Pairs the RX and TX rings with the same index into queues.
  func makeQueues() -> [MemifQueueOwner] {
    (0..<max(memory.fromClient.count, memory.toClient.count)).map {
      MemifQueueOwner($0, of: memory)
    }
  }

  /// The error to report after `MemifMemory.disconnectEvent` was signalled.
  var problem: MemifProtocolError {
    MemifProtocolError(
      memory.isLost
        ? "its memory shrank, or a huge page of it could not be had"
        : "a ring makes no sense: its head, a frame without end, or a buffer outside of its memory")
  }
}

final class MemifQueueOwner: QueueOwner {
  let capabilities: QueueCapabilities
  private let client: MemifMemory
  private let memory: QueueMemory<MemifQueue>

  fileprivate init(_ number: Int, of client: MemifMemory) {
    let event: CInt? = client.fromClient.dropFirst(number).first?.event
    self.client = client
    capabilities = QueueCapabilities(
      descriptor: event, receives: event != nil, sends: number < client.toClient.count,
      isMovable: true)
    memory = QueueMemory(MemifQueue(number, of: client))
  }

  var driver: QueueDriverDispatch { .memif(memory.handle) }
}
