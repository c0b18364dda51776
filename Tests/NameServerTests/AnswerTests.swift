// SPDX-License-Identifier: Apache-2.0

import DNS
import DNSAPI
import Foundation
import Inet
import NameServer
import TestSupport
import Testing

@Suite struct AnswerTests {
  @Test(arguments: DNSTransport.allCases)
  func containersAreFoundByNameShortNameAndAddress(transport: DNSTransport) throws {
    let station = try ServerFixture()
    #expect(
      try station.sendQuery("web.weave.local", over: transport).addresses == [address("10.32.0.5")])
    #expect(try station.sendQuery("WEB", over: transport).addresses == [address("10.32.0.5")])
    let reverse = try station.sendQuery("5.0.32.10.in-addr.arpa", .ptr, over: transport)
    #expect(reverse.answers.map(\.data) == [name("web.weave.local").wire])
    #expect(try station.sendQuery("nobody.weave.local", over: transport).code == .nameError)
    let other = try station.sendQuery("web.weave.local", .aaaa, over: transport)
    #expect(other.code == .noError && other.answers.isEmpty)
    let counts = station.server.counts.answered
    #expect(counts.contains(.init(.a, .noError, over: transport, count: 2)))
    #expect(counts.contains(.init(.ptr, .noError, over: transport, count: 1)))
    #expect(counts.contains(.init(.a, .nameError, over: transport, count: 1)))
    #expect(counts.map(\.count).reduce(0, +) == 5)
  }

  @Test func fiftyAddressesComeByTCPWhereTheyDoNotFit() throws {
    let station = try ServerFixture()
    let short = try station.sendQuery("big")
    #expect(short.flags.contains(.truncated) && short.addresses.count < 50)
    #expect(Set(try station.sendQuery("big", size: 1232).addresses).count == 50)
    #expect(Set(try station.sendQuery("big", over: .tcp).addresses).count == 50)
  }

  @Test func publishedNamesAreAnsweredAtOnce() throws {
    let station = try ServerFixture()
    for index in 1...50 {
      let text = "10.32.1.\(index)"
      station.server.publish(try table(["new.weave.local": text]))
      #expect(try station.sendQuery("new").addresses == [address(text)])
      #expect(try station.sendQuery("new", over: .tcp).addresses == [address(text)])
    }
    #expect(try station.sendQuery("web").code == .nameError)
  }

  @Test func answersComeFromTheAddressThatWasAsked() throws {
    let station = try ServerFixture(isListening: false)
    try station.listen(at: [address("0.0.0.0")])
    for index in [1, 7, 250] {
      #expect(try station.sendQuery("web", at: index).addresses == [address("10.32.0.5")])
      #expect(
        try station.sendQuery("web", over: .tcp, at: index).addresses == [address("10.32.0.5")])
    }
  }

  @Test func noiseGetsNoAnswerOrARefusalAndNothingStops() throws {
    let station = try ServerFixture()
    var generator = SeededGenerator(seed: testSeed())
    let socket = try TestSocket(.udp, timeout: 200)
    try socket.connect(to: station.place(1))
    let query = ServerFixture.query("web").bytes()
    for _ in 0..<300 {
      let length = generator.number(below: 80)
      var noise = generator.number(below: 2) == 0 ? generator.bytes(length) : query
      if noise.count > 2 {
        noise[generator.number(below: noise.count)] ^= 1 << UInt8(generator.number(below: 8))
      }
      socket.send(noise)
    }
    // The server never replies to a response.
    var answer = ServerFixture.query("web")
    answer.flags = .response
    socket.send(answer.bytes())
    socket.send([UInt8](repeating: 0, count: 4000))
    #expect(try station.sendQuery("web").addresses == [address("10.32.0.5")], "\(generator)")
    let drops = station.server.counts.drops
    #expect(drops[.malformed, default: 0] >= 1 && drops[.tooLong] == 1, "\(generator)")
  }

  @Test func portIsNeeded() {
    var options = NameServer.Options(resolverFile: "/nowhere")
    options.port = 0
    #expect(throws: NameServerError.portMissing) {
      try NameServer(options, table: try table([:])) { _ in }.stop()
    }
  }
}
