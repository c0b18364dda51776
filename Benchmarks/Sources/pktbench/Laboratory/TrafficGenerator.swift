// SPDX-License-Identifier: Apache-2.0

import CLinux
import CXDP
import Dataplane
import Glibc
import HostNetwork
import Synchronization
import Tables
import Workloads
import XDP

/// An AF_XDP traffic generator with optional rate limiting, running on a pinned thread.
///
/// Frames are built once, so each send costs one descriptor and one kernel copy.
final class TrafficGenerator: Sendable {
  /// Frames that the kernel took.
  private let sentCount = Atomic<Int>(0)
  private let isStopping = Atomic<Bool>(false)
  private let socket: XDPSocket
  private let rings: Mutex<GeneratorRings>
  private let flood: GSOFlood
  private let netns: LabNamespace
  private let core: Int

  /// Binds to queue 0 of an interface in `netns`.
  init(netns: LabNamespace, interface: String, flows: TrafficProfile, core: Int) throws {
    self.netns = netns
    self.core = core
    let index = try netns.configure { (netlink) throws(HostNetworkError) in
      try netlink.index(of: interface)
    }
    flood = GSOFlood(from: index, flows: flows)
    let memory = try MappedMemory(
      length: TrafficProfile.count * UMEM.chunkLength, name: "pktbench-frames")
    var frames = FrameMemory(memory: memory)
    for number in 0..<TrafficProfile.count {
      let address = UInt32(number * UMEM.chunkLength + UMEM.headroom)
      var bytes = frames.mutableBytes(at: address, length: flows.sentLength)
      flows.write(number, into: &bytes)
    }
    socket = try netns.visit {
      try XDPSocket(
        umem: UMEM(memory: memory),
        options: XDPSocket.Options(
          interface: interface, queue: 0, ringCapacity: UMEM.ringCapacity))
    }
    rings = Mutex(GeneratorRings(socket: socket, size: flows.sentLength))
  }

  /// Sends at most `limit` frames. Returns the number sent and the elapsed time.
  func run(_ load: OfferedLoad, limit: Int = .max) throws -> (frames: Int, seconds: Double) {
    let core = UInt32(self.core)
    return try netns.visit {
      _ = clinux_pin_thread(core)
      if load.isFlood { return try self.flood.run(seconds: load.seconds) }
      return self.rings.withLock { $0.run(load, limit: limit) }
    }
  }

  func close() { socket.close() }
}
