// SPDX-License-Identifier: Apache-2.0

import CLaboratory
import Foundation
import Inet
import Synchronization

/// One TCP stream from one room to another, every byte of it compared.
///
/// It follows a timetable: what arrives before `begin` only gets it going, what arrives until `end`
/// is counted, and then all that is still under way is awaited.
struct TCPTestStream {
  /// Moments of the monotonic clock, in nanoseconds.
  struct Schedule: Sendable {
    let begin: UInt64
    let end: UInt64
  }

  /// Where one of its ends is.
  struct Endpoint: Sendable {
    let netns: LabNamespace
    let address: IPv4Address
  }

  /// From whom to whom it goes, and how.
  struct Parameters: Sendable {
    let from: Endpoint
    let to: Endpoint
    /// What the sender connects to, where NAT stands before the receiver.
    var published: IPv4Address?
    /// Tells it from other streams at the same time.
    var number: Int = 0
    /// Where it is sent and received; nil leaves that to the kernel.
    var cores: BenchmarkCores?
    /// Whether both ends use cubic, whatever the machine's congestion control is.
    var isCubic: Bool = false
    /// Whether the ends' addresses are the last bytes of those in fd00::/96 that it goes between.
    var isIPv6: Bool = false

    /// The receiver's port, before and behind NAT.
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

    /// Connects; the calling thread is in the sender's room.
    func connect() throws -> Int32 {
      let socket: Int32 = claboratory_connect((published ?? to.address).bits, isIPv6, port, isCubic)
      try TCPTestStream.check(Int64(socket), "connect")
      return socket
    }
  }

  /// What came of it.
  struct Outcome: Equatable, Sendable {
    /// Bytes between the two moments.
    var counted: Int64
    /// Bytes sent and received in all.
    var sent: Int64
    var received: Int64
    /// Segments that were sent again.
    var retransmissions: Int64
  }

  private let sender: PinnedTask<(sent: Int64, retransmissions: Int64)>
  private let receiver: PinnedTask<(counted: Int64, received: Int64)>

  /// Bytes of the stream in a full packet, behind IPv4, TCP and its time stamps.
  static func segmentLength(mtu: Int) -> Int { mtu - 20 - 32 }

  /// Begins to send on the first core and to receive on the second.
  init(
    between hosts: TwoHostTopology, cores: BenchmarkCores, _ timetable: Schedule,
    in run: ScenarioRun
  ) throws {
    try self.init(
      Parameters(from: hosts.sides[0].end, to: hosts.sides[1].end, cores: cores), timetable, in: run
    )
  }

  /// Begins to send and to receive.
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

  /// Waits for the end of both.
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

  /// Receives until a moment or the end of the stream.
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

  /// How long a call goes on before it looks whether the run is to end.
  private static let slice: UInt64 = 50_000_000

  @discardableResult
  private static func check(_ result: Int64, _ call: String) throws(ScenarioError) -> Int64 {
    guard result < 0 else { return result }
    throw ScenarioError(
      .failed, "stream: \(call): \(String(describing: POSIXErrorCode(rawValue: Int32(-result))))")
  }
}

extension TwoHostTopology.Side {
  /// Its container as the end of a stream.
  var end: TCPTestStream.Endpoint { TCPTestStream.Endpoint(netns: container, address: address) }
}

extension TCPTestStream.Schedule {
  /// Waits for its end, and gives the processor time of the machine since its beginning.
  func busySeconds(in run: ScenarioRun) throws -> Double? {
    try run.wait(until: begin)
    let processor = ProcessorTimes.now()
    try run.wait(until: end)
    return processor.flatMap { ProcessorTimes.now()?.since($0).busySeconds }
  }
}
