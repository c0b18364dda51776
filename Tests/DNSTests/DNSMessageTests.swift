// SPDX-License-Identifier: Apache-2.0

import DNS
import Testing

@Suite struct DNSMessageTests {
  private static let question = DNSQuestion(name("www.example.org"), .a)

  private static func record(_ owner: String, _ type: RecordType, _ data: [UInt8]) -> DNSRecord {
    DNSRecord(name(owner), type, timeToLive: 300, data: data)
  }

  private static let whole = DNSMessage(
    identifier: 0xABCD, flags: [.response, .recursionDesired, .recursionAvailable],
    code: .badVersion, questions: [question],
    answers: [
      record("www.example.org", .cname, name("web.example.org").wire),
      record("web.example.org", .a, [192, 0, 2, 1]),
      record("example.org", .mx, [0, 10] + name("mail.example.org").wire),
      record("_sip._udp.example.org", .srv, [0, 1, 0, 2, 0, 3] + name("web.example.org").wire),
    ],
    authorities: [
      record(
        "org", .soa, name("ns.org").wire + name("x.org").wire + [UInt8](repeating: 1, count: 20))
    ],
    additionals: [record("ns.org", .aaaa, [UInt8](repeating: 7, count: 16))],
    extensions: EDNSRecord(
      udpSize: 1232, isDNSSECOK: true, options: [.init(code: 10, data: [1, 2, 3])]))

  @Test func messagesAreReadAsTheyWereWritten() throws {
    #expect(try DNSMessage(Self.whole.bytes()) == Self.whole)
  }

  @Test func namesThatOccurAgainArePointers() throws {
    let bytes = Self.whole.bytes()
    // The first record's name points to the question, at offset 12.
    #expect(Array(bytes[33..<35]) == [0xC0, 12])
    #expect(bytes.count < 300)
    // Names in the data of newer record types are not compressed (RFC 3597).
    #expect(bytes.firstRange(of: [0, 1, 0, 2, 0, 3] + name("web.example.org").wire) != nil)
  }

  @Test func whatDoesNotFitIsLeftOutFromTheEnd() throws {
    let size = Self.whole.bytes().count
    let withoutHelp = try DNSMessage(Self.whole.bytes(sizeMax: size - 1))
    #expect(withoutHelp.additionals.isEmpty && withoutHelp.authorities.count == 1)
    #expect(!withoutHelp.flags.contains(.truncated))
    let short = Self.whole.bytes(sizeMax: 120)
    let cut = try DNSMessage(short)
    #expect(short.count <= 120 && cut.flags.contains(.truncated))
    #expect(cut.answers == Array(Self.whole.answers[..<cut.answers.count]) && cut.answers.count > 0)
    #expect(cut.authorities.isEmpty && cut.extensions == Self.whole.extensions)
  }

  /// Header with one question and one answer; the question is `a.` type A.
  private static let start = bytes("0001 8180 0001 0001 0000 0000 0161 00 0001 0001")

  @Test(arguments: [
    ("a name that points to itself", "C013 0001 0001 00000000 0000"),
    ("a name that points onwards", "C020 0001 0001 00000000 0000"),
    ("a name that points into the header", "C003 0001 0001 00000000 0000"),
    ("a label of an unknown kind", "4161 0001 0001 00000000 0000"),
    ("a record beyond the message", "C00C 0001 0001 00000000 0005 0A"),
    ("a name beyond its record", "C00C 0005 0001 00000000 0001 C00C 00"),
    ("a second record that is missing", "C00C 0001 0001 0000"),
    ("an OPT record among the answers", "00 0029 04D0 00000000 0000"),
    ("something after the last record", "C00C 0001 0001 00000000 0004 0A200001 FF"),
  ])
  func malformedMessagesAreRefused(what: String, record: String) {
    let error = #expect(throws: DNSError.self, "\(what)") {
      try DNSMessage(Self.start + bytes(record))
    }
    #expect(error?.answer == .formatError)
  }

  @Test func pointersInCirclesEnd() {
    // Two compression pointers that refer to each other.
    let circle = bytes("0001 8180 0002 0000 0000 0000 C012 0001 0001 C00C 0001 0001")
    #expect(throws: DNSError.self) { try DNSMessage(circle) }
  }

  @Test func namesOfMoreThan255BytesAreRefusedHoweverTheyAreWritten() {
    let label = [63] + [UInt8](repeating: 97, count: 63)
    let long = bytes("0001 0000 0002 0000 0000 0000") + label + label + label + [0, 0, 1, 0, 1]
    let fits = [60] + [UInt8](repeating: 98, count: 60) + [0xC0, 12, 0, 1, 0, 1]
    let tooLong = [62] + [UInt8](repeating: 98, count: 62) + [0xC0, 12, 0, 1, 0, 1]
    #expect(throws: Never.self) { try DNSMessage(long + fits) }
    #expect(throws: DNSError.self) { try DNSMessage(long + tooLong) }
  }

  @Test func countsAreComparedWithTheBytesThatAreThere() {
    #expect(throws: DNSError(.truncated, offset: 12)) {
      try DNSMessage(bytes("0001 8180 0000 FFFF FFFF FFFF"))
    }
    #expect(throws: DNSError(.short, offset: 11)) {
      try DNSMessage(bytes("00018180 0000FFFF FFFFFF"))
    }
  }
}
