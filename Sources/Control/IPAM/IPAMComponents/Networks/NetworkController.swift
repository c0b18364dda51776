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
  }

  private let chooser: SubnetChooser
  private let logger: Logger
  /// Returns the Unix time in seconds.
  private let wallClock: () -> Int
  private var own: HostNetworkClaims
  private var others: [PeerName: HostNetworkClaims] = [:]
  private var reachable: Set<PeerName> = []
  /// The peers that own addresses, whose claims count even while unreachable; nil until known.
  private var rangeOwners: Set<PeerName>?
  private var table = NetworkTable()
  private var usage = LocalSubnetUsage()
  private var claimAttempts: [String: Attempt] = [:]
  /// The subnets claimed here that nothing uses yet, each with the expiry of the claim.
  private var awaited: [IPv4Prefix: MeshInstant] = [:]
  /// The subnets that the last host has released since `takeObsoleteHostAddresses`.
  private var released: Set<IPv4Prefix> = []

  package init(
    _ settings: AddressAllocator.Settings, name: PeerName, nickname: String, saved: SavedNetworks,
    logger: Logger, at now: MeshInstant, wallClock: @escaping () -> Int
  ) {
    chooser = SubnetChooser(range: settings.range, defaultSubnet: settings.defaultSubnet)
    (self.logger, self.wallClock) = (logger, wallClock)
    for record in saved.records { others[record.host] = record }
    own = others.removeValue(forKey: name) ?? HostNetworkClaims(host: name, nickname: nickname)
    own.nickname = nickname
    usage.podman = saved.podman
    for claim in own.claims { awaited[claim.subnet] = now.advanced(by: Self.creationTimeout) }
  }

  // MARK: Events

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    usage.handle(event)
    switch event {
    case .gossipDelivered(let message) where message.channel == Self.channel:
      receive(message, &outbox)
    case .stateWanted(Self.channel, let recipients):
      let wanted: [HostNetworkClaims] = records.filter { recipients.lacks(Self.hash($0).bucket) }
      if !wanted.isEmpty { send(NetworkMessage(records: wanted), to: recipients, &outbox) }
    case .digestWanted(Self.channel): outbox.send(.peers(.digest(Self.channel, digest)))
    case .peersFound(let peers):
      reachable.formUnion(peers)
      if peers.contains(where: { others[$0] != nil }) { rebuild(&outbox) }
    case .peersForgotten(let peers), .peersRestarting(let peers):
      reachable.subtract(peers)
      if peers.contains(where: { others[$0] != nil }) { rebuild(&outbox) }
    case .configured where !records.isEmpty: rebuild(&outbox)
    case .second: releaseUnused(at: now, &outbox)
    case .minute:
      for host in others.keys where !counts(host) {
        others[host] = nil
        outbox.save([StoreChange(.networkClaims, "\(host)", HostNetworkClaims?.none)])
      }
    default: break
    }
  }

  package func setRangeOwners(_ owners: Set<PeerName>, _ outbox: inout EventOutbox) {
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

  private func rebuild(_ outbox: inout EventOutbox) {
    let (before, records) = (table.subnets, records)
    table = NetworkTable(records)
    released = released.union(before).subtracting(table.subnets)
    let blocked: [NetworkReport] = table.networks.map(\.report).filter { network in
      network.state == .blocked
        && own.claims.contains { $0.name == network.name && $0.subnet == network.subnet }
    }
    outbox.send(.reservedSubnets(Set(records.flatMap(\.claims).map(\.subnet))))
    outbox.send(.blockedSubnets(Set(blocked.map(\.subnet))))
  }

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
      if let query = message.query {
        let occupied: IPv4Prefix? = unnamedAddresses.first(where: query.subnet.intersects)
        let answer = NetworkMessage(records: ownRecords, answered: query, occupied: occupied)
        send(answer, to: .peer(gossip.source), &outbox)
      }
      guard let query = message.answered, reachable.contains(gossip.source),
        let name = claimAttempts.first(where: { $1.proposal?.query == query })?.key,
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
    var attempt: Attempt = claimAttempts[name] ?? Attempt()
    let wanted = NetworkClaim(name: name, subnet: try subnet(for: name, attempt, in: space))
    let rivals: Set<PeerName> = reachable.filter { peer in
      others[peer]?.claims.contains { $0.created == nil && $0.conflicts(with: wanted) } == true
    }
    if rivals.contains(where: { $0 < own.host }) {
      abandon(name, &outbox)
      attempt.proposal = nil
    } else if attempt.proposal?.query.subnet != wanted.subnet {
      try add(wanted, &outbox)
      attempt.proposal = Proposal(
        query: .init(version: own.version, subnet: wanted.subnet),
        deadline: now.advanced(by: Self.answerTimeout))
      attempt.nextQuery = now
    }
    var pending: Set<PeerName> = rivals
    if let proposal = attempt.proposal, now < proposal.deadline {
      pending.formUnion(reachable.subtracting(proposal.answered).subtracting([own.host]))
    }
    if pending.isEmpty { return try claim(name, at: wanted.subnet, at: now, &outbox) }
    if attempt.nextQuery <= now {
      attempt.nextQuery = now.advanced(by: Self.queryInterval)
      let query = attempt.proposal?.query ?? NetworkMessage.Query(version: 0, subnet: wanted.subnet)
      for peer in pending.sorted() {
        send(NetworkMessage(records: ownRecords, query: query), to: .peer(peer), &outbox)
      }
    }
    claimAttempts[name] = attempt
    return nil
  }

  private func subnet(
    for name: String, _ attempt: Attempt, in space: [AddressRange]
  ) throws(ControlPlaneError) -> IPv4Prefix {
    if let known = table.network(named: name) { return known.report.subnet }
    var taken: Set<IPv4Prefix> = attempt.occupied.union(unnamedAddresses).union(table.subnets)
    // Higher peers yield. An unreachable peer may have committed its proposal since.
    for record in records where record.host <= own.host || !reachable.contains(record.host) {
      taken.formUnion(record.claims.filter { $0.name != name }.map(\.subnet))
    }
    if let proposed = attempt.proposal?.query.subnet, !taken.contains(where: proposed.intersects) {
      return proposed
    }
    guard let subnet = chooser.subnet(for: name, in: space, taken: taken) else {
      throw .alreadyAttached(
        "the reachable hosts have no free subnet of \(chooser.range) for the network \(name): "
          + "remove unused networks (`weft networks`), or bring hosts back (`weft status ipam`)")
    }
    return subnet
  }

  /// Claims a given subnet without asking peers. If the network `exists` already, an overlap blocks
  /// its containers instead of failing.
  package func claim(
    _ name: String, at subnet: IPv4Prefix, exists: Bool = false, at now: MeshInstant,
    _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) -> IPv4Prefix {
    guard chooser.range.covers(subnet), !subnet.covers(chooser.defaultSubnet) else {
      throw .request(
        RequestValidationError(
          "the network \(name) cannot have \(subnet)",
          accepted: "a subnet of \(chooser.range) other than the default subnet"))
    }
    var claim = NetworkClaim(name: name, subnet: subnet)
    let known: NetworkTable.Network? = table.network(of: claim)
    if !exists, known?.report.state ?? .blocked == .blocked,
      let other = reports.first(where: { $0.name != name && $0.subnet.intersects(subnet) })
    {
      throw .alreadyAttached(
        "\(subnet) overlaps the network \(other.name): create the network \(name) again with "
          + "another subnet, or with none")
    }
    if !own.claims.contains(where: { $0.name == name && $0.subnet == subnet && $0.created != nil })
    {
      claim.created = known?.created ?? wallClock()
      try add(claim, &outbox)
      logger.info("network claimed", metadata: ["name": "\(name)", "subnet": "\(subnet)"])
    }
    claimAttempts[name] = nil
    if !usage.subnets.contains(subnet) { awaited[subnet] = now.advanced(by: Self.creationTimeout) }
    return subnet
  }

  /// Replaces any proposal for the same name.
  private func add(_ claim: NetworkClaim, _ outbox: inout EventOutbox) throws(ControlPlaneError) {
    let kept: [NetworkClaim] = own.claims.filter { $0.name != claim.name || $0.created != nil }
    let total: Int = others.values.reduce(kept.count + 1) { $0 + 1 + $1.claims.count }
    guard kept.count < HostNetworkClaims.countMax, total < Self.itemCountMax else {
      throw .alreadyAttached("there are too many named networks; remove one (`weft networks`)")
    }
    publish(kept + [claim], &outbox)
  }

  /// Withdraws the proposal for a name, if any.
  package func abandon(_ name: String, _ outbox: inout EventOutbox) {
    claimAttempts[name] = nil
    let kept: [NetworkClaim] = own.claims.filter { $0.name != name || $0.created != nil }
    if kept != own.claims { publish(kept, &outbox) }
  }

  // MARK: Releasing

  package func setDockerSubnets(
    _ subnets: [IPv4Prefix], at now: MeshInstant, _ outbox: inout EventOutbox
  ) {
    usage.docker = subnets
    releaseUnused(at: now, &outbox)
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
        ? claimAttempts[$0.name] != nil : used.contains($0.subnet) || awaited[$0.subnet] != nil
    }
    guard kept.count < own.claims.count else { return }
    for claim in own.claims where !kept.contains(claim) {
      logger.info("network released", metadata: ["name": "\(claim.name)"])
    }
    publish(kept, &outbox)
  }

  /// Returns, once, the host's addresses in networks that no host has any more.
  package func takeObsoleteHostAddresses() -> [IPv4Prefix] {
    // A published service would expose the host again.
    let due: Set<IPv4Prefix> = released.filter { !usage.hasService(in: $0) }
    released.subtract(due)
    return due.isEmpty ? [] : usage.hostAddresses(in: due.subtracting(usage.subnets))
  }

  // MARK: Reports

  package var reports: [NetworkReport] {
    table.networks.map(\.report).sorted { $0.name < $1.name }
  }

  /// The subnets that any host has claimed, known as soon as the store is read.
  package var claimedSubnets: [IPv4Prefix] {
    ([own] + others.values).flatMap(\.claims).map(\.subnet)
  }

  package var problems: [String] { table.problems }
}
