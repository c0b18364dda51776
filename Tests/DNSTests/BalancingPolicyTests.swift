// SPDX-License-Identifier: Apache-2.0

import Inet
import TestSupport
import Testing

@testable import DNS

/// Tests the order and number of addresses in DNS responses.
@Suite struct BalancingPolicyTests {
  /// Returns a registry in which one name has `count` local and `otherCount` remote addresses.
  private static func registry(
    _ count: Int, _ balancing: BalancingPolicy, there otherCount: Int = 0
  ) throws -> NameRegistry {
    let saved = (0..<count).map { index in
      GossipedDNSRecord(
        hostname: "web.weave.local.", container: "a", origin: here,
        address: IPv4Address(bits: 0x0A20_0000 + UInt32(index)))
    }
    var registry = NameRegistry(name: here, saved: saved, random: SeededGenerator(seed: testSeed()))
    var other = NameRegistry(name: there, random: SeededGenerator(seed: testSeed(2)))
    registry.acceptEntries(of: [there])
    for index in 0..<otherCount {
      try other.add("web.weave.local", IPv4Address(bits: 0x0A30_0000 + UInt32(index)), for: "b")
    }
    try registry.setBalancing(balancing, of: "web.weave.local", wallClock: noon)
    for payload in other.state(of: .names, wallClock: noon) {
      _ = try registry.handle(payload, on: .names, by: .gossip, wallClock: noon)
    }
    return registry
  }

  @Test func everyOrderOfThreeAddressesIsGivenEquallyOften() throws {
    var asking = QueryFixture(try Self.registry(3, .random).table)
    var orders: [[IPv4Address]: Int] = [:]
    for _ in 0..<6000 { orders[try asking.sendQuery("web").addresses, default: 0] += 1 }
    #expect(orders.count == 6)
    // Five standard deviations.
    #expect(orders.values.allSatisfy { 850...1150 ~= $0 }, "\(orders.values)")
  }

  @Test func largeAnswersAreCutByUDPAndWholeByTCP() throws {
    var asking = QueryFixture(try Self.registry(50, .random).table)
    var seen: [IPv4Address: Int] = [:]
    for _ in 0..<500 {
      let cut = try asking.sendQuery("web")
      #expect(cut.flags.contains(.truncated) && cut.addresses.count == 30)
      #expect(Set(cut.addresses).count == 30)
      for address in cut.addresses { seen[address, default: 0] += 1 }
    }
    // Each address should appear 300 times, within five standard deviations.
    #expect(seen.count == 50 && seen.values.allSatisfy { 245...355 ~= $0 }, "\(seen.values)")
    for whole in [try asking.sendQuery("web", size: 1232), try asking.sendQuery("web", over: .tcp)]
    {
      #expect(!whole.flags.contains(.truncated) && Set(whole.addresses).count == 50)
    }
  }

  @Test func thousandsOfAddressesFitIntoOneAnswerByTCP() throws {
    var asking = QueryFixture(try Self.registry(4100, .random).table)
    let answer = try asking.sendQuery("web", over: .tcp, size: 4096)
    #expect(answer.addresses.count == 4000 && !answer.flags.contains(.truncated))
  }

  @Test func clientNeverGetsMoreThanItTakes() throws {
    var asking = QueryFixture(try Self.registry(200, .random).table)
    for size in [0, 511, 512, 600, 1000, 1232, 1400, 65_535] as [UInt16] {
      let query = DNSMessage(
        identifier: 1, questions: [DNSQuestion(name("web"), .a)],
        extensions: EDNSRecord(udpSize: size))
      let count = asking.outcome(query.bytes()).answer.count
      #expect(count <= min(max(Int(size), 512), 1232) && count > 490, "\(size)")
    }
  }

  @Test func eachAddressIsFirstInTurnWhateverElseIsAsked() throws {
    var registry = try Self.registry(3, .roundRobin)
    try registry.add("other.weave.local", address("10.32.9.9"), for: "c")
    var asking = QueryFixture(registry.table)
    var firsts: [IPv4Address?] = []
    for _ in 0..<6 {
      let answer = try asking.sendQuery("web")
      #expect(Set(answer.addresses).count == 3)
      firsts.append(answer.addresses.first)
      _ = try asking.sendQuery("other")
      _ = try asking.sendQuery("web", .aaaa)
    }
    #expect(Set(firsts[..<3]).count == 3 && firsts[..<3] == firsts[3...])
  }

  @Test func weightsSayHowOftenAnAddressIsGiven() throws {
    var registry = try Self.registry(3, .weighted)
    let addresses = (0..<3).map { IPv4Address(bits: 0x0A20_0000 + UInt32($0)) }
    try registry.setWeight(3, of: "WEB.weave.local", at: addresses[1], wallClock: noon)
    try registry.setWeight(0, of: "web.weave.local.", at: addresses[2], wallClock: noon)
    var asking = QueryFixture(registry.table)
    var seen: [IPv4Address: Int] = [:]
    for _ in 0..<4000 {
      let answer = try asking.sendQuery("web").addresses
      #expect(answer.count == 1)
      seen[answer[0], default: 0] += 1
    }
    #expect(850...1150 ~= seen[addresses[0], default: 0] && seen[addresses[2]] == nil)
    for address in addresses {
      try registry.setWeight(0, of: "web.weave.local", at: address, wallClock: noon)
    }
    asking.table = registry.table
    let drained = try (0..<100).map { _ in try asking.sendQuery("web").addresses }
    #expect(Set(drained).count == 3)
  }

  @Test func addressesOfThisHostAreGivenAloneWhileThereAreSome() throws {
    var registry = try Self.registry(2, .localFirst, there: 3)
    var asking = QueryFixture(registry.table)
    #expect(try asking.sendQuery("web").addresses.allSatisfy { $0.bits < 0x0A30_0000 })
    #expect(try asking.sendQuery("web").addresses.count == 2)
    #expect(registry.remove(container: "a", wallClock: noon) == 2)
    asking.table = registry.table
    #expect(try asking.sendQuery("web").addresses.count == 3)
  }

  @Test func rulesTravelToOtherHostsAndLeaveWithTheirs() throws {
    var one = try Self.registry(2, .weighted)
    var two = NameRegistry(name: there, random: SeededGenerator(seed: testSeed(3)))
    two.acceptEntries(of: [here])
    try one.add("other.weave.local", address("10.32.9.9"), for: "c")
    let gossipPayloads = one.takeGossipPayloads(wallClock: noon)
    #expect(gossipPayloads.map(\.channel) == [.names, .balancing])
    for saying in gossipPayloads {
      let onward = try two.handle(
        saying.payload, on: saying.channel, by: .broadcast, wallClock: noon)
      #expect(!onward.isEmpty)
    }
    #expect(two.balancing(of: "web.weave.local") == .weighted)
    // The latest rule wins on both hosts.
    try two.setBalancing(.roundRobin, of: "web.weave.local", wallClock: noon + 1)
    one.dropEntries(of: [there])
    for saying in two.takeGossipPayloads(wallClock: noon + 1) {
      _ = try one.handle(saying.payload, on: saying.channel, by: .broadcast, wallClock: noon)
    }
    #expect(one.balancing(of: "WEB.weave.local.") == .weighted, "strangers set nothing")
    one.acceptEntries(of: [there])
    for payload in two.state(of: .balancing, wallClock: noon + 1) {
      _ = try one.handle(payload, on: .balancing, by: .gossip, wallClock: noon)
    }
    #expect(one.balancing(of: "web.weave.local") == .roundRobin)
    one.dropEntries(of: [there])
    #expect(one.balancing(of: "web.weave.local") == .weighted)
  }

  @Test func rulesFromBeforeARestartAreTakenBack() throws {
    var before = try Self.registry(1, .weighted)
    let old = before.state(of: .balancing, wallClock: noon)
    var restarted = NameRegistry(name: here, random: SeededGenerator(seed: testSeed(4)))
    var other = NameRegistry(name: there, random: SeededGenerator(seed: testSeed(5)))
    other.acceptEntries(of: [here])
    for payload in old {
      _ = try other.handle(payload, on: .balancing, by: .gossip, wallClock: noon)
      #expect(try restarted.handle(payload, on: .balancing, by: .gossip, wallClock: noon).isEmpty)
    }
    #expect(other.balancing(of: "web.weave.local") == .weighted)
    for saying in restarted.takeGossipPayloads(wallClock: noon) {
      _ = try other.handle(saying.payload, on: saying.channel, by: .broadcast, wallClock: noon)
    }
    #expect(other.balancing(of: "web.weave.local") == .random)
    _ = before.takeGossipPayloads(wallClock: noon)
    #expect(before.takeGossipPayloads(wallClock: noon).isEmpty)
  }

  @Test func otherBytesOnTheChannelAreRefused() {
    var registry = NameRegistry(name: here, random: SeededGenerator(seed: testSeed()))
    for payload in [[], [1, 2, 3], [9, 6, 0, 250, 2, 0, 0, 0, 0, 10]] as [[UInt8]] {
      #expect(throws: NameRegistryError.self) {
        try registry.handle(payload, on: .balancing, by: .gossip, wallClock: noon)
      }
    }
  }
}

extension NameRegistry {
  fileprivate func balancing(of hostname: String) -> BalancingPolicy {
    balancing.rules[hostname.withFinalDot.lowerCasedName]?.balancing ?? .random
  }
}
