// SPDX-License-Identifier: Apache-2.0

import Dataplane
import DataplaneTestSupport
import Forwarding
import Inet
import Routing
import Tables
import TestSupport
import Testing
import Wire

struct GroupSnoopingTests {
  private static let group = IPv4Address(bits: 0xEF01_0101)
  private static let builder = FrameBuilder(sourceMAC: stationMAC(1))

  /// Port 2 listens to `group`, and port 0 gets everything.
  private static func makeSwitch() throws -> MemorySwitch {
    var options = MemorySwitch.Options()
    (options.stationPortCount, options.endpointCount) = (4, 0)
    let bridge = try MemorySwitch(options)
    var rules = FloodRules()
    for number in 1...3 {
      var entry = FloodRules.Port()
      entry.groups = number == 2 ? [UnderlayAddress(group)] : []
      (entry.hearsReports, entry.isQueried) = (false, true)
      rules.ports[port(number)] = entry
    }
    rules.filtersIPv6 = true
    bridge.model.setFloodRules(rules)
    bridge.publish()
    return bridge
  }

  static func provoked() throws -> MemorySwitch {
    let bridge = try makeSwitch()
    try bridge.pass(builder.igmp([0x22, 0, 0, 0, 0, 0, 0, 1]), into: port(1))
    return bridge
  }

  private func events(after frames: [[UInt8]]) throws -> [GroupEvent] {
    let bridge = try Self.makeSwitch()
    var ring = bridge.channels.groupEventEnd()
    var events: [GroupEvent] = []
    for frame in frames {
      try bridge.pass(frame, into: port(1))
      while let event = ring.next() { events.append(event) }
      ring.release()
    }
    #expect(try bridge.account.isBalanced)
    return events
  }

  @Test func framesReachOnlyThePortsThatWantThem() throws {
    let bridge = try Self.makeSwitch()
    func receivers(_ frame: [UInt8], from number: Int = 1) throws -> [UInt16] {
      try bridge.pass(frame, into: port(number)).keys.map(\.number).sorted()
    }
    func datagram(to bits: UInt32) -> [UInt8] {
      Self.builder.addressing(group: IPv4Address(bits: bits)).udp(sourcePort: 1, destinationPort: 2)
    }
    #expect(try receivers(datagram(to: Self.group.bits)) == [0, 2])
    // This group has the same MAC address.
    #expect(try receivers(datagram(to: 0xEF81_0101)) == [0])
    #expect(try receivers(datagram(to: 0xE000_00FB)) == [0, 2, 3])
    #expect(try receivers(Self.builder.report([Self.group])) == [0])
    let queries = [UnderlayAddress.any, UnderlayAddress(Self.group)].map {
      GroupQuery.frame(for: $0, from: stationMAC(0))
    }
    #expect(try queries.map { try receivers($0, from: 0) } == [[1, 2, 3], [2]])
  }

  /// The types of RFC 3376, section 4.2.12, without and with a source.
  @Test func recordsJoinUnlessTheyMayEndTheLastSource() throws {
    let frames = [0, 1].flatMap { (sources: UInt8) in
      (1...6).map { (type: UInt8) in
        Self.builder.igmp(
          [0x22, 0, 0, 0, 0, 0, 0, 1, type, 0, 0, sources] + octets(Self.group.bits)
            + Array(repeating: 9, count: 4 * Int(sources)))
      }
    }
    let plain = [0x12, 0x16, 0x17].map {
      Self.builder.igmp([$0, 0, 0, 0] + octets(Self.group.bits))
    }
    let all = try events(after: frames + plain)
    #expect(all.map { $0.kind == .joined ? "j" : "l" }.joined() == "ljljjl" + "jjjjjl" + "jjl")
    #expect(all.allSatisfy { $0.group == UnderlayAddress(Self.group) && $0.port == port(1) })
  }

  @Test func aPortUsesOnlyItsShareOfEvents() throws {
    let report = Self.builder.report((0..<100).map { IPv4Address(bits: Self.group.bits + $0) })
    let all = try events(after: Array(repeating: report, count: 30))
    #expect(all.contains { $0.kind == .overflow } && !all.contains { $0.kind == .lost })
  }

  @Test(arguments: testSeeds())
  func drawnReportsAreReadOrCounted(seed: UInt64) throws {
    var random = SeededGenerator(seed: seed)
    let bridge = try Self.makeSwitch()
    for _ in 0..<3000 {
      let body = (0..<7 + random.number(below: 60)).map { _ in
        UInt8(random.number(below: 3) == 0 ? random.number(below: 256) : 0)
      }
      var frame = Self.builder.igmp([[0x22, 0x16, 0x11][random.number(below: 3)]] + body)
      if random.number(below: 2) == 0 {
        frame = GroupQuery.frame(for: UnderlayAddress(IPv6Address.unspecified), from: stationMAC(1))
        frame[62] = [131, 132, 143][random.number(below: 3)]
      }
      if random.number(below: 2) == 0 {
        frame[14 + random.number(below: frame.count - 14)] = body[0]
      }
      frame.removeLast(random.number(below: 4) == 0 ? random.number(below: 20) : 0)
      try bridge.pass(frame, into: port(1))
    }
    let account = try bridge.account
    #expect(account.isBalanced && account.dropped(.groupReportMalformed) > 0, "\(random)")
  }
}
