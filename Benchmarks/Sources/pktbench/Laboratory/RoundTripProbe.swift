// SPDX-License-Identifier: Apache-2.0

import CLaboratory
import Foundation
import Glibc
import Inet
import Synchronization
import Workloads

/// Measures UDP or TCP round-trip time between two namespaces, one request at a time.
final class RoundTripProbe: Sendable {
  private let asker: LabNamespace
  private let answerer: LabNamespace
  private let cores: BenchmarkCores?
  /// Whether the client and server threads use SCHED_FIFO.
  private let goesFirst: Bool
  private let run: ScenarioRun
  private let question: Int32
  private let answer: Int32

  private static let port: UInt16 = 7
  /// Ethernet, IPv4 and UDP headers.
  static let headersLength = 14 + 20 + 8

  /// Opens a UDP socket in each container. Both ends use SCHED_FIFO so that a worker spinning on
  /// the same core cannot delay them.
  init(between hosts: TwoHostTopology, cores: BenchmarkCores, in run: ScenarioRun) throws {
    (asker, answerer, goesFirst) = (hosts.sides[0].container, hosts.sides[1].container, true)
    self.cores = cores
    self.run = run
    let sockets = try hosts.sides.enumerated().map { number, side in
      let (local, remote) = (side.address.bits, hosts.sides[1 - number].address.bits)
      return try side.container.visit {
        claboratory_open_datagrams(local, remote, RoundTripProbe.port)
      }
    }
    (question, answer) = (sockets[0], sockets[1])
    guard question >= 0, answer >= 0 else {
      throw ScenarioError(.failed, "latency: the datagrams' sockets cannot be opened")
    }
  }

  /// Opens a TCP connection. Both ends run at normal priority.
  init(along course: TCPTestStream.Parameters, in run: ScenarioRun) throws {
    (question, answer) = try course.open(in: run)
    (asker, answerer, goesFirst) = (course.from.netns, course.to.netns, false)
    (cores, self.run) = (course.cores, run)
  }

  /// Measures the median RTT in microseconds for `length` payload bytes, and logs details under
  /// `name`.
  func sample(of name: String, length: Int, pause: Double, seconds: Double) throws -> Sample {
    // Warm up the port and caches.
    _ = try times(length: UInt32(length), pause: 0, seconds: min(0.1, seconds))
    let processor = ProcessorTimes.now()
    let times = try times(length: UInt32(length), pause: pause, seconds: seconds)
    let cpuSeconds = processor.flatMap { ProcessorTimes.now()?.since($0).busySeconds }
    let count = times.nanoseconds.count
    var sample = Sample(
      frames: count, seconds: seconds, cpuSeconds: cpuSeconds, lost: times.sent - count)
    sample.value = (times.median ?? 0) / 1000
    run.report(
      "  \(name): \(count) round trips, median \(figure(sample.value ?? 0)) µs, "
        + "99 of 100 within \(figure((times.within(0.99) ?? 0) / 1000)) µs")
    return sample
  }

  /// Pings for `seconds`, and at least 16 times, sleeping `pause` seconds before each request.
  /// Requests are due every `period` seconds.
  func times(
    length: UInt32, pause: Double, period: Double = 0, seconds: Double
  ) throws -> RoundTripTimes {
    let ending = AtomicFlag()
    let (question, answer, goesFirst, run) = (self.question, self.answer, self.goesFirst, self.run)
    let echo = PinnedTask(in: answerer, core: cores?.worker) {
      if goesFirst { _ = claboratory_go_first() }
      while !ending.isSet, !run.interruption.isRequested {
        let count = claboratory_echo(answer, Stopwatch.now + 50_000_000)
        guard count >= 0 else { throw RoundTripTimes.error("echo", count) }
      }
    }
    let asking = PinnedTask(in: asker, core: cores?.generator) {
      if goesFirst { _ = claboratory_go_first() }
      return try RoundTripTimes.query(
        question, length, pause: pause, period: period, seconds: seconds, in: run)
    }
    let result = Result { try asking.wait() }
    ending.set()
    try echo.wait()
    return try result.get()
  }

  func close() {
    Glibc.close(question)
    Glibc.close(answer)
  }
}

final class AtomicFlag: Sendable {
  private let value = Atomic<Bool>(false)

  var isSet: Bool { value.load(ordering: .relaxed) }

  func set() { value.store(true, ordering: .relaxed) }
}
