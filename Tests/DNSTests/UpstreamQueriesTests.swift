// SPDX-License-Identifier: Apache-2.0

import DNS
import Inet
import TestSupport
import Testing

@Suite struct UpstreamQueriesTests {
  private static let one = SocketAddress(address("192.0.2.1"), port: 53)
  private static let two = SocketAddress(address("192.0.2.2"), port: 53)

  /// Drives `UpstreamQueries` with two servers and records its effects.
  private struct Forwarder {
    var questions = UpstreamQueries<Int, SocketAddress>(
      servers: [one, two], ports: [4001, 4002, 4003], random: SeededGenerator(seed: testSeed()))
    var hogs: Set<IPv4Address> = []
    var sent: [(bytes: [UInt8], server: SocketAddress, port: UInt16)] = []
    var answers: [(client: Int, message: DNSMessage, server: SocketAddress?)] = []

    mutating func take(_ effects: [UpstreamQueries<Int, SocketAddress>.Effect]) throws {
      for effect in effects {
        switch effect {
        case .send(let bytes, let server, let port): sent.append((bytes, server, port))
        case .quotaExceeded(let source): hogs.insert(source)
        case .answer(let bytes, let client, _, let server, _):
          answers.append((client, try DNSMessage(bytes), server))
        }
      }
    }

    mutating func sendQuery(
      _ client: Int, from source: IPv4Address? = nil, at now: Duration = .zero
    ) throws {
      let question = DNSQuestion(name("host\(client).example.org"), .a)
      let query = DNSMessage(
        identifier: UInt16(client), flags: .recursionDesired, questions: [question])
      let forwarded = try ForwardedQuery(query.bytes().span, over: .udp)
      let source = source ?? IPv4Address(bits: UInt32(client))
      try take(questions.sendQuery(forwarded, for: client, from: source, at: now))
    }

    /// Returns a matching upstream response to query `index`.
    func answer(_ index: Int, code: ResponseCode = .noError) throws -> DNSMessage {
      var message = try DNSMessage(sent[index].bytes)
      message.flags = [.response, .recursionAvailable]
      message.code = code
      return message
    }

    mutating func handle(
      _ message: DNSMessage, from server: SocketAddress, to port: UInt16, at now: Duration = .zero
    ) throws {
      let bytes = message.bytes()
      try take(questions.handle(bytes.span, from: server, to: port, at: now))
    }

    /// Delivers a valid upstream response to query `index`.
    mutating func reply(
      _ index: Int, code: ResponseCode = .noError, at now: Duration = .zero
    ) throws {
      try handle(answer(index, code: code), from: sent[index].server, to: sent[index].port, at: now)
    }
  }

  @Test func answersFindTheirClients() throws {
    var forwarder = Forwarder()
    for client in 1...50 { try forwarder.sendQuery(client) }
    #expect(Set(forwarder.sent.map(\.port)).count == 3)
    #expect(forwarder.sent.allSatisfy { $0.server == Self.one })
    for index in (0..<50).reversed() { try forwarder.reply(index) }
    #expect(forwarder.answers.map(\.client) == Array((1...50).reversed()))
    #expect(forwarder.answers.allSatisfy { $0.client == Int($0.message.identifier) })
    #expect(forwarder.questions.count == 0 && forwarder.questions.deadline == nil)
  }

  @Test func answersFromElsewhereAreIgnoredAndCounted() throws {
    var forwarder = Forwarder()
    try forwarder.sendQuery(1)
    let (_, server, port) = forwarder.sent[0]
    let right = try forwarder.answer(0)
    var wrongIdentifier = right
    wrongIdentifier.identifier &+= 1
    var wrongQuestion = right
    wrongQuestion.questions = [DNSQuestion(name("example.com"), .a)]
    try forwarder.handle(right, from: Self.two, to: port)
    try forwarder.handle(right, from: SocketAddress(server.address, port: 54), to: port)
    try forwarder.handle(right, from: server, to: port == 4001 ? 4002 : 4001)
    try forwarder.handle(wrongIdentifier, from: server, to: port)
    try forwarder.handle(wrongQuestion, from: server, to: port)
    #expect(forwarder.answers.isEmpty && forwarder.questions.counts.unrelated == 5)
    try forwarder.handle(right, from: server, to: port)
    try forwarder.handle(right, from: server, to: port)
    #expect(forwarder.answers.count == 1 && forwarder.questions.counts.unrelated == 6)
  }

  @Test func silentServerIsFollowedByTheNextAndMayStillAnswer() throws {
    var forwarder = Forwarder()
    try forwarder.sendQuery(1)
    #expect(forwarder.questions.deadline == .seconds(1))
    try forwarder.take(forwarder.questions.timePassed(at: .milliseconds(999)))
    #expect(forwarder.sent.count == 1)
    try forwarder.take(forwarder.questions.timePassed(at: .seconds(1)))
    #expect(forwarder.sent.map(\.server) == [Self.one, Self.two])
    try forwarder.reply(0, at: .milliseconds(1100))
    #expect(forwarder.answers.map(\.server) == [Self.one])
    // The second server's late response is ignored.
    try forwarder.reply(1, at: .milliseconds(1200))
    #expect(forwarder.answers.count == 1)
  }

  @Test func serverThatWasSilentIsAskedLastForAWhile() throws {
    var forwarder = Forwarder()
    try forwarder.sendQuery(1)
    try forwarder.take(forwarder.questions.timePassed(at: .seconds(1)))
    try forwarder.reply(1, at: .seconds(1))
    try forwarder.sendQuery(2, at: .seconds(2))
    #expect(forwarder.sent.last?.server == Self.two)
    try forwarder.sendQuery(3, at: .seconds(32))
    #expect(forwarder.sent.last?.server == Self.one)
  }

  @Test func clientHearsOfFailureBeforeItGivesUp() throws {
    var forwarder = Forwarder()
    try forwarder.sendQuery(1)
    for second in 1...4 {
      #expect(forwarder.answers.isEmpty)
      try forwarder.take(forwarder.questions.timePassed(at: .seconds(second)))
    }
    #expect(forwarder.sent.count == 4 && forwarder.answers.first?.message.code == .serverFailure)
    #expect(forwarder.questions.counts.unanswered == 1 && forwarder.questions.count == 0)
  }

  @Test func serverThatCannotHelpIsFollowedAtOnce() throws {
    var forwarder = Forwarder()
    try forwarder.sendQuery(1)
    try forwarder.reply(0, code: .refused)
    #expect(forwarder.sent.map(\.server) == [Self.one, Self.two] && forwarder.answers.isEmpty)
    try forwarder.reply(1, code: .serverFailure)
    #expect(forwarder.answers.map(\.message.code) == [.serverFailure])
    #expect(forwarder.questions.counts.failures == 2 && forwarder.questions.count == 0)
  }

  @Test func tooManyQuestionsFailAtOnce() throws {
    var forwarder = Forwarder()
    var options = UpstreamQueries<Int, SocketAddress>.Options()
    options.countMax = 2
    forwarder.questions = UpstreamQueries(
      servers: [Self.one], ports: [4001], options: options,
      random: SeededGenerator(seed: testSeed()))
    for client in 1...3 { try forwarder.sendQuery(client) }
    #expect(forwarder.answers.map(\.client) == [3] && forwarder.questions.counts.refused == 1)
    forwarder.questions.servers = []
    try forwarder.reply(0)
    try forwarder.sendQuery(4)
    #expect(forwarder.answers.map(\.message.code) == [.serverFailure, .noError, .serverFailure])
  }

  @Test func floodLeavesRoomForTheNeighbour() throws {
    var forwarder = Forwarder()
    let (hog, neighbour) = (address("10.32.0.1"), address("10.32.0.2"))
    for client in 1...2100 { try forwarder.sendQuery(client, from: hog) }
    #expect(forwarder.sent.count == 1000 && forwarder.hogs == [hog])
    for client in 3001...3100 { try forwarder.sendQuery(client, from: neighbour) }
    for index in forwarder.sent.indices { try forwarder.reply(index) }
    #expect(forwarder.answers.count { $0.client > 3000 && $0.message.code == .noError } == 100)
    try forwarder.sendQuery(4000, from: hog)
    #expect(forwarder.sent.count == 1101)
  }

  /// Upstream servers randomly respond, fail or time out.
  @Test(arguments: testSeeds(9))
  func everyClientGetsOneAnswerInTime(seed: UInt64) throws {
    var generator = SeededGenerator(seed: seed)
    var forwarder = Forwarder()
    var starts: [Int: Duration] = [:]
    for tick in 0..<2000 {
      let now = Duration.milliseconds(10 * tick)
      if tick < 1500 {
        starts[tick] = now
        try forwarder.sendQuery(tick, at: now)
      }
      let answeredBefore = forwarder.answers.count
      try forwarder.take(forwarder.questions.timePassed(at: now))
      if !forwarder.sent.isEmpty {
        let index =
          forwarder.sent.count - 1 - generator.number(below: min(forwarder.sent.count, 150))
        let code: ResponseCode = generator.number(below: 4) == 0 ? .serverFailure : .noError
        try forwarder.reply(index, code: code, at: now)
      }
      for answer in forwarder.answers[answeredBefore...] {
        let start = try #require(starts[answer.client], "\(generator)")
        starts[answer.client] = nil
        #expect(now - start <= .milliseconds(4010), "\(generator)")
      }
    }
    #expect(starts.isEmpty && forwarder.questions.count == 0, "\(generator)")
  }
}
