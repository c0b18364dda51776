// SPDX-License-Identifier: Apache-2.0

import DNS
import Foundation
import Inet
import NameServer
import Testing

/// Per-client quotas: one DNS client must not starve another.
@Suite struct ShareTests {
  private static func client(
    _ station: ServerFixture, _ index: Int, _ transport: DNSTransport
  ) throws -> TestSocket {
    let socket = try TestSocket(transport, timeout: 20_000)
    try socket.bind(to: SocketAddress(station.local(index), port: 0))
    try socket.connect(to: station.place(1))
    return socket
  }

  @Test func neighbourIsAnsweredWhileAnotherFloodsASilentServer() throws {
    let station = try ServerFixture(servers: [200]) { options in
      (options.timeout, options.openQueriesMax) = (.seconds(60), 100)
    }
    let other = try MockServer(at: station.place(200)) { query, _ in
      query.questions[0].name == name("good.example") ? [MockServer.answer(query).bytes()] : []
    }
    let (hog, neighbour) = (try Self.client(station, 10, .udp), try Self.client(station, 11, .udp))
    let flood = ServerFixture.query("silent.example").bytes()
    var answered = 0
    for _ in 0..<100 {
      for _ in 0..<100 { hog.send(flood) }
      neighbour.send(ServerFixture.query("good.example").bytes())
      if try DNSMessage(#require(neighbour.receive())).addresses.count == 1 { answered += 1 }
    }
    #expect(answered == 100 && other.heard.count == 150)
    let shares = station.server.quotaViolations
    #expect(shares.contains { $0.resource == .questions })
    #expect(shares.allSatisfy { $0.client == station.local(10) })
  }

  @Test func neighbourKeepsItsConnectionWhileAnotherOpensMany() throws {
    let station = try ServerFixture { ($0.connectionsMax, $0.idleTime) = (8, .seconds(60)) }
    let neighbour = try Self.client(station, 11, .tcp)
    var held: [TestSocket] = []
    for _ in 0..<100 {
      held.append(try Self.client(station, 10, .tcp))
      held.last?.send(TCPMessageFramer.framed(ServerFixture.query("web").bytes()) ?? [])
      #expect(try held.last?.nextMessage() != nil)
    }
    neighbour.send(TCPMessageFramer.framed(ServerFixture.query("web").bytes()) ?? [])
    #expect(try neighbour.nextMessage() != nil)
    #expect(station.server.quotaViolations.map(\.client) == [station.local(10)])
  }
}
