// SPDX-License-Identifier: Apache-2.0

import DNS
import Foundation
import Inet
import TestSupport
import Testing

/// Checks that random and mutated packets cause no crash, no reply to a response and no oversized
/// reply.
///
/// `WEFT_HOSTILE_QUERIES` sets the count.
@Suite struct HostileQueryTests {
  private static let count =
    ProcessInfo.processInfo.environment["WEFT_HOSTILE_QUERIES"].flatMap { Int($0) }
    ?? (ProcessInfo.processInfo.environment["WEFT_SOAK"] == "1" ? 10_000_000 : 20_000)

  private static func asking() throws -> QueryFixture {
    var registry = NameRegistry(
      name: here, zone: DNSZone(ranges: [IPv4Prefix("10.32.0.0/12")].compactMap { $0 }),
      random: SeededGenerator(seed: testSeed()))
    for index in 0..<200 {
      let address = IPv4Address(bits: 0x0A20_0000 + UInt32(index))
      try registry.add("many.weave.local", address, for: "c\(index)")
      try registry.add("c\(index).sub.weave.local", address, for: "c\(index)")
    }
    return QueryFixture(registry.table)
  }

  /// Valid queries to mutate.
  private static let models: [[UInt8]] = {
    let questions = [
      DNSQuestion(name("many.weave.local"), .a), DNSQuestion(name("many"), .any),
      DNSQuestion(name("c7.sub.weave.local"), .aaaa), DNSQuestion(name("no.weave.local"), .a),
      DNSQuestion(name("9.0.32.10.in-addr.arpa"), .ptr), DNSQuestion(name("example.org"), .a),
      DNSQuestion(name(String(repeating: "a.", count: 120)), .txt),
    ]
    return questions.flatMap { question in
      [nil, 512, 1400, 65_535].map { (size: UInt16?) in
        DNSMessage(
          identifier: 7, flags: .recursionDesired, questions: [question],
          extensions: size.map { EDNSRecord(udpSize: $0, options: [.init(code: 10, data: [1])]) }
        ).bytes()
      }
    }
  }()

  private static func packet(_ generator: inout SeededGenerator) -> [UInt8] {
    guard generator.number(below: 10) > 0 else {
      let length = generator.number(below: 60)
      return generator.bytes(length)
    }
    var packet = models[generator.number(below: models.count)]
    for _ in 0..<generator.number(below: 4) where !packet.isEmpty {
      let place = generator.number(below: packet.count)
      switch generator.number(below: 5) {
      case 0: packet[place] = UInt8(generator.number(below: 256))
      case 1: packet[place] ^= 1 << UInt8(generator.number(below: 8))
      case 2: packet.removeLast(packet.count - place)
      case 3: packet.insert(contentsOf: [0xC0, UInt8(generator.number(below: 60))], at: place)
      default: packet.insert(UInt8(generator.number(below: 64)), at: place)
      }
    }
    return packet
  }

  @Test func noPacketGetsMoreThanItMayHave() throws {
    var asking = try Self.asking()
    var generator = SeededGenerator(seed: testSeed())
    var counts = (answers: 0, forwards: 0, silences: 0)
    for _ in 0..<Self.count {
      let packet = Self.packet(&generator)
      let transport: DNSTransport = generator.number(below: 50) == 0 ? .tcp : .udp
      let (outcome, answer) = asking.outcome(packet, over: transport)
      switch outcome {
      case .silence:
        counts.silences += 1
        guard packet.count < 12 || packet[2] & 0x80 != 0 else {
          Issue.record("no answer for \(packet), \(generator)")
          return
        }
      case .forward: counts.forwards += 1
      case .answer:
        counts.answers += 1
        guard Self.isFine(answer, for: packet, transport) else {
          Issue.record("\(answer) for \(packet), \(generator)")
          return
        }
      }
    }
    #expect(counts.answers > counts.forwards && counts.forwards > 100 && counts.silences > 100)
  }

  private static func isFine(
    _ answer: [UInt8], for packet: [UInt8], _ transport: DNSTransport
  ) -> Bool {
    guard packet.count >= 12, packet[2] & 0x80 == 0, answer[2] & 0x80 != 0,
      answer[..<2] == packet[..<2], (try? DNSMessage(answer)) != nil
    else { return false }
    let size = Int((try? DNSMessage(packet))?.extensions?.udpSize ?? 512)
    return transport == .tcp || answer.count <= max(512, min(size, 1232))
  }

  @Test func whateverCanBeReadIsWrittenWithTheSameMeaning() throws {
    var generator = SeededGenerator(seed: testSeed())
    var readCount = 0
    for _ in 0..<Self.count / 4 {
      let packet = Self.packet(&generator)
      guard let message = try? DNSMessage(packet) else { continue }
      readCount += 1
      guard try DNSMessage(message.bytes()) == message else {
        Issue.record("\(packet), \(generator)")
        return
      }
    }
    #expect(readCount > Self.count / 40)
  }

  /// Mutates upstream responses.
  @Test func noAnswerOfAServerIsTrustedToBeOne() throws {
    var generator = SeededGenerator(seed: testSeed())
    let question = DNSQuestion(name("example.org"), .a)
    let query = DNSMessage(identifier: 7, flags: .recursionDesired, questions: [question])
    let forwarded = try ForwardedQuery(query.bytes().span, over: .udp)
    let records = (0..<40).map {
      DNSRecord(name("example.org"), .a, timeToLive: 60, data: [192, 0, 2, $0])
    }
    let model = DNSMessage(
      identifier: 9, flags: .response, questions: [question], answers: records
    ).bytes()
    var answerCount = 0
    for _ in 0..<Self.count / 4 {
      var answer = Array(model[..<(generator.number(below: 3) == 0 ? model.count : 300)])
      for _ in 0..<generator.number(below: 3) {
        let place = generator.number(below: answer.count)
        answer[place] = UInt8(generator.number(below: 256))
      }
      let verdict = forwarded.evaluate(answer.span, identifier: 9)
      guard case .answer(let bytes, _) = verdict else { continue }
      answerCount += 1
      guard bytes.count <= 512, try DNSMessage(bytes).questions == [question] else {
        Issue.record("\(answer), \(generator)")
        return
      }
    }
    #expect(answerCount > 0)
  }
}
