// SPDX-License-Identifier: Apache-2.0

import DNS
import Testing

/// Tests query validation and error responses.
@Suite struct QueryRuleTests {
  private static let question = "02 6331 05 7765617665 05 6C6F63616C 00 0001 0001"

  private static func asking() throws -> QueryFixture {
    try QueryFixture(["c1.weave.local": "10.32.0.1"])
  }

  @Test(arguments: [
    ("two questions", "0100 0002 0000 0000 0000" + question + question, ResponseCode.formatError),
    ("no question", "0100 0000 0000 0000 0000", .formatError),
    ("a query with an answer", "0100 0001 0001 0000 0000" + question, .formatError),
    ("a truncated query", "0300 0001 0000 0000 0000" + question, .formatError),
    ("a pointer in the question", "0100 0001 0000 0000 0000 C00C 0001 0001", .formatError),
    ("an unknown label", "0100 0001 0000 0000 0000 8161 00 0001 0001", .formatError),
    ("a question without an end", "0100 0001 0000 0000 0000 0263", .formatError),
    ("bytes after the end", "0100 0001 0000 0000 0000" + question + "00", .formatError),
    ("an update", "2900 0001 0000 0000 0000" + question, .notImplemented),
    ("a notification", "2100 0001 0000 0000 0000" + question, .notImplemented),
    (
      "two OPT records",
      "0100 0001 0000 0000 0002" + question
        + "00 0029 04D0 00000000 0000 00 0029 04D0 00000000 0000", .formatError
    ),
    (
      "an option beyond its record",
      "0100 0001 0000 0000 0001" + question
        + "00 0029 04D0 00000000 0004 000A0008", .formatError
    ),
    (
      "EDNS of a later version",
      "0100 0001 0000 0000 0001" + question
        + "00 0029 04D0 00010000 0000", .badVersion
    ),
  ])
  func queryIsRefused(what: String, rest: String, code: ResponseCode) throws {
    var asking = try Self.asking()
    let (outcome, answer) = asking.outcome(bytes("1234" + rest))
    guard case .answer(_, _, code) = outcome else {
      Issue.record("\(what): \(outcome)")
      return
    }
    let message = try DNSMessage(answer)
    #expect(message.identifier == 0x1234 && message.code == code && message.answers.isEmpty)
    #expect(message.flags.contains([.response, .recursionDesired]))
  }

  @Test func answersAreNeverAnswered() throws {
    var asking = try Self.asking()
    for flags in ["8180", "8500", "A800", "8183"] {
      let (outcome, _) = asking.outcome(
        bytes("1234" + flags + "0001 0000 0000 0000" + Self.question))
      #expect(outcome == .silence(DNSError(.response, offset: 2)))
    }
    #expect(asking.outcome(bytes("1234 0100")).outcome == .silence(DNSError(.short, offset: 4)))
  }

  @Test(arguments: [
    (RecordType(rawValue: 252), UInt16(1), ResponseCode.refused),
    (RecordType(rawValue: 251), 1, .refused), (RecordType(rawValue: 253), 1, .notImplemented),
    (.opt, 1, .formatError), (.txt, 3, .refused), (.a, 255, .noError),
  ])
  func typesAndClassesThatAreNotServed(
    type: RecordType, recordClass: UInt16, code: ResponseCode
  ) throws {
    var asking = try Self.asking()
    let question = DNSQuestion(name("c1.weave.local"), type, recordClass: recordClass)
    let query = DNSMessage(identifier: 5, questions: [question])
    let answer = try DNSMessage(asking.outcome(query.bytes()).answer)
    #expect(answer.code == code && answer.questions == [question])
  }

  @Test func flagsThatConcernTheClientComeBack() throws {
    var asking = try Self.asking()
    let answer = try asking.sendQuery(
      "c1", size: 4096, flags: [.recursionDesired, .checkingDisabled, .authentic])
    #expect(answer.flags.contains([.recursionDesired, .checkingDisabled]))
    #expect(!answer.flags.contains(.authentic) && answer.extensions?.udpSize == 1232)
    let query = DNSMessage(
      identifier: 1, questions: [DNSQuestion(name("c1"), .a)],
      extensions: EDNSRecord(udpSize: 512, isDNSSECOK: true))
    let secured = try DNSMessage(asking.outcome(query.bytes()).answer)
    #expect(secured.extensions?.isDNSSECOK == true)
  }
}

/// Replays queries recorded from real DNS clients.
@Suite struct RecordedQueryTests {
  /// `size` is the EDNS UDP payload size.
  private static let queries: [(program: String, query: String, type: RecordType, size: UInt16?)] =
    [
      (
        "dig",
        """
        19b601200001000000000001026331057765617665056c6f63616c00000100010000
        2904d000000000000c000a0008ed7e7d4cba7fe68d
        """, .a, 1232
      ),
      (
        "dig -x",
        """
        c77c012000010000000000010131013002333202313007696e2d61646472046172706100000c00010000
        2904d000000000000c000a000806fcaa7c1ebbed13
        """, .ptr, 1232
      ),
      (
        "dig +noedns AAAA",
        "850601200001000000000000026331057765617665056c6f63616c00001c0001", .aaaa, nil
      ),
      ("kdig", "e5df01200001000000000000026331057765617665056c6f63616c0000010001", .a, nil),
      (
        "kdig +edns +padding",
        """
        13d101200001000000000001026331057765617665056c6f63616c00000100010000291000000000000055
        000c0051
        """ + String(repeating: "00", count: 81), .a, 4096
      ),
      ("drill", "c63c01000001000000000000026331057765617665056c6f63616c0000010001", .a, nil),
      ("host", "e3a401000001000000000000026331057765617665056c6f63616c00000f0001", .mx, nil),
      (
        "busybox nslookup", "e2e401000001000000000000026331057765617665056c6f63616c0000010001", .a,
        nil
      ),
      ("glibc", "d71901000001000000000000026331057765617665056c6f63616c0000010001", .a, nil),
      (
        "glibc, reverse",
        "0fd9010000010000000000000131013002333202313007696e2d61646472046172706100000c0001", .ptr,
        nil
      ),
      ("c-ares", "58cd01000001000000000000026331057765617665056c6f63616c0000010001", .a, nil),
    ]

  @Test func queriesOfAllProgramsAreAnswered() throws {
    var asking = try QueryFixture(["c1.weave.local": "10.32.0.1"])
    for (program, hexadecimal, type, size) in Self.queries {
      let query = bytes(hexadecimal)
      let message = try DNSMessage(query)
      #expect(message.questions.map(\.type) == [type] && message.extensions?.udpSize == size)
      let (outcome, answer) = asking.outcome(query)
      #expect(outcome == .answer(length: answer.count, type: type, code: .noError), "\(program)")
      let answers = try DNSMessage(answer).answers
      #expect(answers.count == ([.a, .ptr].contains(type) ? 1 : 0), "\(program)")
    }
  }

  @Test func queryByTCPIsAnsweredWhole() throws {
    var stream = TCPMessageFramer()
    stream.append(
      bytes(
        """
        0037a5da01200001000000000001024331055765617665054c6f63616c00000100010000
        2904d000000000000c000a00086a7f69de36de28c3
        """))
    var asking = try QueryFixture(["c1.weave.local": "10.32.0.1"])
    let query = try #require(try stream.next())
    let answer = try DNSMessage(asking.outcome(query, over: .tcp).answer)
    #expect(answer.questions.first?.name.wire == name("C1.Weave.Local").wire)
    #expect(answer.addresses.count == 1)
  }
}
