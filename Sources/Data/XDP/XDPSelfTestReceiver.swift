// SPDX-License-Identifier: Apache-2.0

internal import Tables

/// Temporary AF_XDP sockets on all queues of an interface, which receive self-test frames into a
/// small UMEM.
///
/// Not thread-safe. The kernel releases the queues shortly after `close()`.
public final class XDPSelfTestReceiver {
  /// Returns the chunk count and ring size per queue: enough for 64 single-buffer frames or over 50
  /// frames of 18 buffers.
  public static func chunksPerQueue(frameLengthMax: Int) -> Int {
    frameLengthMax <= UMEM.frameLengthMax ? 64 : 1024
  }

  private let memory: MappedMemory
  private let queues: [Queue]

  private final class Queue {
    let socket: XDPSocket
    var rings: SocketRings

    init(_ socket: XDPSocket) {
      self.socket = socket
      rings = socket.socketHalf()
    }
  }

  /// Returns the required UMEM size in bytes.
  public static func memoryLength(queueCount: Int, frameLengthMax: Int) -> Int {
    queueCount * chunksPerQueue(frameLengthMax: frameLengthMax) * UMEM.chunkLength
  }

  /// Binds every queue. `umem` must be `memoryLength` bytes and have no sockets.
  public init(umem: UMEM, interface: String, queueCount: Int) throws(XDPError) {
    memory = umem.memory
    let chunks = umem.memory.length / UMEM.chunkLength / max(1, queueCount)
    var queues: [Queue] = []
    do throws(XDPError) {
      for number in 0..<queueCount {
        let socket = try XDPSocket(
          umem: umem,
          options: XDPSocket.Options(
            interface: interface, queue: UInt32(number),
            ringCapacity: UInt32(chunks)))
        let queue = Queue(socket)
        for chunk in 0..<chunks {
          let index = number * chunks + chunk
          _ = queue.rings.fill.append(UInt64(index * UMEM.chunkLength))
        }
        queue.rings.fill.publish()
        queues.append(queue)
      }
    } catch {
      for queue in queues.reversed() { queue.socket.close() }
      throw error
    }
    self.queues = queues
  }

  /// Adds the sockets to a program's socket map.
  public func join(_ program: borrowing XDPProgram) throws(ProgramError) {
    for (number, queue) in queues.enumerated() {
      try program.setSocket(queue.socket.descriptor, queue: UInt32(number))
    }
  }

  /// Returns all received frames. The kernel publishes a frame's buffers together.
  public func take() -> [[UInt8]] {
    var frames: [[UInt8]] = []
    for queue in queues {
      var frame: [UInt8]? = []
      while let found = queue.rings.receive.next() {
        if let piece = copy(found) { frame?.append(contentsOf: piece) } else { frame = nil }
        if found.options & XDPDescriptor.continued == 0 {
          if let frame { frames.append(frame) }
          frame = []
        }
        let chunk = found.address / UInt64(UMEM.chunkLength)
        _ = queue.rings.fill.append(chunk * UInt64(UMEM.chunkLength))
      }
      queue.rings.receive.release()
      queue.rings.fill.publish()
    }
    return frames
  }

  private func copy(_ found: XDPDescriptor) -> [UInt8]? {
    let length = Int(found.length)
    guard length <= UMEM.chunkLength, found.address <= UInt64(memory.length - length) else {
      return nil
    }
    return memory.copy(from: Int(found.address), count: length)
  }

  /// Closes the sockets in reverse order, because the first holds the UMEM registration.
  public func close() {
    for queue in queues.reversed() { queue.socket.close() }
  }

  deinit { close() }
}
