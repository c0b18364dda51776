// SPDX-License-Identifier: Apache-2.0

import DNS
import Testing

@Suite struct ForwardedQueryTests {
  private static let question = DNSQuestion(name("www.example.org"), .a)

  private static func query(
    size: UInt16? = nil, over transport: DNSTransport = .udp
  ) throws -> ForwardedQuery {
    let message = DNSMessage(
      identifier: 7, flags: [.recursionDesired, .checkingDisabled], questions: [question],
      extensions: size.map {
        EDNSRecord(udpSize: $0, isDNSSECOK: true, options: [.init(code: 10, data: [1])])
      })
    return try ForwardedQuery(message.bytes().span, over: transport)
  }

  private static func answer(
    _ count: Int = 1, code: ResponseCode = .noError, identifier: UInt16 = 99
  ) -> DNSMessage {
    DNSMessage(
      identifier: identifier, flags: [.response, .recursionAvailable], code: code,
      questions: [question],
      answers: (0..<count).map {
        DNSRecord(question.name, .a, timeToLive: 60, data: [192, 0, 2, UInt8($0)])
      })
  }

  @Test func onlyTheQuestionTravelsOn() throws {
    let sent = try DNSMessage(Self.query(size: 4096).bytes(identifier: 99))
    #expect(sent.identifier == 99 && sent.questions == [Self.question])
    #expect(sent.flags == [.recursionDesired, .checkingDisabled])
    #expect(sent.extensions == EDNSRecord(udpSize: 1232, isDNSSECOK: true))
    #expect(try DNSMessage(Self.query().bytes(identifier: 99)).extensions == nil)
  }

  @Test func answerComesBackWithTheClientsIdentifier() throws {
    let answer = Self.answer()
    var expected = answer
    expected.identifier = 7
    // Some servers append trailing bytes.
    let bytes = answer.bytes() + [0, 0, 0]
    guard case .answer(let reply, .noError) = try Self.query().evaluate(bytes.span, identifier: 99)
    else {
      Issue.record("no answer")
      return
    }
    #expect(try DNSMessage(reply) == expected)
  }

  @Test func whatIsAboutSomethingElseIsUnrelated() throws {
    let query = try Self.query()
    var other = Self.answer()
    other.questions = [DNSQuestion(name("www.example.com"), .a)]
    var otherType = Self.answer()
    otherType.questions = [DNSQuestion(Self.question.name, .aaaa)]
    var noQuestion = Self.answer()
    noQuestion.questions = []
    var notAnAnswer = Self.answer()
    notAnAnswer.flags = []
    for message in [other, otherType, noQuestion, notAnAnswer, Self.answer(identifier: 98)] {
      let bytes = message.bytes()
      #expect(query.evaluate(bytes.span, identifier: 99) == .unrelated)
    }
    var inCapitals = Self.answer()
    inCapitals.questions = [DNSQuestion(name("WWW.example.ORG"), .a)]
    let bytes = inCapitals.bytes()
    #expect(query.evaluate(bytes.span, identifier: 99) != .unrelated)
  }

  @Test func serverThatCannotHelpIsAFailure() throws {
    let query = try Self.query()
    for code in [ResponseCode.serverFailure, .refused, .notImplemented, .formatError] {
      let bytes = Self.answer(0, code: code).bytes()
      #expect(query.evaluate(bytes.span, identifier: 99) == .failure(query.failure(code), code))
      // An error response may omit the question.
      var short = Self.answer(0, code: code)
      short.questions = []
      let shortBytes = short.bytes()
      #expect(
        query.evaluate(shortBytes.span, identifier: 99) == .failure(query.failure(code), code))
    }
    let cut = Array(Self.answer().bytes().dropLast())
    #expect(
      query.evaluate(cut.span, identifier: 99)
        == .failure(query.failure(.serverFailure), .serverFailure))
    let unknown = Self.answer(0, code: .nameError).bytes()
    guard case .answer(_, .nameError) = query.evaluate(unknown.span, identifier: 99) else {
      Issue.record("a name that does not exist is an answer")
      return
    }
  }

  @Test func answerThatIsCutAnywhereAfterItsQuestionSaysSo() throws {
    var answer = Self.answer(3)
    answer.flags.insert(.truncated)
    let whole = answer.bytes()
    for length in [12] + (33..<whole.count) {
      let cut = Array(whole[..<length])
      guard case .answer(let reply, .noError) = try Self.query().evaluate(cut.span, identifier: 99)
      else {
        Issue.record("no answer for \(length) bytes")
        return
      }
      let message = try DNSMessage(reply)
      #expect(message.flags.contains(.truncated) && message.questions == [Self.question])
    }
  }

  @Test func clientNeverGetsMoreThanItTakes() throws {
    let bytes = Self.answer(60).bytes()
    guard case .answer(let reply, .noError) = try Self.query().evaluate(bytes.span, identifier: 99)
    else {
      Issue.record("no answer")
      return
    }
    let message = try DNSMessage(reply)
    #expect(reply.count <= 512 && message.flags.contains(.truncated) && message.answers.isEmpty)
    let byTCP = try Self.query(over: .tcp).evaluate(bytes.span, identifier: 99)
    guard case .answer(let whole, _) = byTCP else {
      Issue.record("no answer by TCP")
      return
    }
    #expect(whole.count == bytes.count)
  }
}
