// SPDX-License-Identifier: Apache-2.0

import DNS
import Inet
import TestSupport
import Testing

@Suite struct NameResponderTests {
  private static let zone = DNSZone(ranges: [IPv4Prefix("10.32.0.0/12")].compactMap { $0 })

  private static func asking() throws -> QueryFixture {
    try QueryFixture(
      [
        "c1.weave.local": "10.32.0.1", "Web.Shop.weave.local": "10.32.0.2",
        "db.weave.local": "10.32.0.3", "outside.weave.local": "192.0.2.9",
      ], zone: zone)
  }

  @Test(arguments: ["c1.weave.local", "C1.WEAVE.local", "c1", "C1"])
  func namesAreFoundInAnyCaseAndWithoutTheDomain(text: String) throws {
    var asking = try Self.asking()
    let answer = try asking.sendQuery(text)
    #expect(answer.addresses == [address("10.32.0.1")] && answer.code == .noError)
    #expect(answer.answers.first?.timeToLive == 1 && answer.authorities.isEmpty)
    #expect(answer.answers.first?.name.wire == name(text).wire)
    #expect(
      answer.flags == [.response, .authoritative, .recursionDesired, .recursionAvailable])
  }

  @Test func withAPrefixContainersHaveAddressesOfIPv6AndMachinesOutsideNone() throws {
    var zone = Self.zone
    zone.ipv6Prefix = testPrefix
    var registry = NameRegistry(name: here, zone: zone, random: SeededGenerator(seed: testSeed()))
    let all = (1...60).map { address("10.32.0.\($0)") }
    for one in all { try registry.add("web.weave.local", one, for: "container\(one)") }
    for text in ["web", "far"] {
      try registry.add(
        "\(text).weave.local", address("192.0.2.9"), for: GossipedDNSRecord.outsideContainer)
    }
    var asking = QueryFixture(registry.table)
    let whole = try asking.sendQuery("web", .aaaa, over: .tcp)
    #expect(whole.answers.compactMap { IPv6Address(bytes: $0.data) }.sorted() == all.map(inIPv6))
    let cut = try asking.sendQuery("web", .aaaa)
    #expect(cut.flags.contains(.truncated) && Set(cut.answers.map(\.data)).count == 17)
    let none = try asking.sendQuery("far", .aaaa)
    #expect(none.code == .noError && none.answers.isEmpty && none.authorities.count == 1)
    func reverse(_ one: IPv6Address) -> String {
      String(one.number, radix: 16, uppercase: true).reversed().map { "\($0)." }.joined()
        + "IP6.arpa"
    }
    #expect(
      try asking.sendQuery(reverse(inIPv6(all[0])), .ptr).answers.map(\.data) == [
        name("web.weave.local").wire
      ])
    #expect(try asking.sendQuery(reverse(inIPv6(address("10.32.9.9"))), .ptr).code == .nameError)
    #expect(asking.outcome(of: reverse(inIPv6(address("192.0.2.9"))), .ptr) == .forward(type: .ptr))
  }

  @Test func subdomainsAreNamesAndWhatIsAboveThemExists() throws {
    var asking = try Self.asking()
    #expect(try asking.sendQuery("web.shop.weave.local").addresses == [address("10.32.0.2")])
    let above = try asking.sendQuery("shop.weave.local")
    #expect(above.code == .noError && above.answers.isEmpty && above.authorities.count == 1)
    #expect(try asking.sendQuery("web.weave.local").code == .nameError)
  }

  @Test(arguments: [RecordType.aaaa, .mx, .txt, .ptr, .soa, RecordType(rawValue: 65)])
  func otherTypesOfANameAreEmpty(type: RecordType) throws {
    var asking = try Self.asking()
    for text in ["c1.weave.local", "c1"] {
      let answer = try asking.sendQuery(text, type)
      #expect(answer.code == .noError && answer.answers.isEmpty, "\(text)")
      #expect(answer.authorities.map(\.type) == [.soa])
    }
  }

  @Test func anyTypeIsAnsweredWithTheAddress() throws {
    var asking = try Self.asking()
    #expect(try asking.sendQuery("c1", .any).addresses == [address("10.32.0.1")])
  }

  @Test func unknownNamesDoNotExistForASecond() throws {
    var asking = try Self.asking()
    let answer = try asking.sendQuery("nobody.here.weave.local", .aaaa)
    let authority = try #require(answer.authorities.first)
    #expect(answer.code == .nameError && answer.answers.isEmpty)
    #expect(authority.name == name("weave.local") && authority.timeToLive == 1)
    #expect(authority.data.suffix(4) == [0, 0, 0, 1])
    #expect(authority.data.starts(with: name("weave.local").wire))
    #expect(try asking.sendQuery("nobody").authorities.first?.name == .root)
  }

  @Test func domainItselfExists() throws {
    var asking = try Self.asking()
    #expect(try asking.sendQuery("weave.local", .soa).answers.map(\.type) == [.soa])
    let servers = try asking.sendQuery("weave.local", .ns)
    #expect(servers.code == .noError && servers.answers.isEmpty && servers.authorities.count == 1)
  }

  @Test func addressesHaveTheirNameInItsOwnCase() throws {
    var asking = try Self.asking()
    let answer = try asking.sendQuery("2.0.32.10.in-addr.arpa", .ptr)
    #expect(answer.answers.map(\.data) == [name("Web.Shop.weave.local").wire])
    // External addresses have PTR records too.
    #expect(try asking.sendQuery("9.2.0.192.IN-ADDR.ARPA", .ptr).answers.count == 1)
    let unknown = try asking.sendQuery("7.7.32.10.in-addr.arpa", .ptr)
    #expect(unknown.code == .nameError)
    #expect(unknown.authorities.first?.name == name("7.32.10.in-addr.arpa"))
    #expect(try asking.sendQuery("2.0.32.10.in-addr.arpa").code == .noError)
  }

  @Test(arguments: [
    ("example.org", RecordType.a), ("weave.local.example.org", .a), ("xweave.local", .a),
    ("8.8.8.8.in-addr.arpa", .ptr), ("32.10.in-addr.arpa", .soa), (".", .ns), ("org", .ds),
  ])
  func namesOfOthersAreForwarded(text: String, type: RecordType) throws {
    var asking = try Self.asking()
    #expect(asking.outcome(of: text, type) == .forward(type: type))
    // Without the RD flag the query is refused.
    #expect(try asking.sendQuery(text, type, flags: []).code == .refused)
  }

  @Test func unknownNamesMayBeOnTheirWayUntilTheTableIsComplete() throws {
    var registry = NameRegistry(
      name: here, zone: Self.zone, random: SeededGenerator(seed: testSeed()))
    try registry.add("c1.weave.local", address("10.32.0.1"), for: "c")
    registry.isComplete = false
    var asking = QueryFixture(registry.table)
    #expect(try asking.sendQuery("c1").addresses.count == 1)
    for text in ["c2.weave.local", "c2", "9.0.32.10.in-addr.arpa"] {
      let answer = try asking.sendQuery(text, size: 1232)
      #expect(answer.code == .serverFailure && answer.authorities.isEmpty, "\(text)")
      // "Not ready" (RFC 8914).
      #expect(answer.extensions?.options == [.init(code: 15, data: [0, 14])])
    }
    registry.isComplete = true
    asking.table = registry.table
    #expect(try asking.sendQuery("c2").code == .nameError)
  }

  @Test func domainCanBeASingleLabel() throws {
    var asking = try QueryFixture(["c1.weave": "10.32.0.1"], zone: DNSZone(domain: name("weave")))
    #expect(try asking.sendQuery("c1").addresses == [address("10.32.0.1")])
    let apex = try asking.sendQuery("weave", .soa)
    #expect(apex.code == .noError && apex.answers.map(\.name) == [name("weave")])
    #expect(try asking.sendQuery("c2.weave").authorities.map(\.name) == [name("weave")])
    #expect(try asking.sendQuery("c2").code == .nameError)
  }

  @Test func domainCanBeAnotherOne() throws {
    var asking = try QueryFixture(
      ["c1.corp.example": "10.32.0.1", "c1.weave.local": "10.32.0.2"],
      zone: DNSZone(domain: name("corp.example"), timeToLive: 30))
    #expect(try asking.sendQuery("c1").answers.first?.timeToLive == 30)
    #expect(asking.outcome(of: "c1.weave.local") == .forward(type: .a))
  }
}

extension RecordType {
  fileprivate static let ds = RecordType(rawValue: 43)
}
