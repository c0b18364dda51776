// SPDX-License-Identifier: Apache-2.0

package import Dataplane
import Forwarding
import Glibc
package import Inet
import TestSupport

/// Drives a worker's UDP socket port one step at a time.
package final class SocketBench {
  package struct Options {
    /// The UDP ports to bind; if empty, a free port is chosen.
    package var udpPorts: [UInt16] = []
    /// The bind address.
    package var address = IPv4Address(bits: 0)
    package var frameCount = 1024
    /// Whether UDP GRO and GSO are enabled.
    package var hasSegmentation = true
    package var sharesSockets = false

    package init() {}
  }

  package let options: Options
  package let port: UDPQueueOwner
  package var memory: FrameMemory
  private let ends: WorkerResources
  private var batch = Batch()

  /// Binds the sockets and serves the queue.
  package init(_ options: Options = Options()) throws {
    var options = options
    if options.udpPorts.isEmpty { options.udpPorts = [try PlainSocket.freePort()] }
    self.options = options
    ends = try WorkerResources(frameCount: options.frameCount)
    memory = FrameMemory(memory: ends.frames)
    var wanted = UDPQueueOwner.Options(port: PortIndex(3), address: .init(options.address))
    wanted.hasSegmentation = options.hasSegmentation
    wanted.sharesSockets = options.sharesSockets
    port = try UDPQueueOwner(wanted)
    for udpPort in options.udpPorts { try port.open(udpPort) }
    ends.ports.fill(0, with: port.queue(for: 0, of: ends))
    ends.ports.start(0, memory: &memory)
    _ = flushQueues()
  }

  deinit { ends.ports.empty(0) }

  package var udpPort: UInt16 { options.udpPorts[0] }

  /// Whether all chunks are free.
  package var isAtRest: Bool {
    memory.freeCount == options.frameCount
  }

  /// The port's kernel drop counters.
  package var losses:
    (
      receiveDropped: UInt64, transmitInvalid: UInt64, transmitRefused: UInt64,
      transmitDropped: UInt64
    )
  {
    let drops = port.kernelDrops
    return (
      drops.receiveDropped, drops.transmitInvalid, drops.transmitRefused, drops.transmitDropped
    )
  }

  /// Flushes the TX queues, as at the end of a worker iteration.
  package func flushQueues() -> FlushSummary { ends.ports.flushQueues(memory: &memory) }

  /// Receives and discards one batch; returns its frame count.
  package func runIteration() -> Int {
    ends.ports.receive(0, into: &batch, memory: &memory)
    for row in 0..<batch.count { memory.give(batch.frames[row]) }
    _ = flushQueues()
    return batch.count
  }

  /// Receives one batch.
  package func receive() -> [[UInt8]] {
    ends.ports.receive(0, into: &batch, memory: &memory)
    let frames = (0..<batch.count).map { bytes(of: batch.frames[$0]) }
    for row in 0..<batch.count { memory.give(batch.frames[row]) }
    _ = flushQueues()
    return frames
  }

  /// Polls until `count` frames have arrived, for up to ten seconds.
  package func receive(count: Int) -> [[UInt8]] {
    var frames: [[UInt8]] = []
    var deadline = PollingDeadline(after: .seconds(10), interval: .milliseconds(1))
    while frames.count < count {
      let more = receive()
      frames += more
      if more.isEmpty, !deadline.pause() { break }
    }
    return frames
  }

  private func bytes(of frame: Frame) -> [UInt8] {
    var bytes = [UInt8](repeating: 0, count: Int(frame.length))
    var span = bytes.mutableSpan
    memory.read(frame, from: 0, into: &span)
    return bytes
  }

  /// Enqueues a frame; returns false if the queue is full or no chunk is free.
  package func put(_ bytes: [UInt8]) -> Bool {
    guard let frame = memory.allocateFrame(length: bytes.count) else { return false }
    memory.scatter(bytes.span, into: frame, at: 0)
    if ends.ports.send(frame, 0, memory: &memory) == nil { return true }
    memory.give(frame)
    return false
  }

  /// Sends frames, flushing as needed; returns the number of system calls.
  package func send(_ frames: [[UInt8]]) -> Int {
    var calls = 0
    for frame in frames {
      var attempts = 0
      while !put(frame), attempts < 10_000 {
        calls += flushQueues().wakeups
        attempts += 1
      }
    }
    for _ in 0..<10_000 {
      let flushSummary = flushQueues()
      calls += flushSummary.wakeups
      guard flushSummary.hasPendingWork else { break }
    }
    return calls
  }
}

/// A frame of the underlay: Ethernet, IPv4 and UDP headers around a payload.
package struct UnderlayFrame {
  /// The sender; 0.0.0.0 leaves the choice to the kernel.
  package var source = IPv4Address(bits: 0)
  package var destination = PlainSocket.loopback
  package var sourcePort: UInt16
  package var destinationPort: UInt16
  package var mayFragment = false

  package init(from sourcePort: UInt16, to destinationPort: UInt16) {
    self.sourcePort = sourcePort
    self.destinationPort = destinationPort
  }

  /// Serialises the headers and `payload`.
  package func bytes(_ payload: [UInt8]) -> [UInt8] {
    var header: [UInt8] = [0x45, 0] + octets(UInt16(truncatingIfNeeded: payload.count + 28))
    header += [0, 0, mayFragment ? 0 : 0x40, 0, 64, 17, 0, 0]
    header += octets(source.bits) + octets(destination.bits)
    let checksum = internetChecksum(header)
    header.replaceSubrange(10..<12, with: octets(checksum))
    return [UInt8](repeating: 0, count: 12) + [8, 0] + header + octets(sourcePort)
      + octets(destinationPort) + octets(UInt16(truncatingIfNeeded: payload.count + 8)) + [0, 0]
      + payload
  }
}
