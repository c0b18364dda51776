// SPDX-License-Identifier: Apache-2.0

import CXDP
import Glibc
import Tables
import Telemetry
package import XDP

/// The duration and rate of generated traffic.
package struct OfferedLoad: Equatable, Sendable {
  package var seconds: Double
  /// Frames per second, or nil for no limit.
  package var pace: Double?
  /// Whether the frames are cut from UDP GSO packets, to overload a switch on AF_XDP.
  package var isFlood: Bool = false

  package init(seconds: Double, pace: Double? = nil) {
    self.seconds = seconds
    self.pace = pace
  }
}

/// The generator's rings, used by one thread at a time.
package struct GeneratorRings: ~Copyable {
  /// The number of prepared frames, which are sent in rotation.
  package static let frameCount: Int = 512

  private var rings: SocketRings
  private let descriptor: CInt
  private let size: UInt32
  private var next = 0
  private var inFlight = 0

  package init(socket: XDPSocket, size: Int) {
    rings = socket.socketHalf()
    descriptor = socket.descriptor
    self.size = UInt32(size)
  }

  package mutating func run(_ load: OfferedLoad, limit: Int) -> (frames: Int, seconds: Double) {
    let start = Stopwatch.now
    let end = start + UInt64(load.seconds * 1e9)
    // In picoseconds since the start. The small burst keeps a preempted generator from flooding the
    // switch when it resumes.
    var bucket = load.pace.map { TokenBucket(countMax: 32, interval: UInt64(min(1e12 / $0, 1e15))) }
    var taken = 0
    var appended = 0
    var now = start
    while appended < limit, now < end {
      // Without a rate limit, send several bursts per clock read.
      for _ in 0..<(bucket == nil ? 16 : 1) where appended < limit {
        let time: UInt64 = (Stopwatch.now - start) * 1000
        let allowed = bucket?.count(at: time) ?? 256
        let added = append(min(limit - appended, allowed))
        bucket?.take(added, at: time)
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
    while count < wanted, inFlight < Self.frameCount {
      let address = UInt64(next * UMEM.chunkLength + UMEM.headroom)
      guard rings.transmit.append(XDPDescriptor(address: address, length: size)) else { break }
      next = (next + 1) % Self.frameCount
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
