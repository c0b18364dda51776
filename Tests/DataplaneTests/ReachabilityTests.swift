// SPDX-License-Identifier: Apache-2.0

import DataplaneTestSupport
import Inet
import Routing
import TestSupport
import Testing

/// Checks that isolation and policies pass the link-level messages that keep a container reachable.
struct ReachabilityTests {
  private let bed: FilterBed
  private var rules = IsolationRules()

  init() throws {
    bed = try FilterBed()
    bed.bridge.model.tracker.setPrefix(testPrefix)
    rules.subnets = [try #require(IPv4Prefix("10.32.0.0/12"))]
    (rules.prefix, rules.gateway) = (testPrefix, port(0))
  }

  /// Returns an IGMP message from another subnet, or an ICMPv6 message from a link-local address.
  private func message(_ type: UInt8, from station: Int) -> [UInt8] {
    let builder = FrameBuilder(
      sourceMAC: stationMAC(station),
      destinationMAC: MACAddress(bits: type < 128 ? 0x0100_5E00_0001 : 0x3333_0000_0001),
      source: read("10.40.0.9"), destination: read("224.0.0.1"))
    let body = [type] + [UInt8](repeating: 0, count: 23)
    guard type >= 128 else {
      var frame = builder.ipv4(protocolNumber: 2, payload: body)
      frame[22] = 1
      return frame
    }
    var frame = builder.ipv6(nextHeader: 0, payload: [58, 0, 5, 2, 0, 0, 1, 0] + body)
    (frame[22], frame[23], frame[38], frame[39]) = (0xFE, 0x80, 0xFF, 2)
    return frame
  }

  @Test(arguments: [0x11, 0x13, 0x16, 0x22, 128, 130, 131, 143] as [UInt8])
  mutating func onlyQueriesEnterAndOnlyReportsLeave(type: UInt8) throws {
    rules.ports[port(1)] = FilterBed.identity(1)
    bed.bridge.model.setIsolation(rules)
    bed.filter(2, ingress: [FilterBed.rest], egress: [FilterBed.rest])
    let reached = try bed.send(message(type, from: 4)).keys.filter { 1...3 ~= $0 }.sorted()
    #expect(reached == ([0x11, 130].contains(type) ? [1, 2, 3] : [3]))
    let hasLeft = try bed.send(message(type, from: 2))[4] != nil
    #expect(hasLeft == [0x16, 0x22, 131, 143].contains(type))
  }

  /// Station 0 is a host without isolated containers, and station 1 an isolated container.
  @Test(arguments: [0, 1]) mutating func arpComesFromTheInnermostSubnet(station: Int) throws {
    let addresses = ["10.32.0.1/12", "10.41.0.1/24", "10.41.9.1/16"].compactMap { IPv4Prefix($0) }
    if station == 0 {
      rules.gatewayAddresses = addresses
    } else {
      rules.ports[port(1)] = .init(mac: stationMAC(1), addresses: addresses)
    }
    bed.bridge.model.setIsolation(rules)
    bed.filter(2)
    func request(_ sender: String, _ target: String) -> [UInt8] {
      FrameBuilder(sourceMAC: stationMAC(station), source: read(sender), destination: read(target))
        .arpRequest()
    }
    for (sender, target, expected) in [
      ("10.32.0.1", "10.41.0.7", "10.41.0.1"), ("10.32.0.1", "10.41.1.7", "10.41.9.1"),
      ("10.32.0.1", "10.32.0.7", "10.32.0.1"), ("10.32.0.1", "192.0.2.7", "10.32.0.1"),
      ("0.0.0.0", "10.41.0.7", "0.0.0.0"),
    ] {
      #expect(try bed.send(request(sender, target))[4] == request(expected, target))
    }
  }
}
