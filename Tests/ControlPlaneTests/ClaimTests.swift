// SPDX-License-Identifier: Apache-2.0

import Config
import Forwarding
import HostComponents
import HostNetwork
import Inet
import KubernetesAPI
import Policy
import Presence
import Routing
import ServiceAPI
import Store
import TestSupport
import Testing

@testable import Claims
@testable import Components
@testable import ControlPlane
@testable import Replication
@testable import ServiceComponents

/// Starts or ends one owner of claims on a host.
private struct Owner {
  let set: (ClaimHost, _ exists: Bool) throws -> Void

  static func service(_ name: String, at address: String, publish: String) -> Owner {
    Owner {
      let service = definition(name, at: address, publish: publish).forRecord
      try $0.hear(.service, name, $1 ? service : nil, from: PeerName(bits: 2))
    }
  }

  static func definition(_ name: String, at address: String, publish: String) -> BalancedService {
    var service = BalancedService(name: name)
    service.address = .address(read(address))
    service.ports = ["80"].compactMap(PortMapping.init(rawValue:))
    service.publish = ["\(publish):80"].compactMap(PortMapping.init(rawValue:))
    return service
  }

  static func labels(_ name: String, at address: String, publish: String, on host: UInt64) -> Owner
  {
    var service = LabelService(name: name, address: read(address), allocatedAt: Int(host))
    service.labels = LabelService.labels(announcing: [
      "weft.service": "80", "weft.publish": "\(publish):80",
    ])
    service.changedAt = 100 - Int(host)
    var record = HostRecord()
    record.labels = HostLabelRecord(
      isActive: true, nickname: "other", publishesForPeers: true, services: [service])
    let peer = PeerName(bits: host)
    return Owner { try $0.hear(.host, "\(peer)", $1 ? record : nil, from: peer) }
  }

  static func imported(_ name: String, at address: String, by host: PeerName) -> Owner {
    let prefix: IPv4Prefix = read(address)
    let request = ImportRequest(name: name, target: "192.0.2.9", networks: ["\(prefix.subnet)"])
    var record = ImportRecord(request, host: host, nickname: "h", createdAt: 1)
    record.mac = MACAddress(bits: 0xFF)
    record.addresses = [.init(network: "\(prefix.subnet)", prefix: prefix, allocatedAt: 1)]
    return Owner { try $0.hear(.import, record.recordName, $1 ? record : nil, from: host) }
  }

  static func forward(
    _ name: String, _ direction: PortForwardRequest.Direction, port: UInt16, scope: String = ""
  ) -> Owner {
    var request = PortForwardDestination(rawValue: "10.40.0.99:80").map {
      PortForwardRequest(name: name, direction: direction, transport: .tcp, port: port, target: $0)
    }
    request?.scope = PortScope(rawValue: scope)
    return Owner { host, exists in
      try host.change { $0.cluster.portForwards.set([name: exists ? request : nil], &$1) }
    }
  }

  static func container(publishing port: UInt16, count: UInt16 = 1) -> Owner {
    let container = AttachedContainer(
      mac: MACAddress(bits: 7), addresses: [read("10.40.0.77/24")], isIsolated: nil)
    let record = PublishedPorts.Record(
      netns: "/run/netns/c", bindings: [PortBinding(hostPort: port, port: 80, count: count)],
      keepsSource: false)
    return Owner { host, exists in
      try host.change { $1.emit(.attachedContainer(PortIndex(7), exists ? container : nil)) }
      try host.change { $0.cluster.portForwards.publish(record, at: PortIndex(7), &$1) }
    }
  }

  static func kubernetes(_ services: [(address: String, nodePort: UInt16)]) -> Owner {
    Owner { host, exists in
      var state = KubernetesState()
      state.replacesProxy = true
      state.services = (exists ? services : []).enumerated().map { index, one in
        KubernetesService(
          name: "default/k\(index)", clusterIP: (read(one.address) as IPv4Prefix).address,
          ports: [.init(transport: .tcp, port: 80, nodePort: one.nodePort, endpoints: [])])
      }
      try host.change { $1.send(.replicator(.kubernetes(state))) }
    }
  }

  /// Owners from every source, which compete for few names, addresses and ports.
  static func drawn(_ random: inout SeededGenerator) -> [Owner] {
    func address() -> String {
      "10.4\(random.number(below: 3)).0.\(10 + random.number(below: 3))/24"
    }
    func port() -> UInt16 { UInt16(8014 + random.number(below: 4)) }
    func scope() -> String { ["", "", "wg0:", "eth0:"][random.number(below: 4)] }
    var all: [Owner] = [
      container(publishing: port(), count: 2), forward("c", .import, port: port()),
      kubernetes([(address(), port()), (address(), port())]),
    ]
    for (name, host) in [("a", UInt64(1)), ("b", 2)] {
      all.append(service(name, at: address(), publish: "\(scope())\(port())"))
      all.append(labels(name, at: address(), publish: "\(scope())\(port())", on: 2 + host))
      all.append(imported(name, at: address(), by: PeerName(bits: host)))
      all.append(forward(name, .export, port: port(), scope: String(scope().dropLast())))
    }
    return all.shuffled(using: &random)
  }
}

@Suite struct ClaimTests {
  private let host: ClaimHost
  private let web = Owner.service("web", at: "10.40.0.10/24", publish: "8080")
  private let own: IPv4Prefix = read("10.40.0.1/24")

  init() throws { host = try ClaimHost() }

  private var problems: [String] { host.dispatcher.cluster.claimPlan.problems.map(\.message) }
  private var publishedPorts: [UInt16] { host.rules.hostFrontends.map(\.key.port) }

  private func refusal(_ name: String, _ address: String, _ port: String) -> RefusalCode? {
    do { try host.dispatcher.check(Owner.definition(name, at: address, publish: port)) } catch {
      return error.serviceError.code
    }
    return nil
  }

  @Test(arguments: testSeeds(20))
  func theOrderOfArrivalDoesNotMatterAndNothingOutlastsItsOwners(seed: UInt64) throws {
    var random = SeededGenerator(seed: seed)
    let place: Comment = "\(random)"
    let all = Owner.drawn(&random)
    let ending = random.number(below: 6)
    let (other, empty) = (try ClaimHost(), host.dispatcher.firewall?.currentRules)
    for owner in all.shuffled(using: &random) { try owner.set(host, true) }
    for owner in all.prefix(ending) { try owner.set(host, false) }
    for owner in all.dropFirst(ending) { try owner.set(other, true) }
    let (first, second) = (host.dispatcher.cluster, other.dispatcher.cluster)
    #expect(first.claimPlan == second.claimPlan, place)
    #expect(first.balancer.frontends == second.balancer.frontends, place)
    #expect(host.rules.hostFrontends == other.rules.hostFrontends, place)
    let keys = host.rules.hostFrontends.map(\.key)
    #expect(
      Set(keys).count == keys.count, place)
    for conflict in first.claimPlan.conflicts {
      let owners = [conflict.loser.owner, conflict.winner.owner]
      #expect(owners.allSatisfy { conflict.reason.contains("\($0)") }, place)
    }
    for owner in all.dropFirst(ending) { try owner.set(host, false) }
    try host.wait(3)
    #expect(host.addresses.isEmpty && host.rules == empty, place)
    #expect(first.claimPlan == ClaimPlan() && first.balancer.frontends.isEmpty, place)
    #expect(!host.disk.records.keys.contains { $0.kind == "host address lease" }, place)
  }

  /// Compares the indexed and incremental catalogue with a check of all pairs.
  @Test(arguments: testSeeds(3)) func exactlyTheClaimsBehindAnActiveRivalLose(seed: UInt64) throws {
    var random = SeededGenerator(seed: seed)
    var (catalog, claims) = (ClaimCatalog(), [ClaimOwner: [Claim]]())
    let kinds: [ClaimOwner.Kind] = [.container, .createdService, .labelService]
    for _ in 0..<200 {
      let owner = ClaimOwner(kinds[random.number(below: 3)], "\(random.number(below: 5))")
      let ports = HostPorts(
        UInt16(random.number(below: 70)), count: UInt16(random.number(below: 20)), .tcp,
        at: [nil, .interface("a"), .interface("b")][random.number(below: 3)])
      claims[owner] = random.number(below: 4) == 0 ? [] : [Claim(.hostPorts(ports), of: owner)]
      catalog.set(claims[owner] ?? [], of: owner)
      let (plan, all) = (catalog.plan(), claims.values.joined().sorted())
      let active = all.filter { !plan.denies($0.resource, to: $0.owner) }
      let losers = all.filter { one in
        active.contains { $0 < one && $0.resource.overlaps(one.resource) }
      }
      try #require(plan.conflicts.map(\.loser) == losers && plan == .resolve(all), "\(random)")
    }
  }

  @Test func aLoserTakesNoAddressAndGetsItsPortWhenTheWinnerEnds() throws {
    let blog = Owner.labels("blog", at: "10.41.0.10/24", publish: "8080", on: 3)
    for owner in [web, blog] { try owner.set(host, true) }
    #expect(problems.map { $0.contains("8080, which the service web has") } == [true])
    #expect(host.addresses == [own])
    try web.set(host, false)
    try host.wait(3)
    #expect(problems.isEmpty && publishedPorts == [8080])
    #expect(host.addresses == [read("10.41.0.1/24") as IPv4Prefix])
  }

  @Test func aHostThatDeclinesPublishesOnlyTheServicesThatItWroteLast() throws {
    try web.set(host, true)
    var options = host.dispatcher.options
    options.config.firewall.publishesForPeers = false
    try host.change { $1.emit(.configured(options)) }
    try host.wait(3)
    #expect(publishedPorts.isEmpty && host.addresses.isEmpty)
    let service = try host.dispatcher.cluster.balancer.service(called: "web").service
    try host.change { dispatcher, _ in
      let updated = try dispatcher.cluster.balancer.replacement(service, mayDiffer: true)
      try dispatcher.write(.service, [updated.name: ReplicatedRecord.body(updated.forRecord)])
    }
    #expect(publishedPorts == [8080])
  }

  @Test func theLowerNameGetsASharedAddressAsInEarlierReleases() throws {
    for owner in [web, .labels("blog", at: "10.40.0.10/24", publish: "81", on: 3)] {
      try owner.set(host, true)
    }
    #expect(problems.map { $0.hasPrefix("the service web has the same address") } == [true])
  }

  @Test func aBindingAtAnAddressIsRefusedBesideAPortAtAnInterface() throws {
    try Owner.forward("shop", .export, port: 80, scope: "eth0").set(host, true)
    func admits(_ binding: PortBinding) -> Bool {
      let record = PublishedPorts.Record(netns: "c", bindings: [binding], keepsSource: false)
      return (try? host.dispatcher.cluster.admit(record.claims)) != nil
    }
    #expect(!admits(PortBinding(hostAddress: IPv4Address("192.0.2.1"), hostPort: 80, port: 80)))
    #expect(admits(PortBinding(hostIPv6: .unspecified, hostPort: 80, port: 80)))
  }

  @Test func hidingKeepsAnAddressUntilItsExportEnds() throws {
    let export = Owner.forward("shop", .export, port: 80)
    try host.change { try $0.hostAddresses.add([own, read("10.41.0.1/24")], isPinned: true, &$1) }
    try export.set(host, true)
    try host.change { _ = try $0.hostAddresses.removeUnclaimed(keeping: [], &$1) }
    try host.wait(3)
    #expect(host.addresses == [own])
    try export.set(host, false)
    try host.wait(3)
    #expect(host.addresses.isEmpty)
  }

  @Test func anAddressForAServiceAdmitsOnlyLocalContainersUntilItIsRequested() throws {
    func refused() -> [String] {
      ["10.40.0.77", "10.40.0.78", "10.41.0.2"].filter { host.rules.access.refuses(read($0)) }
    }
    for owner in [web, .container(publishing: 90)] { try owner.set(host, true) }
    #expect(refused() == ["10.40.0.78", "10.41.0.2"])
    #expect(try ClaimHost(disk: host.disk, addresses: [own]).rules.access.closed == [own])
    try host.change { try $0.hostAddresses.add([read("10.32.0.1/12")], isPinned: true, &$1) }
    #expect(refused() == ["10.40.0.78"])
    try host.change { try $0.hostAddresses.add([own], isPinned: true, &$1) }
    #expect(refused().isEmpty)
    try host.change { _ = try $0.hostAddresses.removeUnclaimed(keeping: [], &$1) }
    #expect(refused() == ["10.40.0.78", "10.41.0.2"])
  }

  @Test func aContainerOfANestedSubnetKeepsTheAddress() throws {
    let wide = Owner.service("wide", at: "10.32.0.10/12", publish: "80")
    for owner in [wide, .container(publishing: 90)] { try owner.set(host, true) }
    try wide.set(host, false)
    try host.wait(3)
    #expect(host.addresses.count == 1)
  }

  @Test func anImportRestrictsRoutingThroughAnAddressThatIsStillBeingAllocated() throws {
    host.allocates = false
    for owner in [web, .imported("nas", at: "10.40.0.11/24", by: ClaimHost.name)] {
      try owner.set(host, true)
    }
    try host.change { try $0.hostAddresses.add([own], isPinned: false, &$1) }
    #expect(host.rules.imports.map(\.routedClients) == [[]])
  }

  @Test func aPrivateExportLeavesTheOtherAddressesToAService() throws {
    for owner in [.forward("shop", .export, port: 8080, scope: "wg0"), web] {
      try owner.set(host, true)
    }
    #expect(problems.count == 1 && publishedPorts == [8080])
  }

  @Test func aRequestDisplacesNothingAndMayRepeatItsClaims() throws {
    let others: [Owner] = [
      web, .labels("rival", at: "10.40.0.11/24", publish: "8080", on: 3),
      .labels("blog", at: "10.40.0.12/24", publish: "81", on: 4),
      .container(publishing: 90, count: 20), .forward("shop", .export, port: 82),
    ]
    for owner in others { try owner.set(host, true) }
    for port in ["81", "wg0:82", "109"] {
      #expect(refusal("new", "10.40.0.20/24", port) == .portTaken)
    }
    #expect(refusal("shop", "10.40.0.20/24", "110") == .nameTaken)
    #expect(refusal("new", "10.40.0.12/24", "110") == .addressTaken)
    #expect(refusal("new", "10.40.0.20/24", "110") == nil)
    #expect(refusal("web", "10.40.0.10/24", "8080") == nil)
  }

  @Test func theImportOfARemovedHostFreesItsName() throws {
    try Owner.imported("nas", at: "10.40.0.11/24", by: PeerName(bits: 2)).set(host, true)
    #expect(refusal("nas", "10.40.0.20/24", "80") == .nameTaken)
    try host.change { $1.send(.presence(.removed([PeerName(bits: 2)]))) }
    #expect(refusal("nas", "10.40.0.20/24", "80") == nil)
  }

  @Test(arguments: [false, true]) func anAddressOutlastsItsClaimsOnlyIfRequested(
    isPinned: Bool
  ) throws {
    try web.set(host, true)
    try host.change { try $0.hostAddresses.add([own], isPinned: isPinned, &$1) }
    let restarted = try ClaimHost(disk: host.disk, addresses: [own])
    try restarted.wait(3)
    #expect(restarted.addresses == [own])
    try web.set(restarted, false)
    try restarted.wait(3)
    #expect(restarted.addresses == (isPinned ? [own] : []))
  }

  /// Version 0.5.0 stored no leases, and announced those of labels in its host record.
  @Test(arguments: [false, true]) func anUpgradedHostGivesBackWhatItAnnounced(byLabels: Bool) throws
  {
    let owner = byLabels ? .labels("web", at: "10.40.0.10/24", publish: "8080", on: 3) : web
    try owner.set(host, true)
    try host.wait(1)
    var disk = host.disk
    disk.records = disk.records.filter { $0.key.kind != "host address lease" }
    let upgraded = try ClaimHost(disk: disk, addresses: [own])
    try upgraded.wait(3)
    try owner.set(upgraded, false)
    try upgraded.wait(3)
    #expect(upgraded.addresses == (byLabels ? [] : [own]))
  }
}
