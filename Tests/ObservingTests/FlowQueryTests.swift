// SPDX-License-Identifier: Apache-2.0

import APICore
import Flows
import Inet
import Testing

struct FlowQueryTests {
  private static var flow: FlowReport {
    var (client, server) = (
      FlowReport.Endpoint(address: IPv4Address(bits: 0x0A20_0001)),
      FlowReport.Endpoint(address: IPv4Address(bits: 0x0A28_0002))
    )
    (client.name, client.names, client.labels) = (
      "web", ["web", "shop"], ["app": "web", "a": "b"]
    )
    (server.name, server.labels) = ("api-1", ["app": "api"])
    var flow = FlowReport("tcp", from: client, to: server, port: 8080)
    flow.service = .init(name: "backend", at: SocketAddress(IPv4Address(bits: 9), port: 80))
    return flow
  }

  private func query(_ text: String) throws -> FlowQuery {
    try FlowQuery(try #require(FormParameters(encoded: text)))
  }

  @Test(arguments: [
    "", "name=SHOP", "name=backend", "to=api-*&from=10.32.0.1", "to=10.40.0.0/16", "label=a",
    "label=app%3Dweb&label=a%3Db", "port=80", "port=8080/tcp", "port=tcp",
    "verdict=refused&verdict=forwarded",
  ])
  func chooses(_ text: String) throws { #expect(try query(text).matches(Self.flow)) }

  @Test(arguments: [
    "name=we", "from=backend", "to=web", "label=app%3Dapi&label=a", "port=80/udp", "port=icmp",
    "name=web&verdict=dropped",
  ])
  func leavesOut(_ text: String) throws { #expect(try !query(text).matches(Self.flow)) }

  @Test(arguments: [
    "port=65536", "port=/", "port=80/", "port=1/icmp", "name=", "count=0", "count=16385",
    "after=-1", "verdict=lost", "colour=red",
  ])
  func refuses(_ text: String) { #expect(throws: RequestValidationError.self) { try query(text) } }
}
