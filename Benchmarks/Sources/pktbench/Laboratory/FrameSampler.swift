// SPDX-License-Identifier: Apache-2.0

import Dataplane
import Forwarding
import Foundation
import HostNetwork
import Synchronization
import Tables
import XDP

/// An AF_XDP receiver that copies out frames for verification.
final class FrameSampler: Sendable {
  let socket: XDPSocket
  private let state: Mutex<State>

  struct State: ~Copyable {
    var frames: FrameMemory
    var rings: SocketRings

    mutating func next() -> [UInt8]? {
      guard let descriptor = rings.receive.next() else { return nil }
      rings.receive.release()
      let frame = Frame(
        address: UInt32(truncatingIfNeeded: descriptor.address), length: descriptor.length)
      let copy = octets(of: frame)
      _ = rings.fill.append(descriptor.address & ~UInt64(UMEM.chunkLength - 1))
      rings.fill.publish()
      return copy
    }

    private func octets(of frame: Frame) -> [UInt8] {
      let bytes = frames.bytes(of: frame)
      return bytes.indices.map { bytes[$0] }
    }
  }

  private static let chunkCount = 256

  /// Binds to queue 0 of an interface in the calling thread's network namespace.
  init(interface: String) throws {
    let memory = try MappedMemory(
      length: FrameSampler.chunkCount * UMEM.chunkLength, name: "pktbench-receiver")
    socket = try XDPSocket(
      umem: UMEM(memory: memory),
      options: XDPSocket.Options(
        interface: interface, queue: 0, ringCapacity: UMEM.ringCapacity))
    state = Mutex(State(frames: FrameMemory(memory: memory), rings: socket.socketHalf()))
    state.withLock { state in
      for number in 0..<FrameSampler.chunkCount {
        _ = state.rings.fill.append(UInt64(number * UMEM.chunkLength))
      }
      state.rings.fill.publish()
    }
  }

  /// The next frame's bytes; nil if none arrives in time.
  func next(seconds: Double) -> [UInt8]? {
    let deadline = Date(timeIntervalSinceNow: seconds)
    while Date() < deadline {
      if let frame = state.withLock({ $0.next() }) { return frame }
      Thread.sleep(forTimeInterval: 0.001)
    }
    return nil
  }

  func close() { socket.close() }
}

/// Counts and drops frames in XDP, using the port program without a socket.
final class TrafficSink: Sendable {
  private let program: XDPProgram
  private let attachment: XDPAttachment

  /// Attaches to an interface in the calling thread's network namespace.
  init(interface: InterfaceIndex) throws {
    let program = try XDPProgram(.port)
    attachment = try program.attach(
      interfaceIndex: UInt32(bitPattern: interface.rawValue), requested: .native,
      lifetime: .withProcess)
    self.program = program
  }

  /// Frames that arrived.
  func count() throws -> UInt64 { try program.missedCount() }

  /// Redirects queue 0 to a socket, or resumes dropping if `socket` is nil.
  func redirect(to socket: XDPSocket?) throws {
    if let socket {
      try program.setSocket(socket.descriptor, queue: 0)
    } else {
      try program.removeSocket(queue: 0)
    }
  }
}
