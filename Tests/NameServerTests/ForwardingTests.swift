// SPDX-License-Identifier: Apache-2.0

import DNS
import DNSAPI
import Foundation
import Inet
import NameServer
import Testing

@Suite struct ForwardingTests {
  private static func server(
    _ station: ServerFixture, _ index: Int, _ behaviour: @escaping MockServer.Behaviour
  ) throws -> MockServer {
    try MockServer(at: station.place(index), behaviour)
  }

  /// Answers with 192.0.2.`first`.
  private static func honest(_ first: UInt32) -> MockServer.Behaviour {
    { query, _ in [MockServer.answer(query, first: first).bytes()] }
  }

  /// Lets each query time out.
  private static func silent(_ clock: ManualClock) -> MockServer.Behaviour {
    { _, _ in
      clock.advance(by: ServerFixture.timeout)
      return []
    }
  }

  @Test func otherNamesAreAskedOfTheServersOfTheFile() throws {
    let station = try ServerFixture(servers: [200])
    let other = try Self.server(station, 200) { [clock = station.clock] query, _ in
      clock.advance(by: .milliseconds(1))
      return [MockServer.answer(query, first: 9).bytes()]
    }
    for transport in DNSTransport.allCases {
      let answer = try station.sendQuery("www.example.org", over: transport)
      #expect(answer.addresses == [address("192.0.2.9")])
    }
    #expect(other.heard.count == 2)
    // Forwarded queries get fresh IDs.
    #expect(other.heard[0].query.identifier != other.heard[1].query.identifier)
    let counts = station.server.counts
    #expect(counts.upstream.asked == 2 && counts.upstream.latency.last?.count == 2)
    #expect(counts.upstream.latencySum > 0)
    #expect(
      counts.answered == [
        .init(.a, .noError, over: .tcp, count: 1), .init(.a, .noError, over: .udp, count: 1),
      ])
  }

  @Test func serverThatIsSlowOrFailsIsFollowedByTheNext() throws {
    let station = try ServerFixture(servers: [200, 201])
    let slow = try Self.server(station, 200, Self.silent(station.clock))
    let deadline = station.clock.now + ServerFixture.timeout
    let next = try Self.server(station, 201) { [clock = station.clock] query, _ in
      // A query that comes before the timeout gets another address.
      [MockServer.answer(query, first: clock.now < deadline ? 1 : 2).bytes()]
    }
    #expect(try station.sendQuery("www.example.org").addresses == [address("192.0.2.2")])
    // The slow server is now tried last.
    #expect(try station.sendQuery("www.example.com").addresses == [address("192.0.2.2")])
    #expect(slow.heard.count == 1 && next.heard.count == 2)
    let failing = try Self.server(station, 202) { query, _ in
      [MockServer.answer(query, count: 0, code: .serverFailure).bytes()]
    }
    try station.replaceServers([202, 201])
    #expect(try station.sendQuery("www.example.net").addresses == [address("192.0.2.2")])
    #expect(failing.heard.count == 1 && station.server.counts.upstream.failures == 1)
  }

  @Test func liesAreCountedAndTheTruthIsHeard() throws {
    let station = try ServerFixture(servers: [200])
    let liar = try Self.server(station, 200) { query, _ in
      var (identifier, question) = (MockServer.answer(query), MockServer.answer(query))
      identifier.identifier &+= 1
      question.questions = [DNSQuestion(name("example.com"), .a)]
      return [identifier, question, MockServer.answer(query, first: 3)].map { $0.bytes() }
    }
    #expect(try station.sendQuery("www.example.org").addresses == [address("192.0.2.3")])
    #expect(liar.heard.count == 1 && station.server.counts.upstream.unrelated == 2)
  }

  @Test func truncatedAnswersAreAskedAgainByTCP() throws {
    // The event loop times a TCP exchange by its own clock.
    let station = try ServerFixture(servers: [200]) { $0.timeout = .seconds(60) }
    let other = try Self.server(station, 200) { query, transport in
      [MockServer.answer(query, count: 100).bytes(sizeMax: transport == .udp ? 512 : 65_535)]
    }
    #expect(try station.sendQuery("www.example.org").flags.contains(.truncated))
    #expect(other.heard.map(\.transport) == [.udp])
    #expect(try station.sendQuery("www.example.org", over: .tcp).addresses.count == 100)
    #expect(other.heard.map(\.transport) == [.udp, .udp, .tcp])
    #expect(station.server.counts.upstream.repeated == 1)
  }

  @Test func clientHearsThatNobodyAnswers() throws {
    let station = try ServerFixture(servers: [200])
    let silent = try Self.server(station, 200, Self.silent(station.clock))
    #expect(try station.sendQuery("www.example.org").code == .serverFailure)
    #expect(silent.heard.count == 4 && station.server.counts.upstream.unanswered == 1)
    try station.replaceServers([1])
    // The server never uses its own address as an upstream.
    #expect(try station.sendQuery("www.example.org").code == .serverFailure)
    #expect(station.server.counts.upstream.refused == 1)
    #expect(station.notes.last == .servers([]))
  }

  @Test func ownQuestionsThatComeBackAreRefused() throws {
    // With a wildcard listener, the upstream in resolv.conf is the server itself.
    let station = try ServerFixture(servers: [7], isListening: false)
    try station.listen(at: [address("0.0.0.0")])
    #expect(try station.sendQuery("www.example.org").code == .refused)
    let counts = station.server.counts
    #expect(counts.drops[.loop] == 1 && counts.upstream.asked == 1)
  }

  @Test func fileThatIsReplacedOrMissingIsNoticed() throws {
    let station = try ServerFixture(servers: [200])
    let servers = try [200, 201].map { index in
      try Self.server(station, index, Self.honest(UInt32(index)))
    }
    for index in [200, 201, 200] {
      try station.replaceServers([index])
      let answer = try station.sendQuery("www.example.org")
      #expect(answer.addresses == [address("192.0.2.\(index)")])
      let told = station.notes.last { if case .servers = $0 { true } else { false } }
      #expect(told == .servers([UpstreamServerAddress(station.local(index))]))
    }
    #expect(servers.map(\.heard.count) == [2, 1])
    try station.removeFile()
    for _ in 0..<2 {
      station.clock.advance(by: .milliseconds(60))
      #expect(try station.sendQuery("www.example.org").addresses == [address("192.0.2.200")])
    }
    #expect(station.notes.count { if case .resolverFile = $0 { true } else { false } } == 1)
  }

  @Test func manyQuestionsAtATimeFindTheirClients() throws {
    let station = try ServerFixture(servers: [200])
    let other = try Self.server(station, 200) { query, _ in
      let number = UInt32(query.questions[0].name.description.prefix { $0 != "." }) ?? 0
      return [MockServer.answer(query, first: number).bytes()]
    }
    let socket = try TestSocket(.udp)
    try socket.connect(to: station.place(1))
    var open: Set<UInt16> = []
    for number in 1...200 as ClosedRange<UInt16> {
      socket.send(ServerFixture.query("\(number).example.org", identifier: number).bytes())
      open.insert(number)
    }
    while !open.isEmpty {
      let answer = try DNSMessage(#require(socket.receive(), "\(open.count) are missing"))
      #expect(answer.addresses == [address("192.0.2.\(answer.identifier)")])
      #expect(open.remove(answer.identifier) != nil)
    }
    #expect(other.heard.count >= 200)
  }
}
