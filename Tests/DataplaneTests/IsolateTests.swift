// SPDX-License-Identifier: Apache-2.0

import Dataplane
import DataplaneTestSupport
import Forwarding
import Inet
import Routing
import SimulatedPorts
import TestSupport
import Testing

/// Tests subnet isolation and anti-spoofing. Station *n* is behind port *n*: 0 is the host, 1 is in
/// subnet a, 2 in b, 3 in both, and 4 is exempt.
struct IsolateTests {
  static let reasons: [DropReason] = [
    .linkLocal, .macSpoofed, .addressSpoofed, .etherTypeRefused, .otherSubnet,
  ]
  private static let addresses = [
    1: ["10.40.1.1/24"], 2: ["10.40.2.2/24"], 3: ["10.40.1.3/24", "10.40.2.3/24"],
  ]

  static func bridge(prefix: ContainerIPv6Prefix? = nil) throws -> MemorySwitch {
    var options = MemorySwitch.Options()
    (options.stationPortCount, options.endpointCount) = (5, 1)
    let bridge = try MemorySwitch(options)
    var rules = IsolationRules()
    for (number, texts) in addresses {
      rules.ports[port(number)] = .init(
        mac: stationMAC(number), addresses: texts.compactMap { IPv4Prefix($0) })
    }
    rules.subnets = [try #require(IPv4Prefix("10.32.0.0/12"))]
    rules.ipv6Prefixes = [try #require(IPv6Subnet("fd00:1::/32"))]
    (rules.etherTypes, rules.gateway) = ([0x88F7], port(0))
    rules.prefix = prefix
    bridge.model.setIsolation(rules)
    for number in 0..<5 { bridge.learn(number, at: behind(port: number)) }
    return bridge
  }

  static func from(_ station: Int, _ address: String, to other: Int = 4) -> FrameBuilder {
    FrameBuilder(
      sourceMAC: stationMAC(station), destinationMAC: stationMAC(other),
      source: IPv4Address(address) ?? IPv4Address(bits: 1))
  }

  /// A batch between two MAC addresses is looked up once, but every frame must be checked.
  @Test(arguments: [0, 1, 39]) func lieWithinOneConversationIsDroppedAlone(row: Int) throws {
    let bridge = try Self.bridge()
    let frames = (0..<40).map {
      Self.from(1, $0 == row ? "10.40.1.3" : "10.40.1.1").echoRequest(sequence: UInt16($0))
    }
    for frame in frames { #expect(bridge.ports[port(1)]?.arrive(frame) == true) }
    bridge.worker.runIteration(times: 1)
    #expect(bridge.drain() == [port(4): Array(frames[..<row] + frames[(row + 1)...])])
    #expect(try bridge.account.dropped(.addressSpoofed) == 1)
  }

  static func changed(_ frame: [UInt8], at place: Int, _ bytes: [UInt8]) -> [UInt8] {
    Array(frame[..<place]) + bytes + frame[(place + bytes.count)...]
  }

  static func tagged(_ frame: [UInt8], times: Int = 1) -> [UInt8] {
    Array(frame[..<12]) + (0..<times).flatMap { _ in [0x81, 0, 0xA0, 0] } + frame[12...]
  }

  /// Frames from station 1 with their expected drop reasons.
  private static let cases: [(String, [UInt8], DropReason?)] = {
    let (own, liar) = (from(1, "10.40.1.1"), from(1, "10.40.1.3"))
    let mac = octets(stationMAC(1).bits, 6)
    let local: [UInt8] =
      octets(0xFE80 << 48, 8) + [mac[0] ^ 2, mac[1], mac[2], 0xFF, 0xFE] + mac[3...]
    let foreign = changed(local, at: 15, [0xEE])
    func ipv6(_ source: [UInt8], _ next: UInt8 = 17, _ payload: [UInt8] = []) -> [UInt8] {
      changed(own.ipv6(nextHeader: next, payload: payload), at: 22, source)
    }
    let (advertisement, options) = (octets(136 << 56, 8), octets(58 << 56, 8))
    let nobody = [UInt8](repeating: 0, count: 16)
    return [
      ("own IPv4", own.echoRequest(), nil), ("own ARP", own.arpRequest(), nil),
      ("probe", from(1, "0.0.0.0").arpRequest(), nil), ("priority", tagged(own.echoRequest()), nil),
      ("MAC", from(3, "10.40.1.1").echoRequest(), .macSpoofed),
      ("MAC in ARP", changed(own.arpRequest(), at: 27, [0xEE]), .macSpoofed),
      ("IPv4", liar.echoRequest(), .addressSpoofed), ("ARP", liar.arpRequest(), .addressSpoofed),
      ("IPv4 behind a priority", tagged(liar.echoRequest(), times: 2), .addressSpoofed),
      ("many priorities", tagged(liar.echoRequest(), times: 3), .etherTypeRefused),
      ("link-local", ipv6(local), nil), ("other link-local", ipv6(foreign), .addressSpoofed),
      ("prefix", ipv6([0xFD, 0, 0, 1]), nil),
      ("other prefix", ipv6([0xFD, 0, 0, 2]), .addressSpoofed),
      ("no address yet", ipv6(nobody + [0xFF]), nil), ("no address", ipv6(nobody), .addressSpoofed),
      ("own advertisement", ipv6(local, 58, advertisement + local), nil),
      ("advertisement", ipv6(local, 58, advertisement + foreign), .addressSpoofed),
      ("behind options", ipv6(local, 60, options + advertisement + foreign), .addressSpoofed),
      ("router", ipv6(local, 58, [134]), .addressSpoofed),
      ("listed type", own.ethernet(type: 0x88F7, payload: []), nil),
      ("other type", own.ethernet(type: 0x88F8, payload: []), .etherTypeRefused),
      ("LLDP", changed(own.echoRequest(), at: 0, octets(0x0180_C200_000E, 6)), .linkLocal),
      ("to b", from(1, "10.40.1.1", to: 2).echoRequest(), .otherSubnet),
      ("to b behind a priority", tagged(from(1, "10.40.1.1", to: 2).echoRequest()), .otherSubnet),
    ]
  }()

  /// Returns a switch that has dropped one frame for `reason`.
  static func provoked(_ reason: DropReason) throws -> MemorySwitch {
    let bridge = try bridge()
    _ = try bridge.pass(try #require(cases.first { $0.2 == reason }).1, into: port(1))
    return bridge
  }

  @Test func aContainerSendsOnlyWhatIsItsOwnAndTeachesNothingElse() throws {
    let bridge = try Self.bridge()
    for (name, frame, reason) in Self.cases {
      let before = try bridge.account
      let sent = try bridge.pass(frame, into: port(1))
      #expect((sent[port(4)] == [frame]) == (reason == nil), "\(name)")
      let after = try bridge.account
      let grown = DropReason.allCases.filter { after.dropped($0) > before.dropped($0) }
      #expect(grown == [reason].compactMap(\.self), "\(name)")
    }
    #expect(bridge.takeLearnEvents().isEmpty)
  }

  @Test func framesAndFloodsReachThoseWhoShareASubnetWithTheirSender() throws {
    let bridge = try Self.bridge()
    // Station 9 is on another host.
    for (sender, address, reached) in [
      (1, "10.40.1.1", [0, 3, 4]), (3, "10.40.2.3", [0, 2, 4]), (9, "10.40.2.9", [0, 2, 3, 4]),
      (9, "10.41.0.9", [0, 4]), (9, "192.0.2.9", [0, 1, 2, 3, 4]), (0, "10.32.0.1", [1, 2, 3, 4]),
      (4, "10.40.1.4", [0, 1, 3]),
    ] {
      func receivers(_ frame: [UInt8]) throws -> [Int] {
        let sent = try bridge.pass(sender == 9 ? outer(from: 0, frame) : frame, into: port(sender))
        return (0..<5).filter { sent[port($0)] == [frame] }
      }
      let builder = Self.from(sender, address)
      #expect(try receivers(builder.arpRequest()) == reached)
      #expect(try receivers(Self.changed(builder.echoRequest(), at: 0, [1, 0, 0x5E])) == reached)
      let singly = try (0..<5).flatMap {
        try receivers(Self.from(sender, address, to: $0).echoRequest())
      }
      #expect(singly == reached)
    }
    #expect(try bridge.account.isBalanced)
  }

  @Test(arguments: [(2, [2, 4]), (3, [3, 4]), (9, [4])])
  func probesSkipIsolatedPortsWithoutTheAddress(host: Int, reached: [Int]) throws {
    let probe = Self.changed(
      Self.from(0, "0.0.0.0").arpRequest(), at: 38, [10, 40, 2, UInt8(host)])
    let sent = try Self.bridge().pass(probe, into: port(0))
    #expect((0..<5).filter { sent[port($0)] == [probe] } == reached)
  }

  @Test func framesCutAnywhereAreCountedAndRulesCanGo() throws {
    let bridge = try Self.bridge()
    for (_, frame, _) in Self.cases {
      for length in 1..<frame.count { _ = try bridge.pass(Array(frame[..<length]), into: port(1)) }
    }
    #expect(try bridge.account.isBalanced)
    bridge.model.setIsolation(IsolationRules())
    _ = bridge.model.commit()
    let frame = Self.from(1, "10.40.1.3", to: 2).echoRequest()
    #expect(try bridge.pass(frame, into: port(1))[port(2)] == [frame])
  }
}
