// SPDX-License-Identifier: Apache-2.0

import CLinux
import CXDP
import Dataplane
import Glibc
import Synchronization
import Tables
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
  private let netns: LabNamespace
  private let core: Int

  /// Binds to queue 0 of an interface in `netns`.
  init(netns: LabNamespace, interface: String, flows: TrafficProfile, core: Int) throws {
    self.netns = netns
    self.core = core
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
      return self.rings.withLock { $0.run(load, limit: limit) }
    }
  }

  func close() { socket.close() }
}

/// The generator's rings, used by one thread at a time.
struct GeneratorRings: ~Copyable {
  private var rings: SocketRings
  private let descriptor: CInt
  private let size: UInt32
  private var next = 0
  private var inFlight = 0

  init(socket: XDPSocket, size: Int) {
    rings = socket.socketHalf()
    descriptor = socket.descriptor
    self.size = UInt32(size)
  }

  mutating func run(_ load: OfferedLoad, limit: Int) -> (frames: Int, seconds: Double) {
    let start = Stopwatch.now
    let end = start + UInt64(load.seconds * 1e9)
    var bucket = load.pace.map { TokenBucket(pace: $0, at: start) }
    var taken = 0
    var appended = 0
    var now = start
    while appended < limit, now < end {
      // Without a rate limit, send several bursts per clock read.
      for _ in 0..<(bucket == nil ? 16 : 1) where appended < limit {
        let allowed = bucket?.take(at: Stopwatch.now) ?? 256
        let added = append(min(limit - appended, allowed))
        bucket?.giveBack(allowed - added)
        if added > 0 || bucket == nil { _ = cxdp_wakeup(descriptor) }
        let completed = complete()
        appended += added
        taken += completed
        // All frames are in flight on another core, so sleeping loses no throughput.
        if added == 0, completed == 0, bucket == nil { usleep(20) }
      }
      now = Stopwatch.now
    }
    let elapsed = now - start
    // What the kernel has not sent yet goes out now, so that every descriptor is accounted for.
    for _ in 0..<100_000 where inFlight > 0 {
      _ = cxdp_wakeup(descriptor)
      taken += complete()
    }
    return (taken, Double(elapsed) / 1e9)
  }

  private mutating func append(_ wanted: Int) -> Int {
    var count = 0
    while count < wanted, inFlight < TrafficProfile.count {
      let address = UInt64(next * UMEM.chunkLength + UMEM.headroom)
      guard rings.transmit.append(XDPDescriptor(address: address, length: size)) else { break }
      next = (next + 1) % TrafficProfile.count
      inFlight += 1
      count += 1
    }
    rings.transmit.publish()
    return count
  }

  private mutating func complete() -> Int {
    var count = 0
    while rings.completion.next() != nil { count += 1 }
    rings.completion.release()
    inFlight -= count
    return count
  }
}
