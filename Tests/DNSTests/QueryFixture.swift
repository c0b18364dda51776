// SPDX-License-Identifier: Apache-2.0

import DNS
import Foundation
import Inet
import TestSupport
import Testing

/// The Unix time used by most tests.
let noon: Int64 = 1_700_000_000

/// The local peer's name.
let here = PeerName(bits: 0x0200_0000_000A)
let there = PeerName(bits: 0x0200_0000_000B)

func address(_ text: String) -> IPv4Address { IPv4Address(text) ?? IPv4Address(bits: 0) }

func name(_ text: String) -> DomainName { DomainName(text) ?? .root }

/// Decodes a hexadecimal string, ignoring whitespace.
func bytes(_ hexadecimal: String) -> [UInt8] {
  let digits = hexadecimal.filter(\.isHexDigit).map { UInt8($0.hexDigitValue ?? 0) }
  return stride(from: 0, to: digits.count - 1, by: 2).map { digits[$0] << 4 | digits[$0 + 1] }
}

/// Queries a `DNSResponder` in memory.
struct QueryFixture {
  var table: NameTable
  var source = address("0.0.0.0")
  private var responder = DNSResponder(seed: 1)

  init(_ table: NameTable) { self.table = table }

  init(_ names: KeyValuePairs<String, String>, zone: DNSZone = DNSZone()) throws {
    var registry = NameRegistry(name: here, zone: zone, random: SeededGenerator(seed: testSeed()))
    for (index, entry) in names.enumerated() {
      try registry.add(entry.key, address(entry.value), for: "container\(index)")
    }
    self.init(registry.table)
  }

  /// Processes a raw query; returns the outcome and any response.
  mutating func outcome(
    _ query: [UInt8], over transport: DNSTransport = .udp
  ) -> (outcome: QueryOutcome, answer: [UInt8]) {
    var memory = [UInt8](repeating: 0xEE, count: transport == .udp ? 1500 : 65_535)
    var responder = responder
    var span = memory.mutableSpan
    let outcome = responder.answer(
      query.span, over: transport, from: table, for: source, into: &span)
    self.responder = responder
    guard case .answer(let length, _, _) = outcome else { return (outcome, []) }
    return (outcome, Array(memory[..<length]))
  }

  /// Sends a query; `size` is the EDNS UDP payload size.
  mutating func sendQuery(
    _ text: String, _ type: RecordType = .a, over transport: DNSTransport = .udp,
    size: UInt16? = nil, flags: DNSFlags = .recursionDesired
  ) throws -> DNSMessage {
    let query = DNSMessage(
      identifier: 77, flags: flags, questions: [DNSQuestion(name(text), type)],
      extensions: size.map { EDNSRecord(udpSize: $0) })
    let (outcome, answer) = outcome(query.bytes(), over: transport)
    try #require(!answer.isEmpty, "\(text) \(type): \(outcome)")
    let message = try DNSMessage(answer)
    #expect(message.identifier == 77 && message.flags.contains(.response))
    #expect(message.questions == query.questions)
    return message
  }

  /// Returns the outcome of a recursive query.
  mutating func outcome(of text: String, _ type: RecordType = .a) -> QueryOutcome {
    let question = DNSQuestion(name(text), type)
    let query = DNSMessage(identifier: 1, flags: .recursionDesired, questions: [question])
    return outcome(query.bytes()).outcome
  }
}

extension DNSMessage {
  var addresses: [IPv4Address] {
    answers.filter { $0.type == .a && $0.data.count == 4 }.map {
      IPv4Address(bits: $0.data.reduce(0) { $0 << 8 | UInt32($1) })
    }
  }
}
