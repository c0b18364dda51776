// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import IPAM
internal import IPAMAPI
internal import Inet
internal import Logging
internal import Mesh

/// Takes this host's network claims from the proposal to the commit.
///
/// A host proposes a subnet, fetches the claims of all reachable peers, and commits if none
/// conflicts. Of two concurrent proposers, at least one therefore sees the other.
///
/// A subnet outside the allocation range has an address ring of its own, which the first host
/// creates. That host needs the consent of all reachable peers, and they must be a majority.
struct ClaimNegotiator {
  /// Weave Net routers and older versions never answer.
  private static let answerTimeout: Duration = .seconds(3)
  private static let queryInterval: Duration = .milliseconds(250)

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

  private let directory: NetworkDirectory
  private let logger: Logger
  private var claimAttempts: [String: Attempt] = [:]
  /// When a waiting request must advance its attempt even if no peer has answered.
  private(set) var nextPoll: MeshInstant?

  init(_ directory: NetworkDirectory, _ logger: Logger) {
    (self.directory, self.logger) = (directory, logger)
  }

  private var chooser: SubnetChooser { directory.chooser }
  private var own: HostNetworkClaims { directory.own }
  private var table: NetworkTable { directory.table }
  private var voters: NetworkVoters { directory.voters }

  func isClaiming(_ name: String) -> Bool { claimAttempts[name] != nil }

  /// Ends attempts, and leaves it to the caller to withdraw their proposals.
  mutating func cancel(_ names: Set<String>) { for name in names { claimAttempts[name] = nil } }

  mutating func advance(to now: MeshInstant) { if nextPoll ?? now <= now { nextPoll = nil } }

  mutating func record(_ answer: NetworkMessage, of peer: PeerName) {
    guard let query: NetworkMessage.Query = answer.answered,
      let name = claimAttempts.first(where: { $1.proposal?.query == query })?.key
    else { return }
    // A host with outdated records would revive a ring that has ended.
    if let theirs = answer.ringCreated, let ours = directory.ringCreated(of: query.subnet),
      theirs != ours
    {
      let objection: String =
        "\(voters.title(peer)) knows another network with that subnet (`weft networks`); try again"
      claimAttempts[name]?.objections[peer] = objection
      return
    }
    guard claimAttempts[name]?.isJoining != false || isConsent(answer, of: peer, to: name),
      claimAttempts[name]?.proposal?.answered.insert(peer).inserted == true
    else { return }
    claimAttempts[name]?.objections[peer] = nil
    if let occupied = answer.occupied { claimAttempts[name]?.occupied.insert(occupied) }
  }

  /// Advances the choice of a subnet within `space`. Returns the subnet once it may be committed.
  mutating func choose(
    for name: String, in space: [AddressRange], avoiding used: [IPv4Prefix], at now: MeshInstant,
    _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) -> IPv4Prefix? {
    if claimAttempts[name]?.isJoining != nil { claimAttempts[name] = nil }
    let subnet: IPv4Prefix = try subnet(
      for: name, claimAttempts[name] ?? Attempt(), in: space, avoiding: used)
    let pending: Set<PeerName> = try poll(
      NetworkClaim(name: name, subnet: subnet), at: now, &outbox)
    return pending.isEmpty ? subnet : nil
  }

  /// Publishes a proposal unless a lower peer has a conflicting one, and queries the peers.
  /// Returns those that the commit must wait for.
  private mutating func poll(
    _ wanted: NetworkClaim, at now: MeshInstant, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) -> Set<PeerName> {
    var attempt: Attempt = claimAttempts[wanted.name] ?? Attempt()
    // Outside the range, equal proposals conflict too, as each host would create a ring.
    let isOutside: Bool = !chooser.range.covers(wanted.subnet)
    let rivals: Set<PeerName> = voters.reachable.filter { peer in
      directory.others[peer]?.claims.contains {
        $0.created == nil && ($0.conflicts(with: wanted) || isOutside && $0 == wanted)
      } == true
    }
    if rivals.contains(where: { $0 < own.host }) {
      abandon(wanted.name, &outbox)
      attempt.proposal = nil
    } else if attempt.proposal?.query.subnet != wanted.subnet {
      try directory.add(wanted, &outbox)
      attempt.proposal = Proposal(
        query: .init(version: own.version, subnet: wanted.subnet),
        deadline: now.advanced(by: Self.answerTimeout))
      attempt.nextQuery = now
    }
    var pending: Set<PeerName> = rivals
    if let proposal = attempt.proposal, now < proposal.deadline || isOutside {
      pending.formUnion(voters.reachable.subtracting(proposal.answered).subtracting([own.host]))
    }
    if attempt.nextQuery <= now {
      attempt.nextQuery = now.advanced(by: Self.queryInterval)
      let query = attempt.proposal?.query ?? NetworkMessage.Query(version: 0, subnet: wanted.subnet)
      // Within the range, the answer does not depend on this host's claims.
      let sent: [HostNetworkClaims] = !directory.isInBatch || isOutside ? directory.ownRecords : []
      for peer in pending.sorted() {
        directory.send(
          NetworkMessage(records: sent, query: query, heedsAbsent: true), to: .peer(peer), &outbox)
      }
    }
    claimAttempts[wanted.name] = attempt
    nextPoll = min(nextPoll ?? attempt.nextQuery, attempt.nextQuery)
    return pending
  }

  private func subnet(
    for name: String, _ attempt: Attempt, in space: [AddressRange], avoiding used: [IPv4Prefix]
  ) throws(ControlPlaneError) -> IPv4Prefix {
    if let known = table.network(named: name) { return known.report.subnet }
    var taken: Set<IPv4Prefix> = attempt.occupied.union(used).union(table.subnets)
    // Higher peers yield. An unreachable peer may have committed its proposal since.
    for record in directory.validRecords
    where record.host <= own.host || !voters.reachable.contains(record.host) {
      taken.formUnion(record.claims.filter { $0.name != name }.map(\.subnet))
    }
    if let proposed = attempt.proposal?.query.subnet, !taken.contains(where: proposed.intersects) {
      return proposed
    }
    guard let subnet = chooser.subnet(for: name, in: space, taken: taken) else {
      throw .refused(
        .limitReached,
        "the reachable hosts have no free subnet of \(chooser.range) for the network \(name): "
          + "remove unused networks (`weft networks`)" + voters.advice(about: voters.all))
    }
    return subnet
  }

  /// Commits a claim. Outside the allocation range, it must be agreed unless it `exists`.
  mutating func commit(
    _ wanted: NetworkClaim, exists: Bool, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) {
    let (name, subnet) = (wanted.name, wanted.subnet)
    var claim: NetworkClaim = wanted
    try check(claim, exists: exists)
    if !directory.isCommitted(claim) {
      let known: NetworkTable.Network? = table.network(of: claim)
      let isOutside: Bool = !chooser.range.covers(subnet)
      let isNew: Bool = known == nil && !exists
      guard !isOutside || exists || claimAttempts[name]?.isAgreed == true else {
        throw refusal(of: claim, "the other hosts have not agreed; try again")
      }
      let earliest: Int = isOutside ? min(directory.lastCreated, .max - 1) + 1 : .min
      let created: Int = known?.created ?? max(directory.wallClock(), earliest)
      claim.created = created
      let wasProposed: Bool = !isOutside && claimAttempts[name]?.proposal?.query.subnet == subnet
      if known?.users.isChosen ?? wasProposed { claim.isChosen = true }
      try directory.add(claim, &outbox)
      if isOutside { outbox.send(.ringWanted(.init(subnet, created: created), isNew: isNew)) }
      logger.info("network claimed", metadata: ["name": "\(name)", "subnet": "\(subnet)"])
    }
    claimAttempts[name] = nil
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
      let other = directory.reports.first(where: { $0.name != name && $0.subnet.intersects(subnet) }
      )
    {
      throw .refused(
        .subnetUnavailable,
        "\(subnet) overlaps the network \(other.name): create the network \(name) again with "
          + "another subnet, or with none" + advice(aboutHostsOf: other))
    }
  }

  /// Withdraws the proposal for a name, if any.
  mutating func abandon(_ name: String, _ outbox: inout EventOutbox) {
    claimAttempts[name] = nil
    let kept: [NetworkClaim] = own.claims.filter { $0.name != name || $0.created != nil }
    if kept != own.claims { directory.publish(kept, &outbox) }
  }

  // MARK: Subnets outside the allocation range

  /// Advances the agreement on a given subnet, which only one outside the allocation range needs.
  /// Returns nil once `commit` may follow, and until then what it waits for.
  mutating func propose(
    _ name: String, at subnet: IPv4Prefix, witness: ProposalWitness, at now: MeshInstant,
    _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) -> String? {
    let wanted = NetworkClaim(name: name, subnet: subnet)
    guard !chooser.range.covers(subnet), !directory.isCommitted(wanted) else { return nil }
    let isJoining: Bool = table.network(of: wanted) != nil
    try check(wanted, exists: false)
    if !isJoining { try checkNew(wanted) }
    if claimAttempts[name]?.isJoining != isJoining {
      if let route = directory.route(subnet) {
        throw refusal(of: wanted, Self.objection(route: route, on: "this host"))
      }
      claimAttempts[name] = Attempt(isJoining: isJoining)
    }
    if let reason = claimAttempts[name]?.refusal { throw refusal(of: wanted, reason) }
    let pending: Set<PeerName> = try poll(wanted, at: now, &outbox).union(voters.restarting)
    if !isJoining, let reason = obstacle(toCreating: wanted, pending: pending, witness) {
      return reason
    }
    // A joining host needs a majority too: the others may have replaced the network and its ring.
    let informed: Set<PeerName> = claimAttempts[name]?.proposal?.answered.union([own.host]) ?? []
    guard voters.isMajority(informed) else {
      let missing: Set<PeerName> = voters.all.subtracting(informed)
      if let objection = objections(of: missing, to: name).first { return objection }
      let hosts: String = missing.sorted().map(voters.title).abridged ?? "those that are missing"
      return "a subnet outside \(chooser.range) needs a majority of the hosts; bring back or "
        + "remove \(hosts) (`weft status ipam`, `weft rmpeer`)"
    }
    claimAttempts[name]?.isAgreed = true
    return nil
  }

  /// A host that does not answer comes first, since its proposal makes the other hosts object.
  private func obstacle(
    toCreating wanted: NetworkClaim, pending: Set<PeerName>, _ witness: ProposalWitness
  ) -> String? {
    func overlaps(_ claim: NetworkClaim) -> Bool { claim.subnet.intersects(wanted.subnet) }
    if let host = directory.absentClaimants({ $0.name == wanted.name && overlaps($0) }).first?.host
    {
      return "\(voters.title(host)) is unreachable and may have this network; "
        + "bring it back, or \(voters.dismissal(of: host))"
    }
    let rivals: Set<PeerName> = pending.filter {
      directory.others[$0]?.claims.contains { $0.created == nil && overlaps($0) } == true
    }
    if let peer: PeerName = rivals.min() {
      return "\(voters.title(peer)) has not finished creating a network with these addresses; try "
        + "again, or \(voters.dismissal(of: peer))"
    }
    let objectors: Set<PeerName> = voters.reachable.filter {
      claimAttempts[wanted.name]?.objections[$0] != nil
    }
    if let peer = pending.subtracting(objectors).min() {
      return "\(voters.title(peer)) does not confirm that it isolates the subnet; every connected "
        + "host must answer, and run weftd 0.5.0 or newer with an allocation range"
    }
    let objection: String? =
      objections(of: pending, to: wanted.name).first
      ?? witness.occupant(of: wanted.subnet, besides: own.host).map {
        Self.objection($0, on: "this host")
      }
    return objection.map {
      $0 + voters.advice(about: directory.absentClaimants(overlaps).map(\.host))
    }
  }

  private func objections(of peers: Set<PeerName>, to name: String) -> [String] {
    peers.intersection(voters.reachable).sorted().compactMap { claimAttempts[name]?.objections[$0] }
  }

  private func advice(aboutHostsOf network: NetworkReport) -> String {
    let claim = NetworkClaim(name: network.name, subnet: network.subnet)
    return voters.advice(about: table.network(of: claim)?.users.hosts ?? [])
  }

  private func checkNew(_ claim: NetworkClaim) throws(ControlPlaneError) {
    if let other = table.network(named: claim.name)?.report {
      throw refusal(
        of: claim,
        "it has \(other.subnet) on \(other.hosts.abridged ?? ""); give that subnet, or remove the "
          + "network there first" + advice(aboutHostsOf: other))
    }
    guard directory.rings?.count ?? 0 < NetworkTable.ringCountMax else {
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

  /// Whether an answer accepts the proposal for `name`. If not, records why.
  private mutating func isConsent(
    _ answer: NetworkMessage, of peer: PeerName, to name: String
  ) -> Bool {
    let (host, range): (String, IPv4Prefix) = (voters.title(peer), chooser.range)
    if answer.isolates == nil {
      claimAttempts[name]?.refusal =
        "\(host) runs a version before 0.5.0, which cannot isolate a subnet outside "
        + "\(range); upgrade that host, or give no subnet"
    } else if let route = answer.route {
      claimAttempts[name]?.refusal = Self.objection(
        route: String(route.prefix(128)), on: host)
    }
    claimAttempts[name]?.objections[peer] = answer.occupied.map {
      Self.objection($0, on: host)
    }
    return answer.isolates == true && answer.route == nil && answer.occupied == nil
  }
}
