// SPDX-License-Identifier: Apache-2.0

import Dataplane
import DataplaneTestSupport
import Forwarding
import Inet
import Routing
import TestSupport

extension FuzzTarget {
  /// Sends IPv6 packets from isolated station 1. Station 2, in another subnet, must receive
  /// nothing, station 3 only what its policy allows, and station 4 no spoofed neighbour discovery.
  ///
  /// Each packet is encoded as a byte that selects the addresses, a next header byte, a length byte
  /// and the IPv6 payload.
  static func ipv6(_ bytes: [UInt8]) throws {
    var input = Reading(bytes)
    let bridge = try guardedSwitch()
    for _ in 0..<40 where !input.isAtEnd {
      let (kind, next) = (input.byte(), input.byte())
      let payload = input.bytes(Int(input.byte()))
      let receiver = 2 + Int(kind & 3)
      let builder = FrameBuilder(
        sourceMAC: stationMAC(1),
        destinationMAC: receiver == 5 ? FilterTables.frontendMAC : stationMAC(receiver),
        source: address(1), destination: address(receiver))
      var frame = inIPv6(builder.ipv4(protocolNumber: 253, payload: payload))
      frame[20] = next
      if kind & 4 != 0 { frame = builder.fromLinkLocal(frame) }
      let sent = try bridge.pass(frame, into: port(1))
      try hold(try bridge.account.isBalanced, "the books balance")
      try hold(sent[port(2)] == nil, "nothing reaches another subnet")
      for one in sent[port(3)] ?? [] {
        guard let (transport, rest) = plainPayload(of: one) else { continue }
        let isAdmitted = transport == 6 && rest.dropFirst(2).starts(with: [0, 80])
        let isNoConnection =
          transport == 58 && rest.first.map { $0 < 128 || 135...136 ~= $0 } == true
        try hold(isAdmitted || isNoConnection, "only what the policy admits")
      }
      for one in sent[port(4)] ?? [] {
        guard let (transport, rest) = plainPayload(of: one), transport == 58 else { continue }
        try hold(rest.first != 134 && rest.first != 137, "it is nobody's router")
        let own = [inIPv6(address(1)).bytes, Array(builder.fromLinkLocal(frame)[22..<38])]
        try hold(
          rest.first != 136 || own.contains(where: rest.dropFirst(8).starts), "its own addresses")
      }
    }
  }

  private static func address(_ station: Int) -> IPv4Address {
    IPv4Address(bits: (station == 2 ? 0x0A20_0100 : 0x0A20_0000) + UInt32(station))
  }

  /// Returns a switch with isolation, a policy, and a service at address 5 backed by stations 1 and
  /// 3.
  private static func guardedSwitch() throws -> MemorySwitch {
    var options = MemorySwitch.Options()
    (options.stationPortCount, options.fillTarget) = (5, 8)
    let bridge = try MemorySwitch(options)
    var rules = IsolationRules()
    for station in 1...3 {
      let prefix = IPv4Prefix(address(station), clamping: 24)
      rules.ports[port(station)] = .init(mac: stationMAC(station), addresses: [prefix])
    }
    (rules.subnets, rules.prefix) = ([IPv4Prefix(address(0), clamping: 12)], testPrefix)
    bridge.model.setIsolation(rules)
    bridge.model.tracker.setPrefix(testPrefix)
    let web = FilterRule("web", admits: true, ports: [.init(transport: 6, range: 80...80)])
    bridge.model.setFilters([
      port(3): PortFilter(ingress: [web, FilterRule("rest", admits: false)])
    ])
    var frontend = Frontend(
      SocketAddress(address(5), port: 80), isUDP: false, choice: .roundRobin,
      replicas: [1, 3].map { .init(SocketAddress(address($0), port: 80), mac: stationMAC($0)) })
    frontend.ipv6 = [:]
    bridge.model.setFrontends([frontend])
    for station in 1...4 { bridge.learn(station, at: behind(port: station)) }
    return bridge
  }

  /// Skips extension headers (RFC 8200). Returns nil for a non-initial fragment.
  private static func plainPayload(of frame: [UInt8]) -> (UInt8, ArraySlice<UInt8>)? {
    var (next, rest) = (frame[20], frame.dropFirst(54))
    while [0, 43, 44, 60].contains(next), rest.count >= 8 {
      let header = Array(rest.prefix(4))
      if next == 44, header[2] != 0 || header[3] >> 3 != 0 { return nil }
      (next, rest) = (header[0], rest.dropFirst(next == 44 ? 8 : 8 + 8 * Int(header[1])))
    }
    return (next, rest)
  }
}
