// SPDX-License-Identifier: Apache-2.0

import HostNetwork
import Workloads

/// Sends fixed-size frames from the first host's container and counts them at the second's.
struct FrameSource {
  private let generator: TrafficGenerator
  private let sink: TrafficSink
  /// Frames per second, or nil for no limit.
  private var pace: Double?

  init(_ hosts: TwoHostTopology, size: Int, core: Int) throws {
    let (first, second) = (hosts.sides[0], hosts.sides[1])
    let index = try second.container.configure { (netlink) throws(HostNetworkError) in
      try netlink.index(of: "eth0")
    }
    sink = try second.container.visit { try TrafficSink(interface: index) }
    generator = try TrafficGenerator(
      netns: first.container, interface: "eth0", flows: TrafficProfile(size: size, way: .bridge),
      core: core)
  }

  /// Finds the offered rate with the highest throughput. At full speed, a slow switch can suffer
  /// receive livelock.
  mutating func findPace() throws {
    var best = 0.0
    for pace in [5_000, 10_000, 20_000, 40_000, 80_000, 160_000, nil] as [Double?] {
      let rate = try sample(0.5, pace: pace).rate
      // Stop at the first decline, since an overloaded switch is slow to recover.
      guard rate > best else { return }
      best = rate
      self.pace = pace
    }
  }

  /// Takes a short, low-rate sample to check connectivity.
  func trickle() throws -> Sample { try sample(0.2, pace: 1000) }

  /// Takes a sample at the rate chosen by `findPace`.
  func sample(_ seconds: Double) throws -> Sample { try sample(seconds, pace: pace) }

  private func sample(_ seconds: Double, pace: Double?) throws -> Sample {
    let before = try sink.count()
    let processor = ProcessorTimes.now()
    let sent = try generator.run(OfferedLoad(seconds: seconds, pace: pace))
    let arrived = Int(try sink.count() - before)
    return Sample(
      frames: arrived, seconds: sent.seconds,
      cpuSeconds: processor.flatMap { ProcessorTimes.now()?.since($0).busySeconds })
  }

  func close() { generator.close() }
}
