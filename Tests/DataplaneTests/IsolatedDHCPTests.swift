// SPDX-License-Identifier: Apache-2.0

import Dataplane
import DataplaneTestSupport
import Forwarding
import Inet
import Routing
import TestSupport
import Testing

/// DHCP on the switch of `IsolateTests`, with station 1 as the client. Station 9 is remote.
struct IsolatedDHCPTests {
  private let bridge: MemorySwitch
  private let mac = octets(stationMAC(1).bits, 6)

  init() throws { bridge = try IsolateTests.bridge(prefix: testPrefix) }

  private func message(options: [UInt8] = []) -> [UInt8] {
    let fixed = [1, 1, 6, 0] + [UInt8](repeating: 0, count: 232)
    let all: [[UInt8]] = [
      IsolateTests.changed(fixed, at: 28, mac), [0x63, 0x82, 0x53, 0x63, 53, 1, 1, 0], options,
      [255],
    ]
    return Array(all.joined())
  }

  private func broadcast(from address: String, station: Int = 1) -> FrameBuilder {
    var builder = IsolateTests.from(station, address)
    builder.destinationMAC = MACAddress(bits: 0xFFFF_FFFF_FFFF)
    builder.destination = IPv4Address(bits: .max)
    return builder
  }

  private func request(_ message: [UInt8], by builder: FrameBuilder? = nil) -> [UInt8] {
    (builder ?? broadcast(from: "0.0.0.0"))
      .udp(sourcePort: 68, destinationPort: 67, payload: message)
  }

  private func receivers(_ frame: [UInt8], from station: Int = 1) throws -> [Int] {
    let sent = try bridge.pass(station == 9 ? outer(from: 0, frame) : frame, into: port(station))
    return (0..<5).filter { sent[port($0)] == [frame] }
  }

  private func expectSpoofed(_ frame: [UInt8], _ name: String) throws {
    func count() throws -> UInt64 {
      try bridge.account.dropped(.addressSpoofed) + bridge.account.dropped(.macSpoofed)
    }
    let before = try count()
    #expect(try bridge.pass(frame, into: port(1)).isEmpty && count() == before + 1, "\(name)")
  }

  @Test func requestReachesPossibleServersAndNoIsolatedPort() throws {
    let frame = request(message(options: [61, 7, 1] + mac))
    let sent = try bridge.pass(frame, into: port(1))
    #expect(Set(sent.keys) == [port(0), port(4), port(9)])
    let remote = request(message(), by: broadcast(from: "0.0.0.0", station: 9))
    #expect(try receivers(remote, from: 9) == [0, 4])
    let renewal = IsolateTests.changed(message(), at: 12, [10, 40, 1, 1])
    #expect(try receivers(request(renewal, by: IsolateTests.from(1, "10.40.1.1"))) == [4])
  }

  @Test func answerArrivesOnlyFromTheClientsSubnet() throws {
    for (address, reached) in [("10.40.1.9", [1]), ("10.40.2.9", [])] {
      let answer = IsolateTests.from(9, address, to: 1).udp(sourcePort: 67, destinationPort: 68)
      #expect(try receivers(answer, from: 9) == reached)
    }
  }

  @Test(arguments: ["0.0.0.0", "10.40.1.1"])
  func clientIsNeitherServerNorRelayNorAnotherClient(address: String) throws {
    let builder = broadcast(from: address)
    var withOptions = builder
    withOptions.options = [1, 1, 1, 1]
    let fields: [(String, Int, [UInt8])] = [
      ("reply", 0, [2]), ("hops", 3, [1]), ("ciaddr", 12, [10, 40, 1, 3]),
      ("giaddr", 24, [10, 40, 1, 1]), ("chaddr", 33, [0xEE]), ("cookie", 236, [0]),
    ]
    for (name, place, bytes) in fields {
      let changed = IsolateTests.changed(message(), at: place, bytes)
      try expectSpoofed(request(changed, by: builder), name)
      try expectSpoofed(request(changed, by: withOptions), name)
    }
    for options: [UInt8] in [[82, 1, 0], [52, 1, 3], [61, 7, 1, 2, 0, 0, 0, 0, 0xEE], [12, 2]] {
      try expectSpoofed(request(message(options: options), by: builder), "\(options)")
    }
    for (from, to): (UInt16, UInt16) in [(67, 68), (999, 68), (67, 67)] {
      let frame = builder.udp(sourcePort: from, destinationPort: to, payload: message())
      try expectSpoofed(frame, "\(from) to \(to)")
      try expectSpoofed(IsolateTests.tagged(frame), "tagged")
    }
    let whole = request(message(), by: builder)
    try expectSpoofed(IsolateTests.changed(whole, at: 20, [0x20]), "fragment")
    for length in 38..<whole.count { try expectSpoofed(Array(whole[..<length]), "\(length) bytes") }
  }

  @Test func missingAddressServesNothingElse() throws {
    let builder = broadcast(from: "0.0.0.0")
    try expectSpoofed(builder.udp(sourcePort: 68, destinationPort: 53, payload: message()), "port")
    try expectSpoofed(builder.echoRequest(), "ICMP")
    var unicast = builder
    unicast.destinationMAC = stationMAC(2)
    try expectSpoofed(request(message(), by: unicast), "to one MAC address")
    unicast = builder
    unicast.destination = read("10.40.2.2")
    try expectSpoofed(request(message(), by: unicast), "to one address")
    try expectSpoofed(request(message(), by: broadcast(from: "10.40.1.3")), "another address")
  }

  @Test func serverMayAnswerOtherNetworksThroughItsHost() throws {
    for (next, address, reached) in [
      (0, "192.0.2.9", [0]), (3, "192.0.2.9", []), (0, "10.40.1.3", []), (0, "255.255.255.255", []),
    ] {
      var builder = IsolateTests.from(1, "10.40.1.1", to: next)
      builder.destination = read(address)
      #expect(try receivers(builder.udp(sourcePort: 67, destinationPort: 67)) == reached)
    }
  }

  @Test func clientOfDHCPv6GetsAnswersAndGivesNone() throws {
    func linkLocal(_ station: Int) -> [UInt8] {
      let mac = octets(stationMAC(station).bits, 6)
      return octets(0xFE80 << 48, 8) + [mac[0] ^ 2, mac[1], mac[2], 0xFF, 0xFE] + mac[3...]
    }
    func frame(from: Int, to: Int, port: UInt16, type: UInt8) -> [UInt8] {
      let datagram = [2, 0x22] + octets(port) + [0, 12, 0, 1, type, 0, 0, 0]
      let packet = IsolateTests.from(from, "", to: to).ipv6(nextHeader: 17, payload: datagram)
      return IsolateTests.changed(packet, at: 22, linkLocal(from) + linkLocal(to))
    }
    #expect(try receivers(frame(from: 1, to: 4, port: 547, type: 1)) == [4])
    #expect(try receivers(frame(from: 1, to: 2, port: 547, type: 1)) == [])
    #expect(try receivers(frame(from: 9, to: 1, port: 546, type: 2), from: 9) == [1])
    #expect(try receivers(frame(from: 9, to: 1, port: 545, type: 2), from: 9) == [])
    try expectSpoofed(frame(from: 1, to: 2, port: 546, type: 2), "server")
    try expectSpoofed(frame(from: 1, to: 4, port: 547, type: 12), "relay")
  }
}
