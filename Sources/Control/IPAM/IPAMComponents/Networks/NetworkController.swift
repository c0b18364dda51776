// SPDX-License-Identifier: Apache-2.0

package import Components
internal import FoundationEssentials
package import IPAM
package import IPAMAPI
package import Inet
package import Logging
package import Mesh
internal import Store

/// Agrees with the other hosts on a subnet for each named network; see docs/internals/gossip.md.
///
/// A host proposes a subnet, fetches the claims of all reachable peers, and commits if none
/// conflicts. Of two concurrent proposers, at least one therefore sees the other.
///
/// A subnet outside the allocation range has an address ring of its own, which the first host
/// creates. That host needs the consent of all reachable peers, and they must be a majority.
package final class NetworkController: Component {
  private static let channel = GossipChannel("weft-networks")
  package static var channels: [GossipChannel] { [channel] }

  /// Weave Net routers and older versions never answer.
  private static let answerTimeout: Duration = .seconds(3)
  private static let queryInterval: Duration = .milliseconds(250)
  /// How long a runtime has to create its network after the claim.
  private static let creationTimeout: Duration = .seconds(30)
  /// Of all hosts' records and claims, so that the state fits into one message.
  private static let itemCountMax: Int = 24_576
  /// For how many seconds the peers are asked for a ring before it counts as lost.
  private static let ringTimeout: Int = 8
  /// For how many seconds the proposals of an unreachable host count.
  private static let proposalTimeout: Int = 30
  private struct Proposal {
    let query: NetworkMessage.Query
    let deadline: MeshInstant
    var answered: Set<PeerName> = []
  }

  /// The progress of claiming one name.
  private struct Attempt {
    var proposal: Proposal?
    /// Addresses that peers have reported as in use.
    var occupied: Set<IPv4Prefix> = []
    var nextQuery = MeshInstant(nanoseconds: 0)
    /// Whether other hosts have the network; nil unless its subnet is outside the allocation range.
    var isJoining: Bool?
    /// Why a peer will not accept such a subnet.
    var refusal: String?
    /// Why peers do not accept it yet.
    var objections: [PeerName: String] = [:]
    /// Whether enough peers have accepted it.
    var isAgreed: Bool = false
  }

  private let chooser: SubnetChooser
  private let logger: Logger
  /// Returns the Unix time in seconds.
  private let wallClock: () -> Int
  /// Describes a route of this host that a subnet overlaps, if there is one.
  private let route: (IPv4Prefix) -> String?
  /// Returns a peer's name for messages.
  private let title: (PeerName) -> String
  /// Returns the peers that could obtain addresses, whether or not they own any.
  private let recentPeers: () -> Set<PeerName>
  /// Returns whether an unreachable peer has left or was removed.
  private let hasDeparted: (PeerName) -> Bool
  private var own: HostNetworkClaims
  private var others: [PeerName: HostNetworkClaims] = [:]
  /// The networks that grants hold, as the claims of no peer. They are not gossiped here.
  private var granted: [HostNetworkClaims] = []
  /// Whether this is a limited host, which asks no peer.
  private var isAlone: Bool = false
  private var reachable: Set<PeerName> = []
  /// The peers whose containers are reachable while their daemon is down.
  private var restarting: Set<PeerName> = []
  /// The peers that own addresses, whose claims count even while unreachable; nil until known.
  private var rangeOwners: Set<PeerName>?
  private var table = NetworkTable()
  private var usage = LocalSubnetUsage()
  /// The last announced version of `own` during a batch; nil outside of one.
  private var batchVersion: Int?
  /// The networks of this host's files, by name.
  private var declared: [String: NetworkRequest] = [:]
  private var claimAttempts: [String: Attempt] = [:]
  /// When a waiting request must advance its attempt even if no peer has answered.
  private var nextPoll: MeshInstant?
  /// The subnets claimed here that nothing uses yet, each with the expiry of the claim.
  private var awaited: [IPv4Prefix: MeshInstant] = [:]
  /// The subnets that the last host has released since `announceEndedNetworks`.
  private var released: Set<IPv4Prefix> = []
  /// As last announced to other components; nil before the first time.
  private var rings: [SubnetRingID]?
  /// The latest creation time of any ring so far. A new ring gets a later one.
  private var lastCreated: Int = 0
  /// For how many seconds this host has been the one to replace each ring if it is lost.
  private var secondsInCharge: [SubnetRingID: Int] = [:]
  /// For how many seconds each host with a proposal has been unreachable.
  private var secondsAbsent: [PeerName: Int] = [:]
  private var confirmations = IsolationConfirmations()
  /// This host's routes that overlap a subnet, by subnet.
  private var collisions: [IPv4Prefix: String] = [:]

  package init(
    _ settings: AddressAllocator.Settings, name: PeerName, nickname: String, saved: SavedNetworks,
    logger: Logger, at now: MeshInstant, wallClock: @escaping () -> Int,
    route: @escaping (IPv4Prefix) -> String?, title: @escaping (PeerName) -> String,
    recentPeers: @escaping () -> Set<PeerName>, hasDeparted: @escaping (PeerName) -> Bool
  ) {
    chooser = SubnetChooser(range: settings.range, defaultSubnet: settings.defaultSubnet)
    (self.logger, self.wallClock, self.route, self.title) = (logger, wallClock, route, title)
    (self.recentPeers, self.hasDeparted) = (recentPeers, hasDeparted)
    for record in saved.records { others[record.host] = record }
    own = others.removeValue(forKey: name) ?? HostNetworkClaims(host: name, nickname: nickname)
    own.nickname = nickname
    usage.podman = saved.podman
    for claim in own.claims { awaited[claim.subnet] = now.advanced(by: Self.creationTimeout) }
  }

  // MARK: Events

  package var deadline: MeshInstant? { nextPoll }

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    usage.handle(event)
    switch event {
    case .gossipDelivered(let message) where message.channel == Self.channel:
      receive(message, &outbox)
    case .stateWanted(Self.channel, let recipients):
      let wanted: [HostNetworkClaims] = records.filter { recipients.lacks(Self.hash($0).bucket) }
      if !wanted.isEmpty { send(NetworkMessage(records: wanted), to: recipients, &outbox) }
    case .digestWanted(Self.channel): outbox.send(.peers(.digest(Self.channel, digest)))
    case .grants(let hosts):
      (granted, isAlone) = (hosts.map(HostNetworkClaims.init), hosts.contains(where: \.isLocal))
      rebuild(&outbox)
    case .peersFound where isAlone, .peersRestarting where isAlone: break
    case .peersFound(let peers):
      reachable.formUnion(peers)
      restarting.subtract(peers)
      secondsInCharge = [:]
      if peers.contains(where: { others[$0] != nil }) { rebuild(&outbox) }
    case .peersForgotten(let peers), .peersRestarting(let peers):
      reachable.subtract(peers)
      restarting.subtract(peers)
      if case .peersRestarting = event { restarting.formUnion(peers) }
      confirmations.forget(peers)
      if peers.contains(where: { others[$0] != nil }) { rebuild(&outbox) }
    case .due where nextPoll ?? now <= now: nextPoll = nil
    case .rangeOwners(let owners) where !owners.isEmpty: setRangeOwners(owners, &outbox)
    case .configured: rebuild(&outbox)
    case .routeCollisions(let routes): collisions = routes
    case .second:
      releaseUnused(at: now, &outbox)
      maintainRings(&outbox)
      expireProposals(&outbox)
    case .minute:
      let kept: Set<PeerName> = recentPeers().intersection(
        absentClaimants { !chooser.range.covers($0.subnet) }.map(\.host))
      for host in others.keys where !counts(host) && !kept.contains(host) {
        others[host] = nil
        outbox.save([StoreChange(.networkClaims, "\(host)", HostNetworkClaims?.none)])
      }
    default: break
    }
  }

  func setRangeOwners(_ owners: Set<PeerName>, _ outbox: inout EventOutbox) {
    guard owners != rangeOwners else { return }
    rangeOwners = owners
    if !others.isEmpty { rebuild(&outbox) }
  }

  private func counts(_ host: PeerName) -> Bool {
    reachable.contains(host) || rangeOwners?.contains(host) != false
  }

  /// This host's record of claims; empty if the host has never claimed a network.
  private var ownRecords: [HostNetworkClaims] { own.version == 0 ? [] : [own] }
  private var records: [HostNetworkClaims] { ownRecords + others.values.filter { counts($0.host) } }

  /// `records` without expired proposals. Should one have been committed after all, the older
  /// network wins once its host is back.
  private var validRecords: [HostNetworkClaims] {
    (records + granted).map { record in
      var record: HostNetworkClaims = record
      if secondsAbsent[record.host, default: 0] >= Self.proposalTimeout,
        !reachable.contains(record.host)
      {
        record.claims.removeAll { $0.created == nil }
      }
      return record
    }
  }

  /// Call every second.
  private func expireProposals(_ outbox: inout EventOutbox) {
    let absent = others.filter {
      !reachable.contains($0) && $1.claims.contains { $0.created == nil }
    }
    secondsAbsent = absent.mapValues { secondsAbsent[$0.host, default: 0] + 1 }
    if secondsAbsent.values.contains(Self.proposalTimeout) { rebuild(&outbox) }
  }

  private func rebuild(_ outbox: inout EventOutbox) {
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
  private var isolatedSubnets: Set<IPv4Prefix> {
    let claims: [NetworkClaim] = validRecords.flatMap(\.claims).filter {
      $0.subnet.isUsable(outside: chooser.range) && ($0.created != nil || route($0.subnet) == nil)
    }
    return Set(claims.map(\.subnet))
  }

  package func setPeerUIDs(_ uids: [PeerName: UInt64]) { confirmations.setUIDs(uids) }

  // MARK: Gossip

  private static func hash(_ record: HostNetworkClaims) -> (bucket: UInt8, value: UInt64) {
    var hash = GossipHash()
    hash.add(record.host.bits)
    let bucket: UInt8 = hash.bucket
    hash.add(UInt64(record.version))
    return (bucket, hash.value)
  }

  private var digest: GossipDigest {
    var digest = GossipDigest()
    for (bucket, value) in records.map(Self.hash) { digest.insert(value, into: bucket) }
    return digest
  }

  private func send(
    _ message: NetworkMessage, to recipients: GossipRecipients, _ outbox: inout EventOutbox
  ) {
    guard let payload = try? JSONCoding.compact(message) else { return }
    outbox.send(.peers(.sendGossip(Self.channel, Array(payload), to: recipients)))
  }

  private func receive(_ gossip: GossipMessage, _ outbox: inout EventOutbox) {
    guard let message = try? JSONCoding.decode(NetworkMessage.self, from: Data(gossip.payload)),
      message.records.allSatisfy(\.isValid)
    else { return outbox.send(.peers(.refuse(gossip, problem: "invalid network claims"))) }
    let news: [HostNetworkClaims] = merge(message.records, &outbox)
    switch gossip.way {
    // A unicast may have brought the same records first, but not to the hosts further down.
    case .broadcast: send(message, to: gossip.onward, &outbox)
    case .gossip: if !news.isEmpty { send(.init(records: news), to: gossip.onward, &outbox) }
    case .unicast:
      if let query = message.query, query.subnet.isUsable(outside: chooser.range) {
        answer(outside: query, of: gossip.source, &outbox)
      } else if let query = message.query {
        let occupied: IPv4Prefix? = unnamedAddresses.first(where: query.subnet.intersects)
        let answer = NetworkMessage(records: ownRecords, answered: query, occupied: occupied)
        send(answer, to: .peer(gossip.source), &outbox)
      }
      guard let query = message.answered, reachable.contains(gossip.source) else { return }
      if message.isolates != nil { confirmations.confirm(gossip.source) }
      // A host with outdated records would revive a ring that has ended.
      if let theirs = message.ringCreated, let ours = ringCreated(of: query.subnet), theirs != ours
      {
        return
      }
      guard let name = claimAttempts.first(where: { $1.proposal?.query == query })?.key,
        claimAttempts[name]?.isJoining != false || isConsent(message, of: gossip.source, to: name),
        claimAttempts[name]?.proposal?.answered.insert(gossip.source).inserted == true
      else { return }
      if let occupied = message.occupied { claimAttempts[name]?.occupied.insert(occupied) }
    }
  }

  /// Returns the records that are new.
  private func merge(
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

  private func publish(_ claims: [NetworkClaim], _ outbox: inout EventOutbox) {
    own.claims = claims
    own.version = min(max(own.version + 1, wallClock() * 1000), HostNetworkClaims.versionMax)
    if batchVersion == nil { announce(&outbox) }
  }

  /// Until `endBatch`, claims within the allocation range are neither stored nor broadcast, since
  /// each announcement has all claims. Nothing may use those subnets before.
  package func beginBatch() { batchVersion = own.version }

  package func endBatch(_ outbox: inout EventOutbox) {
    if let batchVersion, batchVersion != own.version { announce(&outbox) }
    batchVersion = nil
  }

  private func announce(_ outbox: inout EventOutbox) {
    outbox.save([StoreChange(.networkClaims, "\(own.host)", own)])
    send(NetworkMessage(records: [own]), to: .everybody, &outbox)
    rebuild(&outbox)
  }

  private var unnamedAddresses: [IPv4Prefix] {
    let named: Set<IPv4Prefix> = table.subnets
    return usage.occupied(defaultSubnet: chooser.defaultSubnet).filter { !named.contains($0) }
  }

  // MARK: Claiming

  /// Advances the claim of a name. Call until the subnet is returned, or call `abandon`.
  ///
  /// A new subnet lies within `space`, the addresses of reachable hosts. Containers can therefore
  /// start at once, and two sides of a partition never choose the same subnet.
  package func claim(
    _ name: String, in space: [AddressRange], at now: MeshInstant, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) -> IPv4Prefix? {
    if let held = own.claims.first(where: { $0.name == name && $0.created != nil }) {
      return try claim(name, at: held.subnet, at: now, &outbox)
    }
    if let known = table.network(named: name)?.report.subnet, !chooser.range.covers(known) {
      guard try propose(name, at: known, at: now, &outbox) == nil else { return nil }
      return try claim(name, at: known, at: now, &outbox)
    }
    if claimAttempts[name]?.isJoining != nil { claimAttempts[name] = nil }
    let subnet: IPv4Prefix = try subnet(for: name, claimAttempts[name] ?? Attempt(), in: space)
    let pending: Set<PeerName> = try poll(
      NetworkClaim(name: name, subnet: subnet), at: now, &outbox)
    return pending.isEmpty ? try claim(name, at: subnet, at: now, &outbox) : nil
  }

  /// Publishes a proposal unless a lower peer has a conflicting one, and queries the peers.
  /// Returns those that the commit must wait for.
  private func poll(
    _ wanted: NetworkClaim, at now: MeshInstant, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) -> Set<PeerName> {
    var attempt: Attempt = claimAttempts[wanted.name] ?? Attempt()
    // Outside the range, equal proposals conflict too, as each host would create a ring.
    let isOutside: Bool = !chooser.range.covers(wanted.subnet)
    let rivals: Set<PeerName> = reachable.filter { peer in
      others[peer]?.claims.contains {
        $0.created == nil && ($0.conflicts(with: wanted) || isOutside && $0 == wanted)
      } == true
    }
    if rivals.contains(where: { $0 < own.host }) {
      abandon(wanted.name, &outbox)
      attempt.proposal = nil
    } else if attempt.proposal?.query.subnet != wanted.subnet {
      try add(wanted, &outbox)
      attempt.proposal = Proposal(
        query: .init(version: own.version, subnet: wanted.subnet),
        deadline: now.advanced(by: Self.answerTimeout))
      attempt.nextQuery = now
    }
    var pending: Set<PeerName> = rivals
    if let proposal = attempt.proposal, now < proposal.deadline || isOutside {
      pending.formUnion(reachable.subtracting(proposal.answered).subtracting([own.host]))
    }
    if attempt.nextQuery <= now {
      attempt.nextQuery = now.advanced(by: Self.queryInterval)
      let query = attempt.proposal?.query ?? NetworkMessage.Query(version: 0, subnet: wanted.subnet)
      // Within the range, the answer does not depend on this host's claims.
      let sent: [HostNetworkClaims] = batchVersion == nil || isOutside ? ownRecords : []
      for peer in pending.sorted() {
        send(NetworkMessage(records: sent, query: query), to: .peer(peer), &outbox)
      }
    }
    claimAttempts[wanted.name] = attempt
    nextPoll = min(nextPoll ?? attempt.nextQuery, attempt.nextQuery)
    return pending
  }

  private func subnet(
    for name: String, _ attempt: Attempt, in space: [AddressRange]
  ) throws(ControlPlaneError) -> IPv4Prefix {
    if let known = table.network(named: name) { return known.report.subnet }
    var taken: Set<IPv4Prefix> = attempt.occupied.union(unnamedAddresses).union(table.subnets)
    taken.formUnion(declared.values.compactMap(\.subnet))
    // Higher peers yield. An unreachable peer may have committed its proposal since.
    for record in validRecords where record.host <= own.host || !reachable.contains(record.host) {
      taken.formUnion(record.claims.filter { $0.name != name }.map(\.subnet))
    }
    if let proposed = attempt.proposal?.query.subnet, !taken.contains(where: proposed.intersects) {
      return proposed
    }
    guard let subnet = chooser.subnet(for: name, in: space, taken: taken) else {
      throw .refused(
        .limitReached,
        "the reachable hosts have no free subnet of \(chooser.range) for the network \(name): "
          + "remove unused networks (`weft networks`), or bring hosts back (`weft status ipam`)")
    }
    return subnet
  }

  /// Claims a given subnet without asking peers. If the network `exists` already, an overlap blocks
  /// its containers instead of failing. Otherwise `propose` must have succeeded.
  package func claim(
    _ name: String, at subnet: IPv4Prefix, exists: Bool = false, at now: MeshInstant,
    _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) -> IPv4Prefix {
    var claim = NetworkClaim(name: name, subnet: subnet)
    try check(claim, exists: exists)
    if !isCommitted(claim) {
      let known: NetworkTable.Network? = table.network(of: claim)
      let isOutside: Bool = !chooser.range.covers(subnet)
      let isNew: Bool = known == nil && !exists
      guard !isOutside || exists || claimAttempts[name]?.isAgreed == true else {
        throw refusal(of: claim, "the other hosts have not agreed; try again")
      }
      let earliest: Int = isOutside ? min(lastCreated, .max - 1) + 1 : .min
      let created: Int = known?.created ?? max(wallClock(), earliest)
      claim.created = created
      let wasProposed: Bool = !isOutside && claimAttempts[name]?.proposal?.query.subnet == subnet
      if known?.users.isChosen ?? wasProposed { claim.isChosen = true }
      try add(claim, &outbox)
      if isOutside { outbox.send(.ringWanted(.init(subnet, created: created), isNew: isNew)) }
      logger.info("network claimed", metadata: ["name": "\(name)", "subnet": "\(subnet)"])
    }
    claimAttempts[name] = nil
    if !usage.subnets.contains(subnet), !isDeclared(claim) {
      awaited[subnet] = now.advanced(by: Self.creationTimeout)
    }
    return subnet
  }

  private func isCommitted(_ claim: NetworkClaim) -> Bool {
    own.claims.contains { $0.name == claim.name && $0.subnet == claim.subnet && $0.created != nil }
  }

  private func check(_ claim: NetworkClaim, exists: Bool) throws(ControlPlaneError) {
    let (name, subnet) = (claim.name, claim.subnet)
    guard
      chooser.range.covers(subnet) && !subnet.covers(chooser.defaultSubnet)
        || subnet.isUsable(outside: chooser.range)
    else {
      throw .request(
        RequestValidationError(
          "the network \(name) cannot have \(subnet)",
          accepted: "a subnet of \(chooser.range) other than the default subnet, or one of unicast "
            + "addresses outside that range and 169.254.0.0/16, a /8 at most"))
    }
    if !exists, table.network(of: claim)?.report.state ?? .blocked == .blocked,
      let other = reports.first(where: { $0.name != name && $0.subnet.intersects(subnet) })
    {
      throw .refused(
        .subnetUnavailable,
        "\(subnet) overlaps the network \(other.name): create the network \(name) again with "
          + "another subnet, or with none")
    }
  }

  /// Replaces any proposal for the same name.
  private func add(_ claim: NetworkClaim, _ outbox: inout EventOutbox) throws(ControlPlaneError) {
    let kept: [NetworkClaim] = own.claims.filter { $0.name != claim.name || $0.created != nil }
    let total: Int = others.values.reduce(kept.count + 1) { $0 + 1 + $1.claims.count }
    guard kept.count < HostNetworkClaims.countMax, total < Self.itemCountMax else {
      throw .refused(
        .limitReached, "there are too many named networks; remove one (`weft networks`)")
    }
    publish(kept + [claim], &outbox)
    if !chooser.range.covers(claim.subnet) { endBatch(&outbox) }
  }

  /// Withdraws the proposal for a name, if any.
  package func abandon(_ name: String, _ outbox: inout EventOutbox) {
    claimAttempts[name] = nil
    let kept: [NetworkClaim] = own.claims.filter { $0.name != name || $0.created != nil }
    if kept != own.claims { publish(kept, &outbox) }
  }

  // MARK: Subnets outside the allocation range

  /// Advances the agreement on a given subnet, which only one outside the allocation range needs.
  /// Returns nil once `claim` may follow, and until then what it waits for.
  package func propose(
    _ name: String, at subnet: IPv4Prefix, at now: MeshInstant, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) -> String? {
    let wanted = NetworkClaim(name: name, subnet: subnet)
    guard !chooser.range.covers(subnet), !isCommitted(wanted) else { return nil }
    let isJoining: Bool = table.network(of: wanted) != nil
    try check(wanted, exists: false)
    if !isJoining { try checkNew(wanted) }
    if claimAttempts[name]?.isJoining != isJoining {
      if let route = route(subnet) {
        throw refusal(of: wanted, Self.objection(route: route, on: "this host"))
      }
      claimAttempts[name] = Attempt(isJoining: isJoining)
    }
    if let reason = claimAttempts[name]?.refusal { throw refusal(of: wanted, reason) }
    let pending: Set<PeerName> = try poll(wanted, at: now, &outbox).union(restarting)
    if !isJoining, let peer = pending.min() {
      return claimAttempts[name]?.objections[peer]
        ?? "\(title(peer)) does not confirm that it isolates the subnet; every connected host must "
        + "run weftd 0.5.0 or newer, with an allocation range"
    }
    if !isJoining,
      let host = absentClaimants({ $0.name == name && $0.subnet.intersects(subnet) }).first?.host
    {
      return "\(title(host)) is unreachable and may have this network; bring that host back, or "
        + "run `weft rmpeer \(host)` here if the host is gone for good"
    }
    if !isJoining, let other = occupant(of: subnet, besides: own.host) {
      return Self.objection(other, on: "this host")
    }
    // A joining host needs a majority too: the others may have replaced the network and its ring.
    let informed: Set<PeerName> = claimAttempts[name]?.proposal?.answered.union([own.host]) ?? []
    guard isMajority(informed) else {
      let absent: [String] = recentPeers().union(rangeOwners ?? []).subtracting(informed).sorted()
        .map(title)
      return "a subnet outside \(chooser.range) needs a majority of the hosts; bring back or "
        + "remove \(absent.abridged ?? "those that are missing") (`weft status ipam`)"
    }
    claimAttempts[name]?.isAgreed = true
    return nil
  }

  private func checkNew(_ claim: NetworkClaim) throws(ControlPlaneError) {
    if let other = table.network(named: claim.name)?.report {
      throw refusal(
        of: claim,
        "it has \(other.subnet) on \(other.hosts.abridged ?? ""); give that subnet, or remove the "
          + "network there first")
    }
    guard rings?.count ?? 0 < NetworkTable.ringCountMax else {
      throw refusal(
        of: claim,
        "\(NetworkTable.ringCountMax) networks lie outside \(chooser.range) already, which is the "
          + "limit; remove one (`weft networks`)")
    }
  }

  private func refusal(of claim: NetworkClaim, _ reason: String) -> ControlPlaneError {
    .refused(.subnetUnavailable, "the network \(claim.name) cannot have \(claim.subnet): \(reason)")
  }

  private static func objection(route: String, on host: String) -> String {
    "it overlaps \(route) on \(host); give another subnet, or none"
  }

  private static func objection(_ occupied: IPv4Prefix, on host: String) -> String {
    "\(host) knows other users of \(occupied) (`weft ps`, `weft networks`); give another subnet, "
      + "or none"
  }

  /// Returns a subnet that overlaps `subnet`, and that is in use here or claimed by another host
  /// than the proposer.
  private func occupant(of subnet: IPv4Prefix, besides proposer: PeerName) -> IPv4Prefix? {
    let claimed: [IPv4Prefix] = validRecords.filter { $0.host != proposer }.flatMap(\.claims)
      .map(\.subnet)
    return (usage.interfaceSubnets + claimed).first(where: subnet.intersects)
  }

  /// Returns the records of unreachable hosts with a matching claim or proposal, sorted by host.
  ///
  /// Such a host may have committed, or obtained its first addresses, just after it was cut off. A
  /// second ring for the network would then give out the same addresses. Unlike `validRecords`, the
  /// result therefore has expired proposals, and hosts that own no addresses.
  private func absentClaimants(_ matches: (NetworkClaim) -> Bool) -> [HostNetworkClaims] {
    others.values.filter {
      !reachable.contains($0.host) && $0.claims.contains(where: matches)
        && (counts($0.host) || !hasDeparted($0.host))
    }.sorted { $0.host < $1.host }
  }

  /// Whether these are most of the hosts that own addresses. The lowest name breaks a tie.
  ///
  /// An absent owner may have made other hosts owners meanwhile, so those hosts then count too.
  private func isMajority(_ hosts: Set<PeerName>) -> Bool {
    func areMost(of voters: Set<PeerName>) -> Bool {
      let hasLowest: Bool = voters.min().map(hosts.contains) ?? false
      return 2 * voters.intersection(hosts).count + (hasLowest ? 1 : 0) > voters.count
    }
    guard let owners = rangeOwners, areMost(of: owners) else { return false }
    return owners.isSubset(of: hosts) || areMost(of: owners.union(recentPeers()).union([own.host]))
  }

  /// Answers once the forwarding tables isolate the subnet.
  private func answer(
    outside query: NetworkMessage.Query, of peer: PeerName, _ outbox: inout EventOutbox
  ) {
    // Gossip omits some of these records. Only a host that would create a ring needs them.
    let absent: [HostNetworkClaims] =
      table.subnets.contains(query.subnet)
      ? [] : absentClaimants { $0.subnet.intersects(query.subnet) }
    let expected: Set<PeerName> = absent.isEmpty ? [] : recentPeers().union(rangeOwners ?? [])
    let answer = NetworkMessage(
      records: ownRecords + absent.filter { expected.contains($0.host) }, answered: query,
      occupied: occupant(of: query.subnet, besides: peer),
      isolates: isolatedSubnets.contains(query.subnet),
      route: query.version == 0 ? nil : route(query.subnet),
      ringCreated: ringCreated(of: query.subnet))
    guard let payload = try? JSONCoding.compact(answer) else { return }
    outbox.sendOncePublished(.peers(.sendGossip(Self.channel, Array(payload), to: .peer(peer))))
  }

  private func ringCreated(of subnet: IPv4Prefix) -> Int? {
    rings?.first { $0.subnet == subnet }?.created
  }

  /// Whether an answer accepts the proposal for `name`. If not, records why.
  private func isConsent(_ answer: NetworkMessage, of peer: PeerName, to name: String) -> Bool {
    if answer.isolates == nil {
      claimAttempts[name]?.refusal =
        "\(title(peer)) runs a version before 0.5.0, which cannot isolate a subnet outside "
        + "\(chooser.range); upgrade that host, or give no subnet"
    } else if let route = answer.route {
      claimAttempts[name]?.refusal = Self.objection(
        route: String(route.prefix(128)), on: title(peer))
    }
    claimAttempts[name]?.objections[peer] = answer.occupied.map {
      Self.objection($0, on: title(peer))
    }
    return answer.isolates == true && answer.route == nil && answer.occupied == nil
  }

  /// The rings of this host's networks.
  private var ownRings: [SubnetRingID] {
    (rings ?? []).filter { ring in
      own.claims.contains { $0.subnet == ring.subnet && $0.created != nil }
    }
  }

  /// Call every second.
  private func maintainRings(_ outbox: inout EventOutbox) {
    let ownRings: [SubnetRingID] = ownRings
    let peers: Set<PeerName> = ownRings.isEmpty ? [] : reachable.subtracting([own.host])
    for peer in confirmations.advance(with: peers) {
      let query = ownRings.first.map { NetworkMessage.Query(version: 0, subnet: $0.subnet) }
      send(NetworkMessage(records: [], query: query), to: .peer(peer), &outbox)
    }
    // A network that was created twice must keep the older ring after that ring's hosts are gone.
    var claims: [NetworkClaim] = own.claims
    for index in claims.indices where claims[index].created != nil {
      let ring: SubnetRingID? = ownRings.first { $0.subnet == claims[index].subnet }
      if let ring, table.network(of: claims[index])?.created == ring.created {
        claims[index].created = ring.created
      }
    }
    if claims != own.claims { publish(claims, &outbox) }
    // A ring is lost with the stores of all hosts that had it.
    let before: [SubnetRingID: Int] = secondsInCharge
    secondsInCharge = [:]
    for ring in ownRings where isInCharge(of: ring.subnet) {
      let seconds: Int = before[ring, default: 0] + 1
      secondsInCharge[ring] = seconds
      if seconds == 1 || seconds == Self.ringTimeout {
        outbox.send(.ringWanted(ring, isNew: seconds > 1))
      }
    }
  }

  /// Whether this is the lowest of a network's hosts, and reaches all of them and a majority.
  private func isInCharge(of subnet: IPv4Prefix) -> Bool {
    isMajority(reachable.union([own.host])) && absentClaimants { $0.subnet == subnet }.isEmpty
      && others.values.allSatisfy { record in
        !record.claims.contains { $0.subnet == subnet } || !counts(record.host)
          || record.host > own.host && reachable.contains(record.host)
      }
  }

  // MARK: Releasing

  package func setDockerSubnets(
    _ subnets: [IPv4Prefix], at now: MeshInstant, _ outbox: inout EventOutbox
  ) {
    usage.docker = subnets
    releaseUnused(at: now, &outbox)
  }

  /// Keeps the claims that match these requests, and releases those that only `ended` ones kept.
  package func setDeclared(
    _ requests: [NetworkRequest], ended: Set<String>, at now: MeshInstant,
    _ outbox: inout EventOutbox
  ) {
    declared = Dictionary(requests.map { ($0.name, $0) }) { $1 }
    for claim in own.claims where ended.contains(claim.name) { awaited[claim.subnet] = nil }
    for name in ended { claimAttempts[name] = nil }
    if !ended.isEmpty { releaseUnused(at: now, &outbox) }
  }

  /// A declaration without a subnet follows the older part of a split network.
  private func isDeclared(_ claim: NetworkClaim) -> Bool {
    guard let request: NetworkRequest = declared[claim.name] else { return false }
    return request.subnet.map { $0 == claim.subnet } ?? !table.splitSubnets.contains(claim.subnet)
  }

  /// The subnet of each network that this host has claimed as its files declare it.
  package var declaredSubnets: [String: IPv4Prefix] {
    Dictionary(
      own.claims.filter { $0.created != nil && isDeclared($0) }.map { ($0.name, $0.subnet) }
    ) { $1 }
  }

  package var podmanNetworks: [String] { Array(usage.podman.keys) }

  /// Records a podman network's subnet, or the network's removal if nil.
  package func setPodmanSubnet(
    _ subnet: IPv4Prefix?, of network: String, at now: MeshInstant, _ outbox: inout EventOutbox
  ) {
    guard usage.podman[network] != subnet else { return }
    usage.podman[network] = subnet
    outbox.save([StoreChange(.podmanNetwork, network, subnet)])
    releaseUnused(at: now, &outbox)
  }

  private func releaseUnused(at now: MeshInstant, _ outbox: inout EventOutbox) {
    guard !own.claims.isEmpty else { return }
    let used: Set<IPv4Prefix> = usage.subnets
    awaited = awaited.filter { now < $1 && !used.contains($0) }
    let kept: [NetworkClaim] = own.claims.filter {
      $0.created == nil
        ? claimAttempts[$0.name] != nil
        : used.contains($0.subnet) || awaited[$0.subnet] != nil || isDeclared($0)
    }
    guard kept.count < own.claims.count else { return }
    for claim in own.claims where !kept.contains(claim) {
      logger.info("network released", metadata: ["name": "\(claim.name)"])
    }
    publish(kept, &outbox)
  }

  /// Whether `announceEndedNetworks` may have work.
  package var hasReleasedNetworks: Bool { !released.isEmpty }

  /// Announces, once, the networks that neither a host nor a service uses any more.
  package func announceEndedNetworks(_ outbox: inout EventOutbox) {
    let due: Set<IPv4Prefix> = released.filter { !usage.hasService(in: $0) }
    released.subtract(due)
    if !due.isEmpty { outbox.send(.hostAddresses(.networksEnded(due.subtracting(usage.subnets)))) }
  }

  // MARK: Reports

  package var reports: [NetworkReport] {
    table.networks.map(\.report).sorted { $0.name < $1.name }
  }

  /// Returns the network that further hosts join, with its creation time in Unix seconds.
  package func network(named name: String) -> (subnet: IPv4Prefix, created: Int)? {
    table.network(named: name).map { ($0.report.subnet, $0.created) }
  }

  /// The subnets that any host has claimed, known as soon as the store is read.
  package var claimedSubnets: [IPv4Prefix] {
    ([own] + others.values + granted).flatMap(\.claims).map(\.subnet)
  }

  package var problems: [Problem] {
    var problems: [Problem] = table.problems
    for network in collisions.isEmpty ? [] : reports {
      guard let route = collisions[network.subnet] else { continue }
      problems.append(
        Problem(
          .networkOverlapsRoute,
          "the subnet \(network.subnet) of the network \(network.name) overlaps \(route) on this "
            + "host, which keeps the route and takes no address in the network: remove the route, "
            + "or create the network again with another subnet"))
    }
    if let hosts = confirmations.overdue.map(title).abridged,
      let subnets = ownRings.map({ "\($0.subnet)" }).abridged
    {
      problems.append(
        Problem(
          .peerOutdated,
          "containers in \(subnets) can reach all containers on \(hosts), where subnets outside "
            + "\(chooser.range) are not isolated: run weftd 0.5.0 or newer there, with an "
            + "allocation range"))
    }
    return problems
  }
}
