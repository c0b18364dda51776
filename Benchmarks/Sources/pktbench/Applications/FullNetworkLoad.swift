// SPDX-License-Identifier: Apache-2.0

import CLaboratory
import Glibc
import Inet
import Workloads

/// Streams that fill a testbed's network, and the traffic that is measured beside them.
struct FullNetworkLoad {
  /// Between the first containers, of which the receiver runs Redis.
  private let modest: TCPTestStream.Parameters
  /// Between the second containers.
  private let greedy: TCPTestStream.Parameters
  private let cores: HostCores
  private let run: ScenarioRun

  /// Adds the containers of the streams to the testbed.
  init(on testbed: EndToEndTestbed, in run: ScenarioRun) throws {
    let ends: [TCPTestStream.Endpoint] = try testbed.addSecondContainers()
    modest = try testbed.courses(count: 1)[0]
    greedy = .init(from: ends[0], to: ends[1], cores: modest.cores, isCubic: true)
    (cores, self.run) = (testbed.cores, run)
  }

  /// Takes all figures from one run of the streams, once they have converged.
  func sample(seconds: Double) throws -> [ApplicationTestbed.Figure] {
    let many = try TCPStreamGroup(count: 32, along: greedy, cores: cores, in: run)
    let one = try TCPStreamGroup(count: 1, along: modest, cores: cores, in: run)
    let redis: Int32 = try modest.from.netns.visit { [modest] in
      claboratory_connect(
        modest.to.address.bits, false, UInt16(ApplicationLoad.redisOne.port), true)
    }
    try TCPTestStream.check(Int64(redis), "connect to Redis")
    defer { close(redis) }
    many.start()
    one.start()
    try run.wait(seconds: min(30, max(1, 10 * seconds)))
    // A stream's rate rises and falls between its losses, so the share needs a longer sample.
    let share: Double = try percentage(of: one, beside: many, seconds: 4 * seconds)
    try one.stop()
    let (start, before): (UInt64, Double) = (Stopwatch.now, many.receivedBytes)
    let roundTrip: Double = try ping(seconds: seconds)
    let rate: Double = (many.receivedBytes - before) * 1e9 / Double(Stopwatch.now - start)
    let times: RoundTripTimes = try query(redis, seconds: seconds)
    try many.stop()
    return [
      (".round-trip", .microseconds, roundTrip),
      (".redis", .requestsPerSecond, Double(times.sent) * 1e9 / times.nanoseconds.reduce(0, +)),
      (".redis.p50", .microseconds, (times.median ?? 0) / 1e3),
      (".redis.p99", .microseconds, (times.within(0.99) ?? 0) / 1e3),
      (".share", .percentOfRate, share), (".streams", .bytesPerSecond, rate),
    ]
  }

  private func percentage(
    of one: TCPStreamGroup, beside many: TCPStreamGroup, seconds: Double
  ) throws -> Double {
    let before: (one: Double, many: Double) = (one.receivedBytes, many.receivedBytes)
    try run.wait(seconds: seconds)
    let own: Double = one.receivedBytes - before.one
    // A stream that starves would have no ratio.
    return max(0.1, 100 * own / max(1, own + many.receivedBytes - before.many))
  }

  /// The kernel answers and timestamps pings, so no application's wait for a core is included.
  private func ping(seconds: Double) throws -> Double {
    let count: Int = max(10, Int(seconds * 50))
    let output: String = try greedy.from.netns.output(of: [
      "env", "LC_ALL=C", "taskset", "-c", "\(greedy.cores?.generator ?? 0)",
      "ping", "-n", "-i", "0.015", "-W", "5", "-c", "\(count)", "\(greedy.to.address)",
    ])
    return try Self.medianMicroseconds(ofPing: output)
  }

  static func medianMicroseconds(ofPing output: String) throws(ScenarioError) -> Double {
    let times: [Double] = output.matches(of: /time=([\d.]+) ms/).compactMap { Double($0.1) }
    guard let median = SampleStatistics(times)?.median else {
      throw ScenarioError(.failed, "full-network: ping reports no answers: \(output)")
    }
    return median * 1e3
  }

  /// redis-benchmark takes no duration, and the rates here differ by a factor of thousands.
  private func query(_ redis: Int32, seconds: Double) throws -> RoundTripTimes {
    try PinnedTask(in: modest.from.netns, core: modest.cores?.generator) { [run] in
      try RoundTripTimes.queryRedis(redis, seconds: seconds, in: run)
    }.wait()
  }
}
