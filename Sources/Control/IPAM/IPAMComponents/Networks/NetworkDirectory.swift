// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import FoundationEssentials
internal import IPAM
internal import IPAMAPI
internal import Inet
internal import Mesh
internal import Presence
internal import Store

/// This host's replica of all hosts' network claims. It stores and gossips them, and tells the
/// other components which networks follow.
final class NetworkDirectory {
  static let channel = GossipChannel("weft-networks")
  /// Of all hosts' records and claims, so that the state fits into one message.
  private static let itemCountMax: Int = 24_576
  /// How long the proposals of an unreachable host count.
  private static let proposalTimeout: Duration = .seconds(30)

  let chooser: SubnetChooser
  /// Returns the Unix time in seconds.
  let wallClock: () -> Int
  /// Describes a route of this host that a subnet overlaps, if there is one.
  let route: (IPv4Prefix) -> String?
  private(set) var voters: NetworkVoters
  private(set) var own: HostNetworkClaims
  private(set) var others: [PeerName: HostNetworkClaims] = [:]
  /// The networks that grants hold, as the claims of no peer. They are not gossiped here.
  private var granted: [HostNetworkClaims] = []
  private(set) var table = NetworkTable()
  /// The last announced version of `own` during a batch; nil outside of one.
  private var batchVersion: Int?
  private var hasPublished: Bool = false
  /// The subnets that the last host has released since `takeReleased`.
  private(set) var released: Set<IPv4Prefix> = []
  /// As last announced to other components; nil before the first time.
  private(set) var rings: [SubnetRingID]?
  /// The latest creation time of any ring so far. A new ring gets a later one.
  private(set) var lastCreated: Int = 0
  /// The other hosts with a proposal, as last sent to the presence table.
  private var proposers: Set<PeerName> = []
  /// The `proposers` that have been unreachable for `proposalTimeout`.
  private var expiredProposers: Set<PeerName> = []

  init(
    _ saved: [HostNetworkClaims], nickname: String, chooser: SubnetChooser, voters: NetworkVoters,
    wallClock: @escaping () -> Int, route: @escaping (IPv4Prefix) -> String?
  ) {
    (self.chooser, self.voters, self.wallClock, self.route) = (chooser, voters, wallClock, route)
    let name: PeerName = voters.localPeer
    for record in saved { others[record.host] = record }
    own = others.removeValue(forKey: name) ?? HostNetworkClaims(host: name, nickname: nickname)
    own.nickname = nickname
  }

  // MARK: Hosts

  func setGrants(_ hosts: [LimitedHost], _ outbox: inout EventOutbox) {
    granted = hosts.map(HostNetworkClaims.init)
    voters.isAlone = hosts.contains(where: \.isLocal)
    rebuild(&outbox)
  }

  func apply(_ change: PresenceChange, _ outbox: inout EventOutbox) {
    let former: NetworkVoters = voters
    voters.presence = change.table
    let isAffected: Bool = others.keys.contains {
      former.counts($0) != voters.counts($0) || former.isAbsent($0) != voters.isAbsent($0)
    }
    expiredProposers.subtract(change.found)
    drop(change.retired, &outbox)
    if isAffected || !others.isEmpty && change.affects(\.rangeOwners) { rebuild(&outbox) }
  }

  /// Call every second.
  func expireProposals(at now: MeshInstant, _ outbox: inout EventOutbox) {
    let current = Set<PeerName>(others.filter { $1.claims.contains { $0.created == nil } }.keys)
    if current != proposers { outbox.send(.presence(.expected(current, by: .networks))) }
    proposers = current
    let expired: Set<PeerName> = current.filter {
      voters.presence.absence(of: $0, at: now.time) >= Self.proposalTimeout
    }
    guard expired != expiredProposers else { return }
    expiredProposers = expired
    rebuild(&outbox)
  }

  /// Drops the records that no longer count, unless their hosts may have a ring.
  func sweep(_ outbox: inout EventOutbox) {
    let kept: Set<PeerName> = voters.recentPeers().intersection(
      absentClaimants { !chooser.range.covers($0.subnet) }.map(\.host))
    drop(others.keys.filter { !voters.counts($0) && !kept.contains($0) }, &outbox)
  }

  private func drop(_ hosts: [PeerName], _ outbox: inout EventOutbox) {
    for host in hosts where others.removeValue(forKey: host) != nil {
      outbox.save([StoreChange(.networkClaims, "\(host)", HostNetworkClaims?.none)])
    }
  }

  // MARK: Networks

  /// This host's record of claims; empty if the host has never claimed a network.
  var ownRecords: [HostNetworkClaims] { own.version == 0 ? [] : [own] }
  private var records: [HostNetworkClaims] {
    ownRecords + others.values.filter { voters.counts($0.host) }
  }

  /// `records` without expired proposals. Should one have been committed after all, the older
  /// network wins once its host is back.
  var validRecords: [HostNetworkClaims] {
    (records + granted).map { record in
      var record: HostNetworkClaims = record
      if expiredProposers.contains(record.host) {
        record.claims.removeAll { $0.created == nil }
      }
      return record
    }
  }

  /// Returns the records of unreachable hosts with a matching claim or proposal, sorted by host.
  ///
  /// Such a host may have committed, or obtained its first addresses, just after it was cut off. A
  /// second ring for the network would then give out the same addresses. Unlike `validRecords`, the
  /// result therefore has expired proposals, and hosts that own no addresses.
  func absentClaimants(_ matches: (NetworkClaim) -> Bool) -> [HostNetworkClaims] {
    others.values.filter {
      $0.claims.contains(where: matches) && voters.isAwaited($0.host)
    }.sorted { $0.host < $1.host }
  }

  func rebuild(_ outbox: inout EventOutbox) {
    let (before, records) = (table.subnets, validRecords)
    table = NetworkTable(records)
    released = released.union(before).subtracting(table.subnets)
    let blocked: [NetworkReport] = table.networks.map(\.report).filter { network in
      network.state == .blocked
        && own.claims.contains { $0.name == network.name && $0.subnet == network.subnet }
    }
    outbox.send(.reservedSubnets(Set(records.flatMap(\.claims).map(\.subnet))))
    outbox.send(.subnetUsers(table.users(chooser)))
    outbox.send(.blockedSubnets(Set(blocked.map(\.subnet))))
    outbox.send(.isolatedSubnets(isolatedSubnets))
    let usable = Dictionary(grouping: reports.filter { $0.state != .blocked }, by: \.name)
    outbox.emit(
      .networks(usable.mapValues { $0.map(\.subnet) }, defaultSubnet: chooser.defaultSubnet))
    let current: [SubnetRingID] = table.rings(outside: chooser.range)
    lastCreated = current.reduce(lastCreated) { max($0, $1.created) }
    guard current != rings else { return }
    rings = current
    outbox.send(.subnetRings(current))
    outbox.emit(.outsideSubnets(current.map(\.subnet)))
  }

  /// The claimed and proposed subnets outside the allocation range, which isolation must cover.
  ///
  /// A proposed subnet that overlaps a route of this host is left out: the host refuses that
  /// proposal, and the machines behind the route must keep their access meanwhile.
  var isolatedSubnets: Set<IPv4Prefix> {
    let claims: [NetworkClaim] = validRecords.flatMap(\.claims).filter {
      $0.subnet.isUsable(outside: chooser.range) && ($0.created != nil || route($0.subnet) == nil)
    }
    return Set(claims.map(\.subnet))
  }

  func ringCreated(of subnet: IPv4Prefix) -> Int? {
    rings?.first { $0.subnet == subnet }?.created
  }

  /// The rings of this host's networks.
  var ownRings: [SubnetRingID] {
    (rings ?? []).filter { ring in
      own.claims.contains { $0.subnet == ring.subnet && $0.created != nil }
    }
  }

  func isCommitted(_ claim: NetworkClaim) -> Bool {
    own.claims.contains { $0.name == claim.name && $0.subnet == claim.subnet && $0.created != nil }
  }

  var reports: [NetworkReport] {
    table.networks.map(\.report).sorted { $0.name < $1.name }
  }

  /// The subnets that any host has claimed, known as soon as the store is read.
  var claimedSubnets: [IPv4Prefix] {
    ([own] + others.values + granted).flatMap(\.claims).map(\.subnet)
  }

  func takeReleased(where isDue: (IPv4Prefix) -> Bool) -> Set<IPv4Prefix> {
    let due: Set<IPv4Prefix> = released.filter(isDue)
    released.subtract(due)
    return due
  }

  // MARK: Gossip

  private static func hash(_ record: HostNetworkClaims) -> (bucket: UInt8, value: UInt64) {
    var hash = GossipHash()
    hash.add(record.host.bits)
    let bucket: UInt8 = hash.bucket
    hash.add(UInt64(record.version))
    return (bucket, hash.value)
  }

  var digest: GossipDigest {
    var digest = GossipDigest()
    for (bucket, value) in records.map(Self.hash) { digest.insert(value, into: bucket) }
    return digest
  }

  func send(
    _ message: NetworkMessage, to recipients: GossipRecipients, _ outbox: inout EventOutbox
  ) {
    guard let payload = try? JSONCoding.compact(message) else { return }
    outbox.send(.peers(.sendGossip(Self.channel, Array(payload), to: recipients)))
  }

  func sendState(to recipients: GossipRecipients, _ outbox: inout EventOutbox) {
    let wanted: [HostNetworkClaims] = records.filter { recipients.lacks(Self.hash($0).bucket) }
    if !wanted.isEmpty { send(NetworkMessage(records: wanted), to: recipients, &outbox) }
  }

  /// Returns the records that are new.
  func merge(
    _ received: [HostNetworkClaims], _ outbox: inout EventOutbox
  ) -> [HostNetworkClaims] {
    var news: [HostNetworkClaims] = []
    var room: Int = others.values.reduce(Self.itemCountMax) { $0 - 1 - $1.claims.count }
    for record in received where record.host != own.host {
      let known: HostNetworkClaims? = others[record.host]
      let growth: Int = record.claims.count - (known?.claims.count ?? -1)
      guard record.version > known?.version ?? 0, growth <= room else { continue }
      room -= growth
      others[record.host] = record
      news.append(record)
    }
    if !news.isEmpty {
      outbox.save(news.map { StoreChange(.networkClaims, "\($0.host)", $0) })
      rebuild(&outbox)
    }
    // Peers remember a version that this host's store has lost.
    if let echo = received.first(where: { $0.host == own.host }), echo.version > own.version {
      own.version = echo.version
      publish(own.claims, &outbox)
    }
    return news
  }

  // MARK: This host's claims

  /// Replaces any proposal for the same name.
  func add(_ claim: NetworkClaim, _ outbox: inout EventOutbox) throws(ControlPlaneError) {
    let kept: [NetworkClaim] = own.claims.filter { $0.name != claim.name || $0.created != nil }
    let total: Int = others.values.reduce(kept.count + 1) { $0 + 1 + $1.claims.count }
    guard kept.count < HostNetworkClaims.countMax, total < Self.itemCountMax else {
      throw .refused(
        .limitReached, "there are too many named networks; remove one (`weft networks`)")
    }
    publish(kept + [claim], &outbox)
    if !chooser.range.covers(claim.subnet) { endBatch(&outbox) }
  }

  func publish(_ claims: [NetworkClaim], _ outbox: inout EventOutbox) {
    own.claims = claims
    var version: Int = max(own.version + 1, wallClock() * 1000)
    if !hasPublished { version += Self.firstVersionGap(for: claims) }
    (own.version, hasPublished) = (min(version, HostNetworkClaims.versionMax), true)
    if batchVersion == nil { announce(&outbox) }
  }

  /// Skips the versions that a killed daemon may have gossiped without storing them. Digests cover
  /// only versions, so peers would never notice that one version has two contents. The gap depends
  /// on the claims, because that daemon may have skipped versions too.
  private static func firstVersionGap(for claims: [NetworkClaim]) -> Int {
    var hash = GossipHash()
    for claim in claims {
      hash.add(bytes: "\(claim.name) \(claim.subnet) \(claim.created ?? 0)".utf8)
    }
    return 1000 + Int(hash.value % 1000)
  }

  /// Until `endBatch`, claims within the allocation range are neither stored nor broadcast, since
  /// each announcement has all claims. Nothing may use those subnets before.
  func beginBatch() { batchVersion = own.version }

  func endBatch(_ outbox: inout EventOutbox) {
    if let batchVersion, batchVersion != own.version { announce(&outbox) }
    batchVersion = nil
  }

  var isInBatch: Bool { batchVersion != nil }

  private func announce(_ outbox: inout EventOutbox) {
    outbox.save([StoreChange(.networkClaims, "\(own.host)", own)])
    send(NetworkMessage(records: [own]), to: .everybody, &outbox)
    rebuild(&outbox)
  }
}
