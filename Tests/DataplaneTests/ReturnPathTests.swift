// SPDX-License-Identifier: Apache-2.0

import DataplaneTestSupport
import Forwarding
import Inet
import Routing
import TestSupport
import Testing

/// Tests reply routing. Stations 3 and 4 are gateways between external client 9 and server 2.
struct ReturnPathTests {
  private typealias Bed = FilterBed
  private let bed: FilterBed
  private let client: FilterBed.End = (9, 999)
  private let server: FilterBed.End = (2, 80)

  init() throws { bed = try FilterBed() }

  /// Gives the server a route to its own subnet with prefix length `length`.
  private func route(_ length: UInt8) {
    var paths = ReturnPaths()
    paths.servers[Bed.address(2)] = IPv4Prefix(Bed.address(2), clamping: length)
    for host in [3, 4] {
      paths.gateways[stationMAC(host)] = [read("10.40.0.1"), Bed.address(host)]
    }
    bed.bridge.model.tracker.setReturnPaths(paths)
    bed.filter(1)
  }

  private func marked(_ frame: [UInt8]) -> [UInt8] {
    var frame = frame
    (frame[15], frame[24], frame[25]) = (FilterTables.returnCodepoint << 2, 0, 0)
    frame[24...25] = octets(internetChecksum(Array(frame[14..<34])))[...]
    return frame
  }

  private func sent(to station: Int, _ frame: [UInt8]) -> [Int: [UInt8]] {
    [station: octets(stationMAC(station).bits, 6) + frame[6...]]
  }

  @Test(arguments: [nil, 2] as [UInt8?]) func answersGoBackByTheGateway(flags: UInt8?) throws {
    route(0)
    let answer = Bed.frame(server, client, flags.map { $0 | 0x10 })
    for host in [3, 4] {
      let first = marked(Bed.frame(client, server, flags, via: host))
      #expect(try bed.send(first) == [2: first])
      #expect(try bed.send(answer) == sent(to: host, answer))
    }
    // The flow now arrives through a router that does no NAT.
    try bed.send(Bed.frame(client, server, flags, via: 1))
    #expect(try bed.send(sent(to: 1, answer)[1] ?? []) == sent(to: 1, answer))
  }

  @Test func flowThatCameDirectlyGetsAReturnPathLater() throws {
    route(0)
    bed.filter(2, ingress: [Bed.admit(9, to: 80), Bed.rest])
    try bed.send(Bed.frame(client, server, via: 1))
    try bed.send(marked(Bed.frame(client, server, via: 3)))
    #expect(try bed.send(Bed.frame(server, client)) == sent(to: 3, Bed.frame(server, client)))
  }

  @Test func serverWithoutARouteSeesTheGatewayAndItsRulesSeeTheClient() throws {
    route(29)
    bed.filter(2, ingress: [Bed.admit(3, to: 80), Bed.rest])
    let first = marked(Bed.frame(client, server, via: 3))
    #expect(try bed.send(first).isEmpty)
    bed.filter(2, ingress: [Bed.admit(9, to: 80), Bed.rest])
    let arrived = try #require(bed.send(first)[2])
    let seen: Bed.End = (3, UInt16(arrived[34]) << 8 | UInt16(arrived[35]))
    #expect(arrived == marked(Bed.frame(seen, server)) && 1024..<32768 ~= seen.port)
    #expect(try bed.send(Bed.frame(server, seen)) == sent(to: 3, Bed.frame(server, client)))
    #expect(try bed.send(Bed.frame(client, server, via: 3)) == [2: Bed.frame(seen, server)])
    bed.filter(2, ingress: [Bed.admit(3, to: 80), Bed.rest])
    #expect(try bed.send(Bed.frame(server, seen)).isEmpty)
  }

  @Test func containerCannotPassForAGateway() throws {
    route(29)
    let frame = marked(Bed.frame(client, server, via: 1))
    #expect(try bed.send(frame) == [2: frame])
  }
}
