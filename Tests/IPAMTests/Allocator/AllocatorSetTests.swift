// SPDX-License-Identifier: Apache-2.0

import Inet
import Presence
import TestSupport
import Testing

@testable import IPAM

/// Two hosts with a network outside the allocation range, and their disks.
private struct TwoHosts {
  static let ring = SubnetRingID(.of("172.22.1.0/28"), created: 1)
  private static let names: [PeerName] = [PeerName(bits: 1), PeerName(bits: 2)]

  var hosts: [AllocatorSet] = []
  var isConnected: Bool = true
  private(set) var rows: [[SubnetRingID: [String: PersistedRingRow]]] = [[:], [:]]
  private var disks: [SavedAllocatorState] = [SavedAllocatorState(), SavedAllocatorState()]
  private(set) var answers: [UInt64: Result<IPv4Prefix, AddressError>] = [:]
  private(set) var lastRequest: UInt64 = 0

  init() {
    hosts = (0..<2).map { start($0) }
    for host in 0..<2 { _ = hosts[host].setRings([Self.ring], at: .zero) }
    hosts[0].with(Self.ring) { $0.seed(at: .zero) }
    settle()
  }

  func start(_ host: Int) -> AllocatorSet {
    var set = AllocatorSet(
      .init(range: .of("10.32.0.0/12"), start: .observer), name: Self.names[host], uid: 1,
      nickname: "h\(host)", saved: disks[host], subnetRings: rows[host],
      random: SeededGenerator(seed: testSeed()), now: .zero)
    set.withEach { $0.apply(.found([Self.names[1 - host]])) }
    return set
  }

  mutating func settle() {
    while let (host, effects) = takeEffects() {
      for (ring, effect) in effects { perform(effect, of: ring, on: host) }
    }
  }

  private mutating func takeEffects() -> (Int, [AllocatorSet.Effect])? {
    for host in 0..<2 {
      let effects: [AllocatorSet.Effect] = hosts[host].takeEffects()
      if !effects.isEmpty { return (host, effects) }
    }
    return nil
  }

  private mutating func perform(_ effect: AllocatorEffect, of ring: SubnetRingID?, on host: Int) {
    switch (effect, ring) {
    case (.save(.ring(let change)), let ring?):
      rows[host][ring, default: [:]][change.key] = change.row
    case (.save(let change), _): disks[host].apply(change)
    case (.answer(let number, let result), _): answers[number] = result
    case (.sendToAll(let payload), _): send(payload, .broadcast, of: ring, from: host)
    case (.sendGossip(_, let payload), _): send(payload, .unicast, of: ring, from: host)
    }
  }

  private mutating func send(
    _ payload: [UInt8], _ way: GossipDeliveryMode, of ring: SubnetRingID?, from host: Int
  ) {
    guard isConnected else { return }
    do {
      try hosts[1 - host].with(ring) {
        try $0.handle(payload, way, from: Self.names[host], at: .zero)
      }
    } catch { Issue.record(error) }
  }

  /// Claims `address`, or allocates any. Returns nil unless that succeeds at once.
  mutating func request(_ address: String? = nil, on host: Int) -> IPv4Prefix? {
    lastRequest += 1
    let (number, holder) = (lastRequest, Owner("c\(lastRequest)"))
    if let address {
      hosts[host].claim(.of(address), for: holder, request: number, at: .zero)
    } else {
      hosts[host].allocate(Self.ring.subnet, for: holder, request: number, at: .zero)
    }
    settle()
    return try? answers[number]?.get()
  }
}

@Suite struct AllocatorSetTests {
  @Test func twoHostsShareASubnetThroughAPartitionAndARestart() {
    var pair = TwoHosts()
    var given: [IPv4Prefix?] = [pair.request(on: 0), pair.request(on: 1)]
    pair.isConnected = false
    given += [pair.request(on: 0), pair.request(on: 1)]
    pair.isConnected = true
    let restarted: AllocatorSet = pair.start(1)
    #expect(restarted.held == pair.hosts[1].held && restarted.main.held.isEmpty)
    pair.hosts[1] = restarted
    pair.hosts[1].withEach { $0.tick(at: .seconds(6)) }
    for turn in 0..<10 { given.append(pair.request(on: turn % 2)) }
    #expect(Set(given.compactMap(\.self)).count == 14)
    #expect(pair.request(on: 0) == nil)
  }

  @Test func membersNeitherAllocateNorClaimInTheBlockOfALimitedHost() {
    var pair = TwoHosts()
    let block: IPv4Prefix = .of("172.22.1.8/30")
    for host in 0..<2 { pair.hosts[host].withhold([block], except: []) }
    #expect(pair.request("172.22.1.9/28", on: 0) == nil && !pair.hosts[0].isFree(block.address))
    let given: [IPv4Prefix] = (0..<10).compactMap { pair.request(on: $0 % 2) }
    #expect(given.count == 10 && !given.contains { block.contains($0.address) })
    #expect(!pair.hosts.contains { $0.hasSpareAddress(in: TwoHosts.ring.subnet) })
    #expect(pair.request(on: 0) == nil)
    for host in 0..<2 { pair.hosts[host].withhold([], except: []) }
    #expect(pair.request("172.22.1.10/28", on: 0) != nil)
  }

  @Test func aLimitedHostAllocatesOnlyInItsBlock() {
    var pair = TwoHosts()
    pair.hosts[0].withhold([TwoHosts.ring.subnet], except: [.of("172.22.1.8/30")])
    let given: [IPv4Prefix] = (0..<5).compactMap { _ in pair.request(on: 0) }
    #expect(given.map { $0.address.bits & 0xFF }.sorted() == [8, 9, 10, 11])
  }

  @Test func aFixedAddressIsGivenOnce() {
    var pair = TwoHosts()
    #expect(pair.request("172.22.1.9/28", on: 1) == .of("172.22.1.9/28"))
    #expect(pair.request("172.22.1.9/28", on: 0) == nil)
    #expect(pair.answers[pair.lastRequest] != nil)
  }

  @Test func allocationsAndRequestsOutlastTheirRingAndItsRows() {
    var pair = TwoHosts()
    let first: IPv4Prefix? = pair.request(on: 0)
    let next = SubnetRingID(TwoHosts.ring.subnet, created: 2)
    pair.isConnected = false
    #expect(pair.request(on: 1) == nil)
    #expect(pair.hosts[0].setRings([], at: .zero).isEmpty)
    #expect(pair.hosts[0].setRings([next], at: .zero).first?.prefix == first)
    #expect(pair.hosts[1].setRings([next], at: .zero).isEmpty)
    pair.isConnected = true
    pair.hosts[0].with(next) { $0.seed(at: .zero) }
    pair.settle()
    #expect(pair.hosts[1].held.count == 1 && pair.hosts[1].held.first?.prefix != first)
    #expect(pair.rows.map { $0[TwoHosts.ring]?.count } == [0, 0])
  }

  @Test func theReplacementOfALostRingWaitsForTheAddressesInUse() {
    var pair = TwoHosts()
    let used: IPv4Prefix? = pair.request("172.22.1.1/28", on: 1)
    let next = SubnetRingID(TwoHosts.ring.subnet, created: 2)
    for host in 0..<2 { _ = pair.hosts[host].setRings([next], at: .zero) }
    pair.hosts[1].claim(.of("172.22.1.1/28"), for: "c1", request: 100, at: .zero)
    pair.hosts[0].with(next) { $0.join(at: .zero) }
    #expect(pair.request(on: 0) == nil)
    pair.hosts[0].with(next) { $0.seed(at: .zero) }
    pair.settle()
    #expect(used != nil && pair.hosts[0].held.isEmpty)
    pair.hosts[0].withEach { $0.tick(at: .seconds(3)) }
    #expect(pair.hosts[0].held.map(\.prefix) == [.of("172.22.1.2/28")])
  }

  @Test func aHostThatOwnsOnlyAnOutsideSubnetIsReported() {
    let shares = TwoHosts().hosts[1].report(at: .zero).shares
    #expect(shares.map(\.nickname) == ["h0"] && shares.map(\.count) == [0])
  }
}
