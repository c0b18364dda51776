// SPDX-License-Identifier: Apache-2.0

internal import DNS
internal import Inet
internal import NIOCore

/// The responder thread's main loop, which receives and answers UDP queries in batches.
struct UDPResponderLoop: ~Copyable {
  /// The maximum number of batches read from one socket per turn.
  private static let batchesMax = 8

  private let sockets: PolledUDPSocketSet
  private let counters: QueryCounters
  private let handOver: EventLoopHandoff
  private let quotaLog: QuotaViolationLog
  private var tables: SharedNameTable.Reader
  private var responder = DNSResponder(seed: .random(in: 0 ... .max))
  private var received = ReceivedDatagrams()
  private var answers = OutgoingDatagrams()
  /// Messages to pass to the event loop.
  private var arrivals: [HandedOffDatagram] = []
  /// The buffer for upstream responses, above our advertised EDNS size of 1232 bytes.
  private var answerSpace = [UInt8](repeating: 0, count: 1536)
  private var busy = HeavyHitterDetector()
  /// The number of queries to skip before the next heavy hitter sample.
  private var skipCount = 0
  /// The kernel's drop count at the start of the sampling period.
  private var droppedCount: UInt64 = 0

  init(
    _ sockets: PolledUDPSocketSet, _ tables: SharedNameTable, _ counters: QueryCounters,
    _ handOver: EventLoopHandoff,
    _ quotaLog: QuotaViolationLog
  ) {
    self.sockets = sockets
    self.counters = counters
    self.handOver = handOver
    self.quotaLog = quotaLog
    self.tables = SharedNameTable.Reader(tables)
  }

  /// Runs until `PolledUDPSocketSet.stop` is called.
  mutating func run() {
    while let current = sockets.takeCurrent() {
      var poll = SocketPoll(event: sockets.event, current)
      if !busy.all.isEmpty { steerHeavyHitters(in: current) }
      repeat {
        poll.wait()
        for (index, socket) in current.enumerated() where poll.isReady(index) {
          if poll.hasErrors(index) { socket.forgetErrors() }
          switch socket.role {
          case .clients: serve(socket, among: current)
          case .servers: handle(socket)
          }
        }
      } while !poll.hasEvent
    }
  }

  private mutating func serve(_ socket: DatagramSocket, among current: [DatagramSocket]) {
    for _ in 0..<UDPResponderLoop.batchesMax {
      received.receive(from: socket)
      tables.refresh()
      for index in 0..<received.count { answer(index, socket) }
      counters.count(.unsent, answers.send(through: socket))
      giveArrivals()
      while skipCount < received.count {
        if sample(received.source(skipCount).address) { steerHeavyHitters(in: current) }
        skipCount += HeavyHitterDetector.stride
      }
      skipCount -= received.count
      guard received.count == ReceivedDatagrams.countMax else { return }
    }
  }

  private mutating func handle(_ socket: DatagramSocket) {
    for _ in 0..<ReceivedDatagrams.countMax {
      guard let (bytes, server) = socket.answer(in: &answerSpace) else { break }
      arrivals.append(.answer(bytes, from: server, to: socket.port))
    }
    giveArrivals()
  }

  private mutating func giveArrivals() {
    guard !arrivals.isEmpty else { return }
    counters.count(.busy, handOver.give(arrivals))
    arrivals.removeAll(keepingCapacity: true)
  }

  /// Samples a sender and returns whether the set of heavy hitters changed.
  private mutating func sample(_ sender: IPv4Address) -> Bool {
    let now = NIODeadline.time
    if busy.isPeriodOver(at: now) {
      let dropped = sockets.droppedCount
      if dropped > droppedCount, let hog = busy.busiest, busy.all.contains(hog) {
        quotaLog.add(hog, .queue)
      }
      droppedCount = dropped
    }
    return busy.sample(sender, at: now)
  }

  private func steerHeavyHitters(in current: [DatagramSocket]) {
    for socket in current where socket.role == .clients { socket.steerHeavyHitters(busy.all) }
  }

  private mutating func answer(_ index: Int, _ socket: DatagramSocket) {
    guard !received.isCut(index) else { return counters.count(.tooLong) }
    let (source, local) = (received.source(index), received.local(index))
    switch UDPResponderLoop.write(received, index, tables.table, &responder, &answers) {
    case .answer(let length, let type, let code):
      answers.add(length: length, to: source, from: local)
      counters.count(type, code, over: .udp)
    case .forward:
      arrivals.append(
        .query(
          received.copy(index), UDPReplyDestination(socket: socket, remote: source, local: local)))
    case .silence: counters.count(.malformed)
    }
  }

  /// Writes the response to a query into the next outgoing buffer.
  private static func write(
    _ received: borrowing ReceivedDatagrams, _ index: Int, _ table: NameTable,
    _ responder: inout DNSResponder, _ answers: inout OutgoingDatagrams
  ) -> QueryOutcome {
    var space = answers.space()
    return responder.answer(
      received.bytes(index), over: .udp, from: table, for: received.source(index).address,
      into: &space)
  }
}

extension ReceivedDatagrams {
  fileprivate func copy(_ index: Int) -> [UInt8] {
    let bytes = bytes(index)
    var copy: [UInt8] = []
    copy.reserveCapacity(bytes.count)
    for index in bytes.indices { copy.append(bytes[index]) }
    return copy
  }
}
