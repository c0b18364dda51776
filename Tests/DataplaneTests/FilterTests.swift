// SPDX-License-Identifier: Apache-2.0

import DataplaneTestSupport
import Forwarding
import Inet
import Routing
import TestSupport
import Testing

struct FilterTests {
  private typealias Bed = FilterBed
  private let bed: FilterBed
  private let client: FilterBed.End = (1, 999)
  private let server: FilterBed.End = (2, 80)

  init() throws {
    bed = try FilterBed()
    bed.filter(2, ingress: [Bed.admit(1, to: 80), Bed.rest], egress: [Bed.rest])
  }

  private func connect() throws {
    #expect(try bed.passes(client, server, 2) && bed.passes(server, client, 0x12))
    #expect(try bed.passes(client, server, 0x10))
  }

  @Test(arguments: [nil, 0x10] as [UInt8?]) func onlyAnswersComeBack(flags: UInt8?) throws {
    #expect(try !bed.passes(server, client, flags))
    #expect(try bed.passes(client, server, flags) && bed.passes(server, client, flags))
    #expect(try !bed.passes(server, (1, 998), flags))
    #expect(try !bed.passes(client, (2, 81), flags) && !bed.passes((3, 999), server, flags))
    #expect(try bed.passes(client, (3, 81), flags))
    let refusals = bed.bridge.model.tracker.takeDenials()
    #expect(
      refusals.map { "\($0.rule) \($0.count) \($0.sample.remote)" } == ["the rest 4 10.32.0.1:999"])
    #expect(bed.bridge.model.tracker.takeDenials().isEmpty)
  }

  @Test func aConnectionLeavesWithItsRuleAndNeitherEndRevivesIt() throws {
    try connect()
    bed.filter(
      2, ingress: [Bed.admit(3, to: 1), Bed.admit(1, to: 80), Bed.rest], egress: [Bed.rest])
    #expect(try bed.passes(server, client, 0x10))
    bed.filter(2, ingress: [Bed.rest])
    for _ in 0..<2 {
      #expect(try !bed.passes(server, client, 0x10) && !bed.passes(client, server, 0x10))
    }
  }

  @Test func anOldConnectionDoesNotAdmitANewOneTheOtherWay() throws {
    try connect()
    #expect(try !bed.passes(server, client, 2))
    #expect(try bed.passes(server, client, 0x10))
  }

  @Test func datagramsEndWithTheirRuleToo() throws {
    #expect(try bed.passes(client, server) && bed.passes(server, client))
    bed.filter(2, ingress: [Bed.rest])
    #expect(try !bed.passes(server, client) && !bed.passes(client, server))
  }

  @Test func neitherABystanderNorASuccessorGetsAContainersAnswers() throws {
    let (tracker, closed) = (bed.bridge.model.tracker, PortFilter(ingress: [Bed.rest]))
    for (number, mac) in [(2, 77), (3, 3)] {
      let own = IPv4Prefix(Bed.address(number), clamping: 12)
      tracker.setContainer(.init(mac: stationMAC(mac), addresses: [own]), of: port(number))
    }
    bed.bridge.model.setFilters([port(2): closed, port(3): closed])
    bed.serve([:])
    #expect(try bed.passes(server, client))
    var flooded = Bed.frame(client, server)
    flooded[5] = 77
    #expect(try Set(bed.send(flooded).keys).intersection([2, 3]) == [2])
    tracker.setContainer(nil, of: port(2))
    #expect(try !bed.passes(client, server))
  }

  @Test func aRequestDoesNotPassForAnEcho() throws {
    bed.filter(2, ingress: [Bed.rest])
    try bed.send(Bed.builder(2, 1).echoRequest())
    for (message, passes) in [([8, 0, 0, 0, 0xFF, 0xFE], false), ([0, 0, 0, 0, 0, 1], true)] {
      let frame = Bed.builder(1, 2).ipv4(
        protocolNumber: 1, payload: message.map(UInt8.init) + [0, 1])
      #expect(try bed.send(frame).isEmpty != passes)
    }
  }

  @Test func entriesAgeByWhatWasSeen() throws {
    try connect()
    #expect(try bed.passes(client, server))
    bed.wait(80_000)
    #expect(try !bed.passes(server, client))
    #expect(try bed.passes(server, client, 0x11) && bed.passes(client, server, 0x11))
    bed.wait(239)
    #expect(bed.bridge.model.tracker.entryCount == 1)
    bed.wait(1)
    #expect(bed.bridge.model.tracker.entryCount == 0)
  }

  @Test(arguments: [false, true]) func aResetCountsUnlessFramesFollowIt(isStray: Bool) throws {
    try connect()
    #expect(try bed.passes(server, client, 4))
    if isStray { #expect(try bed.passes(client, server, 0x10)) }
    bed.wait(3000)
    #expect(try bed.passes(server, client, 0x10) == isStray)
  }

  @Test func connectionsThatRanBeforeTheRulesAreJudgedByWhoOpenedThem() throws {
    let (opened, accepted): (FilterBed.End, FilterBed.End) = ((3, 40_000), (3, 80))
    let tracker = bed.bridge.model.tracker
    tracker.setContainer(Bed.identity(3), of: port(3))
    tracker.adopt(
      [opened, accepted].map {
        ExistingConnection(
          ConnectionKey(local: Bed.socket($0), remote: Bed.socket(client), transport: 6),
          isOpenedHere: $0 == opened)
      }, at: port(3))
    bed.filter(3, ingress: [Bed.rest])
    #expect(try bed.passes(client, opened, 0x10))
    #expect(try !bed.passes(accepted, client, 0x10))
  }

  @Test func aFullTableKeepsWhatItHasAndAdmitsNothingElse() throws {
    try connect()
    bed.fillTable()
    #expect(try bed.passes(server, client, 0x10))
    #expect(try !bed.passes((1, 5), server, 2) && !bed.passes((3, 5), server, 2))
    let account = try bed.bridge.account
    #expect(account.dropped(.connectionTableFull) == 1 && account.dropped(.policyRefused) == 1)
  }

  @Test func fragmentsFollowTheirFirstOne() throws {
    for port in [81, 80] as [UInt16] {
      let pieces = Bed.builder(1, 2).fragments(
        size: 64, sourcePort: 9, destinationPort: port, payload: Array(0..<200))
      for piece in pieces { #expect(try bed.send(piece) == (port == 80 ? [2: piece] : [:])) }
    }
  }

  @Test func errorsPassOnlyAboutAConnection() throws {
    let error = Bed.error(Bed.builder(2, 1), about: Bed.frame(client, server))
    #expect(try bed.send(error).isEmpty)
    #expect(try bed.passes(client, server) && bed.send(error) == [1: error])
  }

  @Test func noOtherKindOfFrameGetsRoundTheRules() throws {
    var builder = Bed.builder(3, 2)
    #expect(try bed.send(builder.arpRequest())[2] != nil)
    let plain = Bed.frame((3, 9), server)
    var frames = [builder.ipv6(nextHeader: 17, payload: octets(0, 8)), builder.echoRequest()]
    frames.append(Array(plain[..<12]) + [0x81, 0, 0, 0] + plain[12...])
    builder.options = [1, 1, 1, 1]
    for mac in [stationMAC(2), stationMAC(77), .broadcast] {
      builder.destinationMAC = mac
      frames.append(builder.udp(sourcePort: 9, destinationPort: 80))
    }
    for frame in frames { #expect(try bed.send(frame)[2] == nil, "\(frame)") }
  }

  @Test func aTraceNamesTheRuleAndTheReplica() throws {
    bed.serve([2: 1])
    bed.bridge.startTrace(count: 1)
    try bed.send(Bed.frame(client, (Bed.service, 80)))
    let record = try #require(bed.bridge.takeTrace().first)
    #expect(bed.bridge.model.tracker.ruleNames[record.rule] == "the rest")
    #expect(record.replica == Bed.address(2))
  }

  @Test func eachClassifierOfAChainKnowsTheEndsOfItsRanges() throws {
    // Rule n has address and port 2n + 2, so that three classifiers have gaps in and around them.
    let rules = (0..<260).map { number in
      let (peer, opened) = (Bed.address(2 * number + 2), UInt16(2 * number + 2))
      return FilterRule(
        "\(2 * number + 2)", admits: false, peers: [peer...peer],
        ports: [.init(transport: 6, range: opened...opened)])
    }
    bed.filter(2, egress: rules)
    let (tables, names) = (bed.tables, bed.bridge.model.tracker.ruleNames)
    for peer in 1...523 {
      for number in (peer - 1)...(peer + 2) {
        let key = ConnectionKey(
          local: Bed.socket(server), remote: Bed.socket((peer, UInt16(number))), transport: 6)
        let isNamed = peer == number && peer % 2 == 0 && peer <= 520
        try #require(
          names[tables.refusal(of: key, .egress, at: port(2))] == (isNamed ? "\(peer)" : nil))
      }
    }
  }

  @Test func theFirstRuleThatMatchesDecides() throws {
    var random = SeededGenerator(seed: testSeed(21))
    func span() -> ClosedRange<Int> {
      let first = random.number(below: 100)
      return first...(first + random.number(below: 9))
    }
    let drawn = (0..<200).map { _ in (peers: [span(), span()], ports: span()) }
    let rules = drawn.enumerated().map { index, one in
      FilterRule(
        "\(index)", admits: index % 2 == 0,
        peers: one.peers.map { Bed.address($0.lowerBound)...Bed.address($0.upperBound) },
        ports: [
          .init(transport: 6, range: UInt16(one.ports.lowerBound)...UInt16(one.ports.upperBound))
        ])
    }
    bed.filter(2, egress: rules)
    let (tables, names) = (bed.tables, bed.bridge.model.tracker.ruleNames)
    for _ in 0..<2000 {
      let (peer, number) = (random.number(below: 120), random.number(below: 120))
      let first = drawn.firstIndex { $0.ports ~= number && $0.peers.contains { $0 ~= peer } } ?? 0
      let key = ConnectionKey(
        local: Bed.socket(server), remote: Bed.socket((peer, UInt16(number))), transport: 6)
      let name = names[tables.refusal(of: key, .egress, at: port(2))]
      try #require(name == (first % 2 == 0 ? nil : "\(first)"), "\(random)")
    }
  }

  @Test func damagedFramesAreAccountedFor() throws {
    bed.serve([1: 1, 2: 1, 3: 1])
    var random = SeededGenerator(seed: testSeed(22))
    let builder = Bed.builder(1, Bed.service)
    let samples =
      [nil, 2].map { Bed.frame(client, (Bed.service, 80), $0) } + [
        Bed.error(builder, about: Bed.frame((Bed.service, 80), client)), builder.arpRequest(),
      ] + builder.fragments(size: 16, sourcePort: 9, destinationPort: 80, payload: Array(0..<20))
    for _ in 0..<5000 {
      var frame = samples[random.number(below: samples.count)]
      for byte in random.bytes(2) { frame[12 + random.number(below: frame.count - 12)] = byte }
      try bed.send(Array(frame.prefix(14 + random.number(below: 120))))
    }
    #expect(try bed.bridge.account.received == 5000, "\(random)")
  }
}
