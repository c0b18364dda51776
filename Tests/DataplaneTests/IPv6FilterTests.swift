// SPDX-License-Identifier: Apache-2.0

import Dataplane
import DataplaneTestSupport
import Inet
import Routing
import TestSupport
import Testing

@testable import Forwarding

/// Policies, services and isolation for IPv6, on a `FilterBed` with a prefix.
struct IPv6FilterTests {
  private static let stranger = IPv4Address(bits: 0xC633_6407)
  private static let options: (UInt8, [UInt8]) = (60, [0, 1, 4, 0, 0, 0, 0])

  private let bed: FilterBed

  init() throws {
    bed = try FilterBed()
    bed.bridge.model.tracker.setPrefix(testPrefix)
  }

  private func passes(_ frame: [UInt8]) throws -> Bool {
    try bed.send(frame) == [Int(frame[5]): frame]
  }

  private static func frame(
    _ from: FilterBed.End, _ to: FilterBed.End, _ flags: UInt8? = nil
  ) -> [UInt8] {
    inIPv6(FilterBed.frame(from, to, flags))
  }

  private static func fragment(offset: UInt16, hasMore: Bool, number: UInt8 = 7) -> (UInt8, [UInt8])
  {
    (44, [0] + octets(offset << 3 | (hasMore ? 1 : 0)) + [0, 0, 0, number])
  }

  private func serve(at address: IPv4Address, by replica: Int) {
    var frontend = Frontend(
      SocketAddress(address, port: 80), isUDP: true, choice: .roundRobin,
      replicas: [.init(FilterBed.socket((replica, 8080)), mac: stationMAC(replica))])
    frontend.ipv6 = address == Self.stranger ? [address: inIPv6(address)] : [:]
    bed.bridge.model.setFrontends([frontend])
    _ = bed.bridge.model.commit()
  }

  @Test func aConnectionOfOneFamilyOpensNothingForTheOther() throws {
    bed.filter(2, ingress: [FilterBed.rest])
    #expect(try bed.passes((2, 999), (1, 53)) && bed.passes((1, 53), (2, 999)))
    #expect(try !passes(Self.frame((1, 53), (2, 999))))
    #expect(try passes(Self.frame((2, 998), (1, 53))) && passes(Self.frame((1, 53), (2, 998))))
    #expect(try !bed.passes((1, 53), (2, 998)))
    // IPv4 must not match by using the protocol number that conntrack keys reserve for IPv6.
    let forged = FilterBed.builder(1, 2).ipv4(
      protocolNumber: 241, payload: octets(53 << 48 | 998 << 32, 8))
    #expect(try !passes(forged))
  }

  @Test func extensionHeadersHideNoPort() throws {
    bed.filter(2, ingress: [FilterBed.admit(1, to: 80), FilterBed.rest])
    let (hop, route): ((UInt8, [UInt8]), (UInt8, [UInt8])) = (
      (0, Self.options.1), (43, [0, 4, 0, 0, 0, 0, 0])
    )
    let atomic = Self.fragment(offset: 0, hasMore: false)
    for headers in [[], [hop], [hop, Self.options, route, atomic, Self.options]] {
      for (port, isAdmitted) in [(UInt16(80), true), (81, false)] {
        let frame = inIPv6(FilterBed.frame((1, 999), (2, port), 2), behind: headers)
        #expect(try passes(frame) == isAdmitted, "\(headers)")
      }
    }
    // Source routes, nested fragment headers and overlong header chains match no connection.
    for headers in [
      [(43, [0, 4, 1, 0, 0, 0, 0])], [atomic, atomic], Array(repeating: Self.options, count: 9),
    ] {
      #expect(try !passes(inIPv6(FilterBed.frame((1, 999), (2, 80), 2), behind: headers)))
    }
  }

  @Test func fragmentsFollowTheirFirstOneWhichHasToShowItsPorts() throws {
    bed.filter(2, ingress: [FilterBed.admit(1, to: 80), FilterBed.rest])
    func piece(_ port: UInt16, _ offset: UInt16, _ number: UInt8) -> [UInt8] {
      let header = Self.fragment(offset: offset, hasMore: offset == 0, number: number)
      return inIPv6(FilterBed.frame((1, 999), (2, port)), behind: [header])
    }
    #expect(
      try [piece(81, 0, 1), piece(80, 2, 1), piece(80, 2, 2)].map(passes) == [false, false, false])
    #expect(
      try [piece(80, 0, 3), piece(81, 2, 3), piece(81, 2, 3)].map(passes) == [true, true, false])
    // The ports are in the padding.
    var tiny = piece(80, 0, 4)
    tiny[19] = 8
    #expect(try !passes(tiny))
  }

  @Test func machinesOutsideAreToldApartByAllOfTheirAddressAndForgotten() throws {
    bed.filter(2, ingress: [FilterBed.rest])
    var (out, back) = (FilterBed.builder(2, 0), FilterBed.builder(0, 2))
    (out.destination, back.source) = (Self.stranger, Self.stranger)
    let answer = inIPv6(back.udp(sourcePort: 53, destinationPort: 999))
    #expect(try !passes(answer))
    bed.wait(1)
    #expect(bed.bridge.model.tracker.entryCount == 0, "what is refused takes no room")
    #expect(try passes(inIPv6(out.udp(sourcePort: 999, destinationPort: 53))) && passes(answer))
    for place in 22..<38 {
      var other = answer
      other[place] ^= 1
      #expect(try !passes(other), "byte \(place)")
    }
    bed.wait(100)
    #expect(try passes(answer))
    for _ in 0..<2 { bed.wait(200) }
    #expect(try bed.bridge.model.tracker.entryCount == 0 && !passes(answer))
  }

  @Test(arguments: [FilterBed.address(FilterBed.service), stranger])
  func aServiceTranslatesBothWaysWithErrorsAndFragments(address: IPv4Address) throws {
    serve(at: address, by: 2)
    // The service's address alias must not expire while it has no connections.
    for _ in 0..<2 { bed.wait(60) }
    var (asked, seen) = (FilterBed.builder(1, FilterBed.service), FilterBed.builder(2, 1))
    (asked.destination, seen.source) = (address, address)
    let (question, real) = (
      asked.udp(sourcePort: 999, destinationPort: 80),
      FilterBed.builder(1, 2).udp(sourcePort: 999, destinationPort: 8080)
    )
    for headers in [[], [Self.options], [Self.fragment(offset: 0, hasMore: true)]] {
      #expect(try bed.send(inIPv6(question, behind: headers)) == [2: inIPv6(real, behind: headers)])
    }
    let answer = FilterBed.builder(2, 1).udp(sourcePort: 8080, destinationPort: 999)
    #expect(
      try bed.send(inIPv6(answer)) == [1: inIPv6(seen.udp(sourcePort: 80, destinationPort: 999))])
    // The quoted packet's checksum is ignored.
    func error(_ builder: FrameBuilder, _ frame: [UInt8]) -> [UInt8] {
      builder.icmpv6(type: 1, code: 4, [0, 0, 0, 0] + inIPv6(frame)[14..<60] + [0, 0])
    }
    #expect(try bed.send(error(FilterBed.builder(2, 1), real)) == [1: error(seen, question)])
  }

  @Test func aServiceAnswersSolicitationsAndRefusesOtherPorts() throws {
    let address = FilterBed.address(FilterBed.service)
    serve(at: address, by: 2)
    bed.filter(1, ingress: [FilterBed.rest])
    var asking = FilterBed.builder(1, FilterBed.service)
    let closed = inIPv6(asking.udp(sourcePort: 999, destinationPort: 81))
    let back = FilterBed.builder(FilterBed.service, 1)
    #expect(
      try bed.send(closed) == [1: back.icmpv6(type: 1, code: 4, [0, 0, 0, 0] + closed[14...])])
    asking.destinationMAC = MACAddress(bits: 0x3333_FF20_0064)
    let told = back.neighbour(136, of: address, flags: 0x60)
    #expect(try bed.send(asking.neighbour(135, of: address)) == [1: told])
    #expect(try passes(FilterBed.builder(2, 1).neighbour(135, of: FilterBed.address(1))))
  }

  @Test func isolatedContainersKeepToTheirAddressesAndSubnets() throws {
    var rules = IsolationRules()
    // 1 and 2 share a subnet, 3 is in another one, and 4 is exempt.
    for (station, length) in [(1, UInt8(30)), (2, 30), (3, 32)] {
      let prefix = IPv4Prefix(FilterBed.address(station == 3 ? 7 : station), clamping: length)
      rules.ports[port(station)] = .init(mac: stationMAC(station), addresses: [prefix])
    }
    (rules.subnets, rules.prefix) = ([IPv4Prefix(FilterBed.address(0), clamping: 24)], testPrefix)
    rules.ipv6Prefixes = [try #require(IPv6Subnet("fd00::/8"))]
    bed.bridge.model.setIsolation(rules)
    _ = bed.bridge.model.commit()
    let (near, far, open) = (
      FilterBed.builder(1, 2), FilterBed.builder(1, 3), FilterBed.builder(1, 4)
    )
    let (own, other) = (FilterBed.address(1), FilterBed.address(2))
    let first = Self.fragment(offset: 0, hasMore: true)
    let advertisement = open.ipv4(protocolNumber: 58, payload: [134] + octets(0, 7) + octets(0, 8))
    let claim = open.ipv4(protocolNumber: 58, payload: octets(136 << 56, 8) + inIPv6(other).bytes)
    let cases: [(String, [UInt8], DropReason?)] = [
      ("own subnet", inIPv6(near.echoRequest()), nil),
      ("other subnet", inIPv6(far.echoRequest()), .otherSubnet),
      ("behind options", inIPv6(far.echoRequest(), behind: [Self.options]), .otherSubnet),
      ("link-local", far.fromLinkLocal(inIPv6(far.echoRequest())), .otherSubnet),
      (
        "neighbour's address", inIPv6(FilterBed.builder(2, 4, via: 1).echoRequest()),
        .addressSpoofed
      ),
      ("solicitation", near.neighbour(135, of: other), nil),
      ("probe", near.fromLinkLocal(near.neighbour(135, of: other)), nil),
      (
        "probe of others", far.fromLinkLocal(far.neighbour(135, of: FilterBed.address(7))),
        .otherSubnet
      ),
      ("own advertisement", near.neighbour(136, of: own), nil),
      ("another's", open.neighbour(136, of: other), .addressSpoofed),
      ("another's in fragments", inIPv6(claim, behind: [first]), .addressSpoofed),
      ("another's MAC", open.neighbour(136, of: own, at: stationMAC(2)), .macSpoofed),
      ("another's MAC, asking", open.neighbour(135, of: other, at: stationMAC(2)), .macSpoofed),
      ("router", open.fromLinkLocal(inIPv6(advertisement)), .addressSpoofed),
      (
        "router in fragments", inIPv6(advertisement, behind: [first, Self.options]), .addressSpoofed
      ),
      (
        "exempt router",
        FilterBed.builder(4, 1).fromLinkLocal(
          FilterBed.builder(4, 1).icmpv6(type: 134, octets(0, 8))), .otherSubnet
      ),
    ]
    for (name, frame, reason) in cases {
      let before = try bed.bridge.account
      #expect(try passes(frame) == (reason == nil), "\(name)")
      let after = try bed.bridge.account
      let grown = DropReason.allCases.filter { after.dropped($0) > before.dropped($0) }
      #expect(grown == [reason].compactMap(\.self), "\(name)")
    }
  }
}
