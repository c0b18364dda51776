// SPDX-License-Identifier: Apache-2.0

import CLaboratory
import Glibc
import HostNetwork
import Workloads

/// Sends a profile's flows as UDP GSO packets, faster than an AF_XDP socket on a veth can.
///
/// Proof of safety: the C function reads `TrafficProfile.count` frames of `length` bytes, which is
/// what `frames` holds.
struct GSOFlood: Sendable {
  private let interface: InterfaceIndex
  private let length: Int
  private let frames: [UInt8]

  /// The flows must be unencapsulated, and the interface must not offload segmentation.
  init(from interface: InterfaceIndex, flows: TrafficProfile) {
    (self.interface, length) = (interface, flows.sentLength)
    frames = (0..<TrafficProfile.count).flatMap { (number: Int) -> [UInt8] in
      var frame = [UInt8](repeating: 0, count: flows.sentLength)
      var bytes: MutableSpan<UInt8> = frame.mutableSpan
      flows.write(number, into: &bytes)
      return frame
    }
  }

  /// Sends in the calling thread's network namespace. Returns the number of frames and the elapsed
  /// time.
  func run(seconds: Double) throws(ScenarioError) -> (frames: Int, seconds: Double) {
    let start: UInt64 = Stopwatch.now
    let count: Int64 = unsafe claboratory_flood(
      interface.rawValue, frames, UInt32(length), UInt32(TrafficProfile.count),
      UInt64(seconds * 1e9))
    guard count >= 0 else {
      let reason: String = unsafe String(cString: strerror(Int32(-count)))
      throw ScenarioError(
        .unavailable, "a packet socket cannot send UDP GSO, which needs Linux 6.2: \(reason)")
    }
    return (Int(count), Double(Stopwatch.now - start) / 1e9)
  }
}
