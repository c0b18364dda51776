// SPDX-License-Identifier: Apache-2.0

import HostNetwork
import Inet
import ServiceAPI
import TestSupport
import Testing

@testable import Replication
@testable import ServiceComponents

@Suite struct ImportTests {
  private func record(of host: UInt64, at address: String, allocatedAt: Int) -> ImportRecord {
    var record = ImportRecord(
      ImportRequest(name: "nas", target: "192.168.1.10", networks: ["shop"]),
      host: PeerName(bits: host), nickname: "h", createdAt: 10 - Int(host))
    record.addresses = [.init(network: "shop", prefix: read(address), allocatedAt: allocatedAt)]
    return record
  }

  @Test func theOldestAddressCountsWhileItsNetworkHasTheSubnet() {
    let all: [ImportRecord] = [
      record(of: 1, at: "10.40.0.9/24", allocatedAt: 1),
      record(of: 2, at: "10.40.0.5/24", allocatedAt: 2),
    ]
    func name(network: String, taken: Set<IPv4Address> = []) -> ImportedName? {
      let subnet: IPv4Prefix = read("10.40.0.0/24")
      return ClusterImports(all, networks: [network: [subnet]], taken: taken).names.values.first
    }
    #expect(name(network: "shop")?.address == all[0].addresses[0])
    #expect(name(network: "shop")?.importers == [all[1], all[0]])
    #expect(name(network: "shop", taken: [read("10.40.0.9")])?.address == all[1].addresses[0])
    #expect(name(network: "blog") == nil)
  }

  @Test func aStandbyAnswersOnlyWhileThePrimaryDoesNot() {
    let address: IPv4Address = read("10.40.0.9")
    let (first, second) = (MACAddress(bits: 1), MACAddress(bits: 2))
    var (primary, standby) = (AddressElection(address), AddressElection(address))
    standby.predecessors = [first]
    let probe = ARPMessage.probe(for: address, from: second, to: first)
    let question = ARPMessage.probe(for: address, from: MACAddress(bits: 3), to: .broadcast)
    for _ in 0..<2 {
      if let reply = primary.receive(probe, at: first) { _ = standby.receive(reply, at: second) }
      let refusal: ARPMessage? = standby.receive(question, at: second)
      let rounds: [[ARPMessage]] = (0..<7).map { _ in standby.tick(from: second) }
      let reply: ARPMessage? = standby.receive(question, at: second)
      #expect(refusal == nil && reply == question.reply(from: second))
      #expect(rounds.map(\.count) == [1, 1, 1, 2, 2, 2, 1])
      #expect(rounds[3] == [probe, .announcement(of: address, at: second)])
    }
  }

  @Test(arguments: [
    ImportRequest(name: "nas", target: "127.0.0.1"), ImportRequest(name: "nas", target: "a:"),
    ImportRequest(name: "nas", target: "a", port: 80),
    ImportRequest(name: "nas", target: "a", networks: ["10.40.0.1/24"]),
    ImportRequest(name: "nas", target: "a", networks: ["a b"]),
  ])
  func invalidImportsAreRefused(_ request: ImportRequest) {
    #expect(throws: (any Error).self) { try request.check() }
  }
}
