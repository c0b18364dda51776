// SPDX-License-Identifier: Apache-2.0

@testable import Dataplane
package import Forwarding
import Inet
import Routing

/// A `MemorySwitch` whose port 5 has a client of memif, with neither socket nor thread.
///
/// Station 5 is behind it, and station 1 behind port 1.
package final class MemifBench {
  package static let port = PortIndex(5)

  package let bridge: MemorySwitch
  /// The VLAN of the queues that a handshake starts.
  package var vlan: UInt16?
  private var tagging: [VLANQueueOwner] = []
  private var session: MemifSession
  private var queues: [MemifQueueOwner] = []

  package init(frameCount: Int = 1024) throws {
    var options = MemorySwitch.Options()
    (options.frameLengthMax, options.frameCount) = (Frame.lengthMax - 50, frameCount)
    (options.stationPortCount, options.fillTarget) = (2, UInt32(frameCount / 8))
    bridge = try MemorySwitch(options)
    session = try MemifSession(interface: "test")
    bridge.model.addPort(Self.port, receivesFloods: true)
    bridge.learn(1, at: behind(port: 1))
    bridge.learn(5, at: behind(port: 5))
  }

  /// Processes a handshake and starts the client's queues; returns the rejection reason, if any.
  package func handle(_ messages: [MemifClient.Message]) -> String? {
    do {
      for (bytes, descriptor) in messages {
        guard try session.handle(MemifMessage(bytes), descriptor: descriptor) != nil else {
          return "it left"
        }
      }
    } catch {
      return error.sentence
    }
    guard session.isConnected else { return "it did not connect" }
    queues = session.makeQueues()
    if let vlan { tagging = queues.map { VLANQueueOwner($0, number: vlan) } }
    let owners: [any QueueOwner] = vlan == nil ? queues : tagging
    for (queue, slot) in zip(owners, UInt16(100)...) {
      bridge.channels.ports.fill(
        slot,
        with: PortQueue(
          queue.driver, queue.capabilities, port: Self.port, kind: .station, slot: slot,
          of: bridge.channels))
      bridge.command(WorkerCommand(.startQueue, slot: slot))
    }
    return nil
  }

  /// Why the client would be cut off now; nil if it would not.
  package var problem: String? {
    MemifClient.isSignalled(session.memory.disconnectEvent) ? session.problem.sentence : nil
  }
}
