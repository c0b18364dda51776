// SPDX-License-Identifier: Apache-2.0

import CLaboratory
import Glibc
import Workloads

/// Traffic at a rate that does not depend on the network's speed.
enum FixedLoad: String, CaseIterable, Sendable {
  case idle
  case calls200 = "calls-200"
  case calls2000 = "calls-2000"
  case video

  var title: String {
    switch self {
    case .idle: "Idle"
    case .calls200: "200 requests/s"
    case .calls2000: "2,000 requests/s"
    case .video: "A stream of 50 Mbit/s"
    }
  }

  /// Runs the load, and returns the round-trip times of its requests. A stream has requests beside
  /// it only if `isProbed`.
  func run(
    along course: TCPTestStream.Parameters, seconds: Double, isProbed: Bool, in run: ScenarioRun
  ) throws -> RoundTripTimes? {
    func request(rate: Double) throws -> RoundTripTimes {
      let probe = try RoundTripProbe(along: course, in: run)
      defer { probe.close() }
      return try probe.times(length: 64, pause: 0, period: 1 / rate, seconds: seconds)
    }
    switch self {
    case .idle:
      try run.wait(seconds: seconds)
      return nil
    case .calls200: return try request(rate: 200)
    case .calls2000: return try request(rate: 2000)
    case .video:
      let tasks: [PinnedTask<Void>] = try Self.startVideo(along: course, seconds: seconds, in: run)
      let times = Result { isProbed ? try request(rate: 200) : nil }
      for task in tasks { try task.wait() }
      return try times.get()
    }
  }

  private static func startVideo(
    along course: TCPTestStream.Parameters, seconds: Double, in run: ScenarioRun
  ) throws -> [PinnedTask<Void>] {
    let (client, server): (Int32, Int32) = try course.open(in: run)
    let period: Double = 16 * 1024 * 8 / 50e6
    let count = UInt64((seconds / period).rounded(.up))
    let sender = PinnedTask(in: course.from.netns, core: course.cores?.generator) {
      defer { close(client) }
      try TCPTestStream.check(claboratory_send_paced(client, count, UInt64(period * 1e9)), "send")
    }
    let receiver = PinnedTask(in: course.to.netns, core: course.cores?.worker) {
      defer { close(server) }
      let end: UInt64 = Stopwatch.now + UInt64((seconds + 2) * 1e9)
      guard claboratory_receive(server, 0, end) == count * 16 * 1024 else {
        throw ScenarioError(.failed, "cost: the stream has not arrived whole and in time")
      }
    }
    return [sender, receiver]
  }
}
