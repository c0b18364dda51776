// SPDX-License-Identifier: Apache-2.0

import DNS
import Inet
import TestSupport

extension FuzzTarget {
  private static let names: NameTable = {
    var registry = NameRegistry(name: PeerName(bits: 1), random: SeededGenerator(seed: 1))
    for index in 0..<UInt32(100) {
      let name = index == 0 ? "web.weave.local" : "big.weave.local"
      _ = try? registry.add(name, IPv4Address(bits: 0x0A20_0001 + index), for: "c\(index)")
    }
    return registry.table
  }()

  /// Checks that a DNS query is ignored, answered validly, or forwarded with its question intact.
  static func query(_ bytes: [UInt8]) throws {
    for transport in DNSTransport.allCases {
      var (responder, memory) = (DNSResponder(seed: 1), [UInt8](repeating: 0, count: 4096))
      var space = memory.mutableSpan
      switch responder.answer(bytes.span, over: transport, from: names, into: &space) {
      case .silence: break
      case .answer(let length, _, _):
        let answer = try DNSMessage(Array(memory[..<length]))
        try hold(answer.flags.contains(.response) && bytes[2] < 0x80, "only queries are answered")
        try hold(memory[..<2] == bytes[..<2], "an answer has its query's identifier")
        try hold(transport == .tcp || length <= 1232, "an answer fits into a packet")
      case .forward:
        guard let query = try? ForwardedQuery(bytes.span, over: transport) else { continue }
        let sent = try DNSMessage(query.bytes(identifier: 1))
        try hold(sent.questions == [query.question], "the question travels on")
      }
    }
  }

  /// Checks that an upstream response is ignored or yields a valid reply to the client's question.
  static func answer(_ bytes: [UInt8]) throws {
    let question = DNSQuestion(DomainName("www.example.org") ?? .root, .a)
    let asked = DNSMessage(identifier: 7, flags: .recursionDesired, questions: [question]).bytes()
    for transport in DNSTransport.allCases {
      let query = try ForwardedQuery(asked.span, over: transport)
      switch query.evaluate(bytes.span, identifier: 99) {
      case .unrelated: break
      case .answer(let reply, _), .failure(let reply, _):
        let message = try DNSMessage(reply)
        try hold(message.identifier == 7 && message.questions == [question], "it is the client's")
        try hold(reply.count <= query.sizeMax, "the client takes it")
      }
    }
  }
}
