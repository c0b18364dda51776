// SPDX-License-Identifier: Apache-2.0

import CLaboratory
import Foundation
import Inet
import Synchronization
import Workloads

/// A TCP stream between two namespaces that verifies every byte.
///
/// It warms up until the schedule's `begin`, counts bytes until `end`, then drains.
struct TCPTestStream {
  /// The measurement interval, in `Stopwatch` nanoseconds.
  struct Schedule: Sendable {
    let begin: UInt64
    let end: UInt64
  }

  struct Endpoint: Sendable {
    let netns: LabNamespace
    let address: IPv4Address
  }

  /// A stream's endpoints and socket options.
  struct Parameters: Sendable {
    let from: Endpoint
    let to: Endpoint
    /// The address to connect to if the receiver is behind NAT.
    var published: IPv4Address?
    /// The stream's index among concurrent streams, which determines its port.
    var number: Int = 0
    /// The cores of the sender and receiver, or nil to leave them unpinned.
    var cores: BenchmarkCores?
    /// Whether to force CUBIC congestion control.
    var isCubic: Bool = false
    /// Whether to use IPv6, with the endpoints' addresses embedded in fd00::/96.
    var isIPv6: Bool = false

    /// The destination port, which NAT does not change.
    var port: UInt16 { UInt16(5001 + number) }

    /// Opens the receiver's listening socket.
    func listen() throws -> Int32 {
      let listener: Int32 = try to.netns.visit {
        claboratory_listen(to.address.bits, isIPv6, port, isCubic)
      }
      guard listener != -ENOENT else {
        throw ScenarioError(.unavailable, "stream: TCP has no cubic here; run modprobe tcp_cubic")
      }
      try TCPTestStream.check(Int64(listener), "listen")
      return listener
    }

    /// Returns both ends of a new connection.
    func open(in run: ScenarioRun) throws -> (client: Int32, server: Int32) {
      let listener: Int32 = try listen()
      defer { Glibc.close(listener) }
      let client: Int32 = try from.netns.visit { try connect() }
      do { return (client, try TCPTestStream.accept(at: listener, in: run)) } catch {
        Glibc.close(client)
        throw error
      }
    }

    /// Connects to the receiver. Must be called in the sender's namespace.
    func connect() throws -> Int32 {
      let socket: Int32 = claboratory_connect((published ?? to.address).bits, isIPv6, port, isCubic)
      try TCPTestStream.check(Int64(socket), "connect")
      return socket
    }
  }

  struct Outcome: Equatable, Sendable {
    /// Bytes received during the measurement interval.
    var counted: Int64
    /// Total bytes, including warm-up and draining.
    var sent: Int64
    var received: Int64
    var retransmissions: Int64
  }

  private let sender: PinnedTask<(sent: Int64, retransmissions: Int64)>
  private let receiver: PinnedTask<(counted: Int64, received: Int64)>

  /// The payload of a full TCP segment over IPv4, with the timestamp option.
  static func segmentLength(mtu: Int) -> Int { mtu - 20 - 32 }

  /// Starts a stream between the two containers, with pinned sender and receiver.
  init(
    between hosts: TwoHostTopology, cores: BenchmarkCores, _ timetable: Schedule,
    in run: ScenarioRun
  ) throws {
    try self.init(
      Parameters(from: hosts.sides[0].end, to: hosts.sides[1].end, cores: cores), timetable, in: run
    )
  }

  /// Starts the sender and receiver threads.
  init(_ course: Parameters, _ timetable: Schedule, in run: ScenarioRun) throws {
    let listener = try course.listen()
    receiver = PinnedTask(in: course.to.netns, core: course.cores?.worker) {
      defer { close(listener) }
      return try TCPTestStream.receive(listener, timetable, run)
    }
    sender = PinnedTask(in: course.from.netns, core: course.cores?.generator) {
      try TCPTestStream.send(course, timetable, run)
    }
  }

  /// Waits for the stream to finish and returns its counters.
  func outcome() throws -> Outcome {
    let sent = Result { try sender.wait() }
    let received = try receiver.wait()
    return Outcome(
      counted: received.counted, sent: try sent.get().sent, received: received.received,
      retransmissions: try sent.get().retransmissions)
  }

  private static func send(
    _ course: Parameters, _ timetable: Schedule, _ run: ScenarioRun
  ) throws -> (Int64, Int64) {
    let socket = try course.connect()
    defer { close(socket) }
    var sent: Int64 = 0
    while Stopwatch.now < timetable.end {
      try run.check()
      let until = min(timetable.end, Stopwatch.now + slice)
      sent += try check(claboratory_send(socket, UInt64(sent), until), "send")
    }
    try check(Int64(claboratory_finish(socket)), "shutdown")
    // The receiver closes when it has everything.
    let timeout = Stopwatch.now + 10_000_000_000
    while Stopwatch.now < timeout, !run.interruption.isRequested {
      if claboratory_receive(socket, 0, Stopwatch.now + slice) < 0 { break }
    }
    return (sent, try check(claboratory_retransmissions(socket), "TCP_INFO"))
  }

  /// Waits for the sender's connection.
  static func accept(at listener: Int32, in run: ScenarioRun) throws -> Int32 {
    var socket: Int32 = -EAGAIN
    let timeout = Stopwatch.now + 10_000_000_000
    while socket == -EAGAIN, Stopwatch.now < timeout {
      try run.check()
      socket = claboratory_accept(listener)
    }
    try check(Int64(socket), "accept")
    return socket
  }

  private static func receive(
    _ listener: Int32, _ timetable: Schedule, _ run: ScenarioRun
  ) throws -> (Int64, Int64) {
    let socket = try accept(at: listener, in: run)
    defer { close(socket) }
    let early = try take(socket, after: 0, until: timetable.begin, run)
    let counted = try take(socket, after: early, until: timetable.end, run)
    let late = try take(
      socket, after: early + counted, until: Stopwatch.now + 10_000_000_000, run)
    return (counted, early + counted + late)
  }

  /// Receives until the deadline or EOF. Returns the byte count.
  private static func take(
    _ socket: Int32, after offset: Int64, until end: UInt64, _ run: ScenarioRun
  ) throws -> Int64 {
    var taken: Int64 = 0
    while Stopwatch.now < end {
      try run.check()
      let until = min(end, Stopwatch.now + slice)
      let count = claboratory_receive(socket, UInt64(offset + taken), until)
      if count == -Int64(ENODATA) { break }
      guard count != -Int64(EBADMSG) else {
        throw ScenarioError(
          .failed, "stream: a byte after \(offset + taken) is not the one that was sent")
      }
      taken += try check(count, "recv")
    }
    return taken
  }

  /// The interval between checks for interruption, in nanoseconds.
  private static let slice: UInt64 = 50_000_000

  @discardableResult
  static func check(_ result: Int64, _ call: String) throws(ScenarioError) -> Int64 {
    guard result < 0 else { return result }
    throw ScenarioError(
      .failed, "stream: \(call): \(String(describing: POSIXErrorCode(rawValue: Int32(-result))))")
  }
}

extension TwoHostTopology.Side {
  var end: TCPTestStream.Endpoint { TCPTestStream.Endpoint(netns: container, address: address) }
}

extension TCPTestStream.Schedule {
  /// Waits for the interval to end and returns the machine-wide CPU time used during it.
  func busySeconds(in run: ScenarioRun) throws -> Double? {
    try run.wait(until: begin)
    let processor = ProcessorTimes.now()
    try run.wait(until: end)
    return processor.flatMap { ProcessorTimes.now()?.since($0).busySeconds }
  }
}
