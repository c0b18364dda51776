// SPDX-License-Identifier: Apache-2.0

internal import DNS
internal import Inet

/// What the answering thread does: takes what has come, a batch at a time, and answers it.
struct AnsweringLoop: ~Copyable {
  /// Batches of one socket before it is the next one's turn.
  private static let batchesMax = 8

  private let sockets: DatagramSockets
  private let tally: Tally
  private let handOver: HandOver
  private var tables: PublishedTable.Reader
  private var responder = NameResponder(seed: .random(in: 0 ... .max))
  private var received = ReceivedDatagrams()
  private var answers = OutgoingDatagrams()
  /// What others deal with.
  private var arrivals: [Arrival] = []

  init(
    _ sockets: DatagramSockets, _ tables: PublishedTable, _ tally: Tally, _ handOver: HandOver
  ) {
    self.sockets = sockets
    self.tally = tally
    self.handOver = handOver
    self.tables = PublishedTable.Reader(tables)
  }

  /// Goes on until the sockets are stopped.
  mutating func run() {
    while let current = sockets.takeCurrent() {
      var poll = SocketPoll(event: sockets.event, current)
      repeat {
        poll.wait()
        for (index, socket) in current.enumerated() where poll.isReady(index) {
          if poll.hasErrors(index) { socket.forgetErrors() }
          serve(socket)
        }
      } while !poll.hasEvent
    }
  }

  private mutating func serve(_ socket: DatagramSocket) {
    for _ in 0..<AnsweringLoop.batchesMax {
      received.receive(from: socket)
      tables.refresh()
      for index in 0..<received.count {
        switch socket.role {
        case .clients: answer(index, socket)
        case .servers:
          arrivals.append(
            .answer(received.copy(index), from: received.source(index), to: socket.port))
        }
      }
      tally.count(.unsent, answers.send(through: socket))
      if !arrivals.isEmpty {
        tally.count(.busy, handOver.give(arrivals))
        arrivals.removeAll(keepingCapacity: true)
      }
      guard received.count == ReceivedDatagrams.countMax else { return }
    }
  }

  private mutating func answer(_ index: Int, _ socket: DatagramSocket) {
    guard !received.isCut(index) else { return tally.count(.tooLong) }
    let (source, local) = (received.source(index), received.local(index))
    switch AnsweringLoop.write(received, index, tables.table, &responder, &answers) {
    case .answer(let length, let type, let code):
      answers.add(length: length, to: source, from: local)
      tally.count(type, code, over: .udp)
    case .forward:
      arrivals.append(
        .query(received.copy(index), DatagramClient(socket: socket, remote: source, local: local)))
    case .silence: tally.count(.malformed)
    }
  }

  /// Writes the answer for a query to where the next one goes out from.
  private static func write(
    _ received: borrowing ReceivedDatagrams, _ index: Int, _ table: NameTable,
    _ responder: inout NameResponder, _ answers: inout OutgoingDatagrams
  ) -> NameOutcome {
    var space = answers.space()
    return responder.answer(received.bytes(index), over: .udp, from: table, into: &space)
  }
}

extension ReceivedDatagrams {
  /// The bytes of a message, to be kept.
  fileprivate func copy(_ index: Int) -> [UInt8] {
    let bytes = bytes(index)
    var copy: [UInt8] = []
    copy.reserveCapacity(bytes.count)
    for index in bytes.indices { copy.append(bytes[index]) }
    return copy
  }
}
