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
  private func route(_ length: UInt8, gateways: [Int] = [3, 4]) {
    var paths = GatewayReturnPaths()
    paths.servers[Bed.address(2)] = IPv4Prefix(Bed.address(2), clamping: length)
    for host in gateways {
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
    let answer = Bed.frame(server, client, flags.map { $0 | 0x10 })
    for host in [3, 4] {
      // The second gateway replaces the first.
      route(0, gateways: [host])
      let first = marked(Bed.frame(client, server, flags, via: host))
      #expect(try bed.send(first) == [2: first])
      #expect(try bed.send(answer) == sent(to: host, answer))
    }
    // The flow now arrives through a router that does no NAT.
    try bed.send(Bed.frame(client, server, flags, via: 1))
    #expect(try bed.send(sent(to: 1, answer)[1] ?? []) == sent(to: 1, answer))
  }

  /// Sends a client's first frame, and returns the source that the server sees.
  private func source(of first: [UInt8]) throws -> Bed.End {
    let arrived = try #require(bed.send(first)[2])
    return (Int(arrived[29]), UInt16(arrived[34]) << 8 | UInt16(arrived[35]))
  }

  private func expectConnection(from seen: Bed.End, via host: Int, _ flags: UInt8? = 0x10) throws {
    let request = Bed.frame(client, server, flags, via: host)
    #expect(try bed.send(request) == [2: Bed.frame(seen, server, flags, via: host)])
    let reply = Bed.frame(server, seen, flags)
    #expect(try bed.send(reply) == sent(to: host, Bed.frame(server, client, flags)))
  }

  @Test(arguments: [nil, 2] as [UInt8?], [(0, true), (0, false), (29, true)] as [(UInt8, Bool)])
  func oneSourcePortWorksThroughTwoGateways(flags: UInt8?, way: (UInt8, isMarked: Bool)) throws {
    route(way.0)
    let first = try source(of: marked(Bed.frame(client, server, flags, via: 3)))
    let frame = Bed.frame(client, server, flags, via: 4)
    let second = try source(of: way.isMarked ? marked(frame) : frame)
    #expect(try first != second && source(of: frame) == second)
    for _ in 0..<2 {
      try expectConnection(from: first, via: 3, flags.map { _ in 0x10 })
      try expectConnection(from: second, via: 4, flags.map { _ in 0x10 })
      bed.wait(100)
    }
    guard flags != nil else { return }
    try bed.send(Bed.frame(client, server, 4, via: 4))
    bed.wait(1000)
    bed.wait(1)
    #expect(bed.bridge.model.tracker.entryCount == 2)
    try expectConnection(from: first, via: 3)
  }

  @Test func untrackedConnectionSurvivesASYNThroughAnotherGateway() throws {
    route(0)
    try bed.send(Bed.frame(client, server, 2, via: 3))
    let syn = marked(Bed.frame(client, server, 2, via: 4))
    try bed.send(syn)
    // The server sends a challenge ACK by its default route (RFC 5961, section 4).
    let challenge = sent(to: 3, Bed.frame(server, client, 0x10))
    #expect(try bed.send(challenge[3] ?? []) == challenge)
    try expectConnection(from: source(of: syn), via: 4)
    try expectConnection(from: client, via: 3)
  }

  @Test func connectionFollowsAGatewayToItsNewMACAddress() throws {
    route(0)
    try bed.send(marked(Bed.frame(client, server, 2, via: 3)))
    try expectConnection(from: client, via: 3)
    route(0, gateways: [4])
    try expectConnection(from: client, via: 4)
  }

  @Test func connectionFollowsAReplicaToItsNewMACAddress() throws {
    for (station, flags) in [(2, 2), (3, 0x10 as UInt8)] {
      let replica = Frontend.Replica(Bed.socket(server), mac: stationMAC(station))
      bed.bridge.model.setFrontends([
        Frontend(
          Bed.socket((Bed.service, 80)), isUDP: false, choice: .roundRobin, replicas: [replica])
      ])
      bed.filter(1)
      let expected = sent(to: station, Bed.frame((1, 999), server, flags))
      #expect(try bed.send(Bed.frame((1, 999), (Bed.service, 80), flags)) == expected)
    }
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
