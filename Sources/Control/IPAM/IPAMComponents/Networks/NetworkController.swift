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
package final class NetworkController: Component {
  package static var channels: [GossipChannel] { [NetworkDirectory.channel] }

  private let logger: Logger
  private let directory: NetworkDirectory
  private var negotiator: ClaimNegotiator
  private var rings: SubnetRingKeeper
  private var retention = ClaimRetention()
  /// This host's routes that overlap a subnet, by subnet.
  private var collisions: [IPv4Prefix: String] = [:]

  package init(
    _ settings: AddressAllocator.Settings, name: PeerName, nickname: String, saved: SavedNetworks,
    logger: Logger, at now: MeshInstant, wallClock: @escaping () -> Int,
    route: @escaping (IPv4Prefix) -> String?, title: @escaping (PeerName) -> String,
    recentPeers: @escaping () -> Set<PeerName>, hasDeparted: @escaping (PeerName) -> Bool
  ) {
    self.logger = logger
    directory = NetworkDirectory(
      saved.records, nickname: nickname,
      chooser: SubnetChooser(range: settings.range, defaultSubnet: settings.defaultSubnet),
      voters: NetworkVoters(
        localPeer: name, title: title, recentPeers: recentPeers, hasDeparted: hasDeparted),
      wallClock: wallClock, route: route)
    negotiator = ClaimNegotiator(directory, logger)
    rings = SubnetRingKeeper(directory)
    retention.usage.podman = saved.podman
    for claim in directory.own.claims { retention.expectUse(of: claim.subnet, at: now) }
  }

  private var witness: ProposalWitness {
    ProposalWitness(directory: directory, usage: retention.usage)
  }

  // MARK: Events

  package var deadline: MeshInstant? { negotiator.nextPoll }

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    retention.usage.handle(event)
    switch event {
    case .gossipDelivered(let message) where message.channel == NetworkDirectory.channel:
      receive(message, &outbox)
    case .stateWanted(NetworkDirectory.channel, let recipients):
      directory.sendState(to: recipients, &outbox)
    case .digestWanted(NetworkDirectory.channel):
      outbox.send(.peers(.digest(NetworkDirectory.channel, directory.digest)))
    case .grants(let hosts): directory.setGrants(hosts, &outbox)
    case .presence(let change):
      rings.apply(change)
      directory.apply(change, &outbox)
    case .due: negotiator.advance(to: now)
    case .configured: directory.rebuild(&outbox)
    case .routeCollisions(let routes): collisions = routes
    case .second:
      releaseUnused(at: now, &outbox)
      rings.tick(&outbox)
      directory.expireProposals(at: now, &outbox)
    case .minute: directory.sweep(&outbox)
    default: break
    }
  }

  package func setPeerUIDs(_ uids: [PeerName: UInt64]) { rings.confirmations.setUIDs(uids) }

  private func receive(_ gossip: GossipMessage, _ outbox: inout EventOutbox) {
    guard let message = try? JSONCoding.decode(NetworkMessage.self, from: Data(gossip.payload)),
      message.records.allSatisfy(\.isValid)
    else { return outbox.send(.peers(.refuse(gossip, problem: "invalid network claims"))) }
    let news: [HostNetworkClaims] = directory.merge(message.records, &outbox)
    switch gossip.way {
    // A unicast may have brought the same records first, but not to the hosts further down.
    case .broadcast: directory.send(message, to: gossip.onward, &outbox)
    case .gossip:
      if !news.isEmpty { directory.send(.init(records: news), to: gossip.onward, &outbox) }
    case .unicast:
      witness.answer(message, of: gossip.source, &outbox)
      guard message.answered != nil, !directory.voters.isAbsent(gossip.source) else { return }
      if message.isolates != nil { rings.confirmations.confirm(gossip.source) }
      negotiator.record(message, of: gossip.source)
    }
  }

  // MARK: Claiming

  /// Advances the claim of a name. Call until the subnet is returned, or call `abandon`.
  ///
  /// A new subnet lies within `space`, the addresses of reachable hosts. Containers can therefore
  /// start at once, and two sides of a partition never choose the same subnet.
  package func claim(
    _ name: String, in space: [AddressRange], at now: MeshInstant, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) -> IPv4Prefix? {
    if let held = directory.own.claims.first(where: { $0.name == name && $0.created != nil }) {
      return try claim(name, at: held.subnet, at: now, &outbox)
    }
    if let known = directory.table.network(named: name)?.report.subnet,
      !directory.chooser.range.covers(known)
    {
      guard try propose(name, at: known, at: now, &outbox) == nil else { return nil }
      return try claim(name, at: known, at: now, &outbox)
    }
    let used: [IPv4Prefix] =
      witness.unnamedAddresses + retention.declared.values.compactMap(\.subnet)
    guard let subnet = try negotiator.choose(for: name, in: space, avoiding: used, at: now, &outbox)
    else { return nil }
    return try claim(name, at: subnet, at: now, &outbox)
  }

  /// Claims a given subnet without asking peers. If the network `exists` already, an overlap blocks
  /// its containers instead of failing. Otherwise `propose` must have succeeded.
  package func claim(
    _ name: String, at subnet: IPv4Prefix, exists: Bool = false, at now: MeshInstant,
    _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) -> IPv4Prefix {
    let claim = NetworkClaim(name: name, subnet: subnet)
    try negotiator.commit(claim, exists: exists, &outbox)
    if !retention.usage.subnets.contains(subnet), !isDeclared(claim) {
      retention.expectUse(of: subnet, at: now)
    }
    return subnet
  }

  /// See `ClaimNegotiator.propose`.
  package func propose(
    _ name: String, at subnet: IPv4Prefix, at now: MeshInstant, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) -> String? {
    try negotiator.propose(name, at: subnet, witness: witness, at: now, &outbox)
  }

  package func abandon(_ name: String, _ outbox: inout EventOutbox) {
    negotiator.abandon(name, &outbox)
  }

  /// See `NetworkDirectory.beginBatch`.
  package func beginBatch() { directory.beginBatch() }

  package func endBatch(_ outbox: inout EventOutbox) { directory.endBatch(&outbox) }

  // MARK: Releasing

  package func setDockerSubnets(
    _ subnets: [IPv4Prefix], at now: MeshInstant, _ outbox: inout EventOutbox
  ) {
    retention.usage.docker = subnets
    releaseUnused(at: now, &outbox)
  }

  /// Keeps the claims that match these requests, and releases those that only `ended` ones kept.
  package func setDeclared(
    _ requests: [NetworkRequest], ended: Set<String>, at now: MeshInstant,
    _ outbox: inout EventOutbox
  ) {
    retention.declare(requests, ending: directory.own.claims.filter { ended.contains($0.name) })
    negotiator.cancel(ended)
    if !ended.isEmpty { releaseUnused(at: now, &outbox) }
  }

  private func isDeclared(_ claim: NetworkClaim) -> Bool {
    retention.isDeclared(claim, in: directory.table)
  }

  /// The subnet of each network that this host has claimed as its files declare it.
  package var declaredSubnets: [String: IPv4Prefix] {
    Dictionary(
      directory.own.claims.filter { $0.created != nil && isDeclared($0) }.map {
        ($0.name, $0.subnet)
      }
    ) { $1 }
  }

  package var podmanNetworks: [String] { Array(retention.usage.podman.keys) }

  /// Records a podman network's subnet, or the network's removal if nil.
  package func setPodmanSubnet(
    _ subnet: IPv4Prefix?, of network: String, at now: MeshInstant, _ outbox: inout EventOutbox
  ) {
    guard retention.usage.podman[network] != subnet else { return }
    retention.usage.podman[network] = subnet
    outbox.save([StoreChange(.podmanNetwork, network, subnet)])
    releaseUnused(at: now, &outbox)
  }

  private func releaseUnused(at now: MeshInstant, _ outbox: inout EventOutbox) {
    guard !directory.own.claims.isEmpty else { return }
    let needed: Set<IPv4Prefix> = retention.neededSubnets(at: now)
    let kept: [NetworkClaim] = directory.own.claims.filter {
      $0.created == nil
        ? negotiator.isClaiming($0.name)
        : needed.contains($0.subnet) || isDeclared($0)
    }
    guard kept.count < directory.own.claims.count else { return }
    for claim in directory.own.claims where !kept.contains(claim) {
      logger.info("network released", metadata: ["name": "\(claim.name)"])
    }
    directory.publish(kept, &outbox)
  }

  /// Whether `announceEndedNetworks` may have work.
  package var hasReleasedNetworks: Bool { !directory.released.isEmpty }

  /// Announces, once, the networks that neither a host nor a service uses any more.
  package func announceEndedNetworks(_ outbox: inout EventOutbox) {
    let due: Set<IPv4Prefix> = directory.takeReleased { !retention.usage.hasService(in: $0) }
    if !due.isEmpty {
      outbox.send(.hostAddresses(.networksEnded(due.subtracting(retention.usage.subnets))))
    }
  }

  // MARK: Reports

  package var reports: [NetworkReport] { directory.reports }

  /// Returns the network that further hosts join, with its creation time in Unix seconds.
  package func network(named name: String) -> (subnet: IPv4Prefix, created: Int)? {
    directory.table.network(named: name).map { ($0.report.subnet, $0.created) }
  }

  /// Returns the other hosts, present or away, that claim the network which further hosts join.
  package func otherHosts(ofNetwork name: String) -> [PeerName] {
    directory.table.network(named: name)?.users.hosts.filter { $0 != directory.own.host } ?? []
  }

  /// The subnets that any host has claimed, known as soon as the store is read.
  package var claimedSubnets: [IPv4Prefix] { directory.claimedSubnets }

  package var problems: [Problem] {
    var problems: [Problem] = directory.table.problems
    for network in collisions.isEmpty ? [] : reports {
      guard let route = collisions[network.subnet] else { continue }
      problems.append(
        Problem(
          .networkOverlapsRoute,
          "the subnet \(network.subnet) of the network \(network.name) overlaps \(route) on this "
            + "host, which keeps the route and takes no address in the network: remove the route, "
            + "or create the network again with another subnet"))
    }
    return problems + [rings.problem].compactMap(\.self)
  }

  /// Returns a clause that names the unreachable hosts whose addresses or votes may be missing.
  package var adviceAboutAbsentHosts: String {
    directory.voters.advice(about: directory.voters.all)
  }
}
