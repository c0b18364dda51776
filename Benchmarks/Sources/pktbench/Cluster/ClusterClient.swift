// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import CLaboratory
import Glibc
import Inet
import MeshAPI
import Posix
import Workloads

/// The end of `pktbench cluster` that leads the measurement and reports it.
struct ClusterClient {
  private static let warmUpSeconds: Double = 2

  private let container: ClusterContainer
  private let server: IPv4Address
  private let channel: ClusterChannel
  private let other: ClusterHost
  private let run: ScenarioRun

  init(_ container: ClusterContainer, server: IPv4Address, in run: ScenarioRun) throws {
    (self.container, self.server, self.run) = (container, server, run)
    guard container.address.contains(server) else {
      throw ScenarioError(
        .usage,
        "\(server) is outside this container's subnet \(container.address.subnet); accepted: the "
          + "address that --serve has printed, with --address if it is in another subnet")
    }
    channel = ClusterChannel(try container.connect(to: server, port: ClusterRequest.port), in: run)
    other = try channel.call(.hello, for: ClusterHost.self)
  }

  func measure(streams counts: [Int], rounds: Int) throws -> [BenchmarkResult] {
    run.report("cluster.idle")
    var results: [BenchmarkResult] = try Self.results("cluster.idle", of: [ping(seconds: 1)])
    for count in counts {
      for isOut in [true, false] { results += try load(count, isOut: isOut, rounds: rounds) }
    }
    return results
  }

  /// Describes how frames reach the other host.
  func route() throws -> String {
    let ends: String = "From \(container.host.name) to \(other.name)"
    guard let own = container.host.peer, let peer = other.peer else { return ends + "." }
    guard own != peer else { return "Both containers are on \(other.name)." }
    let connection: ConnectionReport? = try container.daemon.call(API.listConnections)
      .first { $0.peer?.name == peer && $0.path != nil }
    let parts: [String?] = [
      ends, connection?.path?.kind.rawValue, connection?.via.map { "through \($0.title)" },
      connection?.overlay, connection?.security?.suite, connection?.path?.advice,
    ]
    return parts.compactMap { $0 }.joined(separator: ", ") + "."
  }

  private func load(_ count: Int, isOut: Bool, rounds: Int) throws -> [BenchmarkResult] {
    let name: String = "cluster.\(isOut ? "out" : "in").x\(count)"
    run.report(name)
    _ = try channel.call(.start(streams: count, isServerSending: !isOut), for: Bool.self)
    let meter: HostMeter = try container.startStreams(count, isSending: isOut) {
      try run.check()
      return try container.connect(to: server, port: ClusterRequest.streamPort)
    }
    defer { meter.streams.close() }
    try run.wait(seconds: Self.warmUpSeconds)
    _ = (try meter.read(), try channel.call(.read, for: HostLoad.self))
    var here = StreamLimit.End(host: container.host.name, rounds: [])
    var there = StreamLimit.End(host: other.name, rounds: [])
    var times: [[Double]] = []
    for _ in 0..<rounds {
      times.append(try ping(seconds: 1))
      here.rounds.append(try meter.read())
      there.rounds.append(try channel.call(.read, for: HostLoad.self))
    }
    try meter.streams.stop()
    _ = try channel.call(.stop, for: Bool.self)
    let (sender, receiver) = isOut ? (here, there) : (there, here)
    var rate: BenchmarkResult = try Self.result(
      name, .bytesPerSecond, rounds: receiver.rounds.map { $0.bytesPerSecond })
    rate.limit = StreamLimit(sender: sender, receiver: receiver, streams: count)
    return try [rate] + Self.results(name, of: times)
  }

  /// Returns at least one round-trip time, in microseconds.
  private func ping(seconds: Double) throws -> [Double] {
    let end: UInt64 = Stopwatch.now + UInt64(seconds * 1e9)
    var times: [Double] = []
    repeat {
      try run.wait(seconds: 0.01)
      times.append(try channel.ping() / 1e3)
    } while Stopwatch.now < end
    return times
  }

  /// A round has too few round trips for a percentile of its own.
  private static func results(_ name: String, of times: [[Double]]) throws -> [BenchmarkResult] {
    let all: [Double] = times.joined().sorted()
    return [
      try result(
        name + ".round-trip", .microseconds,
        rounds: times.compactMap { SampleStatistics($0)?.median }),
      try result(name + ".round-trip.p99", .microseconds, rounds: [all[all.count * 99 / 100]]),
    ]
  }

  /// On a real path, a round in which nothing arrives is a result too.
  private static func result(
    _ name: String, _ unit: BenchmarkResult.Unit, rounds: [Double]
  ) throws -> BenchmarkResult {
    guard let spread = SampleStatistics(rounds), spread.max > 0 else {
      throw ScenarioError(
        .failed, "\(name): short messages pass, but streams do not; check the MTU with weft doctor")
    }
    var result = BenchmarkResult(
      name: name, size: nil, ours: spread.median, unit: unit.rawValue, lost: 0)
    result.isLessBetter = unit.isLessBetter ? true : nil
    guard rounds.count > 1 else { return result }
    result.rounds = rounds
    result.range = .init(min: spread.min, max: spread.max, rounds: spread.count)
    return result
  }
}

extension ClusterContainer {
  fileprivate func connect(to server: IPv4Address, port: UInt16) throws -> Int32 {
    let socket: Int32 = try netns.visit { claboratory_connect(server.bits, false, port, true) }
    guard socket < 0 else { return socket }
    throw ScenarioError(
      .unavailable,
      "cannot connect to \(server):\(port): \(Errno(socket == -EINPROGRESS ? ETIMEDOUT : -socket));"
        + " check that pktbench cluster --serve has this address, and that policies allow the port")
  }
}
