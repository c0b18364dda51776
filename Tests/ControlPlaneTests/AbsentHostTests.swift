// SPDX-License-Identifier: Apache-2.0

import APICore
import Components
import ControlPlaneTestSupport
import DNS
import IPAMAPI
import Inet
import Mesh
import Presence
import ServiceAPI
import Store
import TestSupport
import Testing

@testable import ControlPlane
@testable import DNSComponents
@testable import IPAMComponents
@testable import Replication

/// What a host keeps of absent and retired hosts.
@Suite struct AbsentHostTests {
  private final class NameHost {
    var registry = NameRegistry(name: PeerName(bits: 1), random: SeededGenerator(seed: testSeed()))
    var disk: StoredState
    private var table: PresenceTable
    private var keeper: RemoteNameKeeper

    init(isLimited: Bool, disk: StoredState = StoredState()) throws {
      self.disk = disk
      table = PresenceTable(isOnLimitedHost: isLimited)
      keeper = RemoteNameKeeper(saved: try SavedDNSState(disk, from: "").remote, &registry)
      learn(.rangeOwners([registry.name]))
    }

    func learn(_ input: PresenceInput) {
      guard let change = table.apply(input, at: .zero) else { return }
      handle(.presence(change))
    }

    func wait(seconds: Int) {
      for _ in 0..<seconds { handle(.second) }
    }

    private func handle(_ event: Event) {
      var outbox = EventOutbox()
      keeper.handle(event, &registry, &outbox)
      while let message = outbox.next() {
        guard case .effect(.save(let changes, _)) = message else { continue }
        for case .record(let key, let json) in changes { disk.records[key] = json }
      }
    }

    /// Lets a peer with one container come and go.
    func meet(_ peer: PeerName) throws {
      learn(.found([peer]))
      try hear(peer, at: IPv4Address(bits: 0x0A20_0000 + UInt32(peer.bits)))
      learn(.forgotten([peer]))
    }

    func hear(_ peer: PeerName, at address: IPv4Address) throws {
      let record = GossipedDNSRecord(
        hostname: "blog.weave.local.", container: String(repeating: "a", count: 64), origin: peer,
        address: address)
      try registry.replaceNames(of: peer, by: [record], rules: registry.ownNames(in: []).rules)
    }

    /// The retained addresses and the stored records.
    var counts: [Int] { [registry.addressesOfUnreachableHosts.count, disk.records.count] }
  }

  private let replacements: [PeerName] = (10..<2010).map { PeerName(bits: $0) }

  @Test func aLimitedHostKeepsTheNamesOfAnAbsentMemberUntilItsRemoval() throws {
    let (home, first) = (PeerName(bits: 2), try NameHost(isLimited: true))
    first.learn(.expected([home], by: .roster))
    try first.meet(home)
    let rebooted = try NameHost(isLimited: true, disk: first.disk)
    rebooted.learn(.expected([home], by: .roster))
    #expect(first.counts == [1, 1] && rebooted.counts == [1, 1])
    rebooted.learn(.removed([home]))
    #expect(rebooted.counts == [0, 0])
  }

  @Test(arguments: [true, false])
  func namesOutlastAReturnThatBringsNoRecords(hasRecordsInTheEnd: Bool) throws {
    let (peer, host) = (PeerName(bits: 2), try NameHost(isLimited: false))
    host.learn(.rangeOwners([host.registry.name, peer]))
    try host.meet(peer)
    host.learn(.found([peer]))
    host.wait(seconds: 90)
    host.learn(.forgotten([peer]))
    #expect(host.counts == [1, 1])
    host.learn(.found([peer]))
    if hasRecordsInTheEnd { try host.hear(peer, at: read("10.32.0.99")) }
    host.wait(seconds: hasRecordsInTheEnd ? 5 : 120)
    #expect(host.counts == [0, hasRecordsInTheEnd ? 1 : 0])
  }

  @Test func namesLastUntilTheRetirement() throws {
    let host = try NameHost(isLimited: false)
    for peer in replacements {
      host.learn(.ephemeral([peer]))
      try host.meet(peer)
      try #require(host.counts == [1, 1])
      host.learn(.retired([peer]))
      try #require(host.counts == [0, 0] && host.registry.count == 0)
    }
  }

  @Test func networkClaimsLastUntilTheRetirement() throws {
    let cluster = try NetworkCluster()
    let claim = NetworkClaim(name: "web", subnet: read("10.40.0.0/24"), created: 1)
    cluster.learn(.rangeOwners(cluster.owners), on: 0)
    for peer in replacements {
      let record = HostNetworkClaims(host: peer, nickname: "spot", version: 1, claims: [claim])
      let message = GossipMessage(
        Array(try JSONCoding.compact(NetworkMessage(records: [record]))),
        on: NetworkDirectory.channel, by: .unicast, source: peer, neighbour: peer)
      cluster.learn(.ephemeral([peer]), on: 0)
      for event in [Event.gossipDelivered(message), .minute] { cluster.pass(event, to: 0) }
      try #require(cluster.hosts[0].reports.count == 1 && cluster.stores[0].records.count == 1)
      cluster.learn(.retired([peer]), on: 0)
      try #require(cluster.hosts[0].reports.isEmpty && cluster.stores[0].records.isEmpty)
    }
    #expect(cluster.hosts[0].claimedSubnets.isEmpty)
  }

  @Test(arguments: [true, false])
  func anEphemeralHostsImportEndsWithoutATombstone(isRetired: Bool) throws {
    let (host, peer) = (try ClusterHost(1), replacements[0])
    var nas = ImportRecord(
      ImportRequest(name: "nas", target: "192.0.2.3"), host: peer, nickname: "h", createdAt: 1)
    nas.isEphemeral = true
    let record = ReplicatedRecord(
      kind: .import, name: nas.recordName, version: 1, writer: peer,
      body: ReplicatedRecord.body(nas))
    let records = ReplicatedRecords([record])
    #expect(records.digest { _ in false } == ReplicatedRecords().digest { _ in false })
    #expect(records.lacked(by: .everybody, withHosts: { _ in false }, turn: 0).isEmpty)
    host.handle(ReplicatedRecord.payload([record]))
    host.learn(.ephemeral([peer]))
    for _ in 0..<2 {
      host.wait(600)
      host.pass(.minute)
    }
    #expect(host.disk.records.keys.contains { $0.name == record.key })
    host.learn(isRetired ? .retired([peer]) : .ephemeral([]))
    #expect(!host.disk.records.keys.contains { $0.name == record.key })
  }

  @Test func hostRecordsLastUntilTheRetirement() throws {
    let (host, body) = (try ClusterHost(1), ReplicatedRecord.body(HostRecord()))
    let count: Int = host.disk.records.count
    for peer in replacements {
      host.learn(.found([peer]))
      host.handle(Array("host \(peer) 1 \(peer) \(body)\n".utf8))
      host.learn(.forgotten([peer]))
      try #require(host.disk.records.count == count + 1)
      host.learn(.retired([peer]))
      try #require(host.disk.records.count == count)
    }
  }
}
