// SPDX-License-Identifier: Apache-2.0

package import Membership
package import Components
internal import Config
package import Inet
internal import Logging
package import Mesh
package import MeshAPI

/// Replicates and stores the roster, admits newcomers, and gives the mesh its identity.
///
/// On a host that has only a password, the component waits for a reload that configures keys.
package final class MembershipController: Component {
  private static let channel = GossipChannel("weft-membership")
  /// Has the limited hosts and their grants too, and passes only between full members.
  private static let grantChannel = GossipChannel("weft-grants")
  package static var channels: [GossipChannel] { [channel, grantChannel] }

  /// How long a member may be unreachable before that is a problem.
  private static let absenceMax: Duration = .seconds(600)

  private let dependencies: Dependencies
  private let name: PeerName
  private var options: Configuration.Mesh
  private var random: any RandomNumberGenerator & Sendable
  private var enrolment: Enrolment?
  private var digests = RosterDigests(nil)
  /// As last announced to the other components.
  private var limitedHosts: [LimitedHost] = []
  /// The limited hosts in the topology.
  private var limitedPeers: Set<PeerName> = []
  private var dialer = MemberDialer()
  /// Each member's answer to the latest poll for the digest of its membership records.
  private var summaries: [PeerName: (digest: [UInt8], requiresKeys: Bool)] = [:]
  /// Why a member last refused this host; nil once a member has accepted this host.
  private var refusal: PeerRefusal?
  /// Whether this host allocates addresses and has no ring yet.
  private var awaitsRing: Bool
  private var storageProblem: String?
  private var tokenProblem: String?
  /// The members' current nicknames. A certificate has the nickname at the time of joining.
  private var nicknames: [PeerName: String] = [:]
  /// When each unreachable member was first missed. Updated every minute.
  private var unreachableSince: [PeerName: MeshInstant] = [:]
  /// The members in `unreachableSince` that were reachable until then.
  private var lostMembers: Set<PeerName> = []

  package init(
    _ options: ControlPlaneOptions, name: PeerName, random: any RandomNumberGenerator & Sendable,
    awaitsRing: Bool = false, _ dependencies: Dependencies
  ) {
    self.dependencies = dependencies
    self.name = name
    self.options = options.config.mesh
    self.random = random
    self.awaitsRing = awaitsRing
    enrolment = options.enrolment
    digests = RosterDigests(enrolment)
    checkToken()
  }

  package var identity: MeshIdentity? {
    guard let judge else { return nil }
    var identity = MeshIdentity(
      key: judge.enrolment.keys.handshake,
      credential: judge.enrolment.credential(lengthMax: MeshIdentity.credentialLengthMax),
      judge: judge)
    identity.acceptsOpenPeers = options.acceptsOpenPeers
    identity.isLimited = isLimited
    return identity
  }

  private var isLimited: Bool { enrolment?.host.isLimited == true }

  /// Whether this host knows that it was removed from the cluster.
  package var isRemoved: Bool { enrolment?.state(refusal: refusal) == .removed }

  /// Set if this host's bootstrap token expired before the host joined or started a cluster.
  private var ownExpiry: PeerRefusal? {
    enrolment?.ownExpiry(now: dependencies.wallClock(), awaitsRing: awaitsRing).map {
      PeerRefusal(code: $0.cause.rawValue, reason: $0.reason)
    }
  }

  /// Throws if an address ring of this host would start a cluster with an expired token.
  package func checkMayCreateRing() throws(ControlPlaneError) {
    guard let reason: String = ownExpiry?.reason else { return }
    throw .refused(
      .forbidden,
      "this host has not joined a cluster, and \(reason): run 'weft join' with a new token, or "
        + "put one into mesh.token_file and restart weftd")
  }

  private var judge: RosterJudge? {
    guard let enrolment else { return nil }
    // A peer that the operator has named is as trustworthy as one that the token names.
    let hasOwnPeers: Bool = !Set(options.peers).isSubset(of: enrolment.permanentPeers)
    return RosterJudge(
      enrolment: enrolment,
      requiresPin: options.requiresKeys && !hasOwnPeers && !enrolment.hasJoined,
      requiresKeys: options.requiresKeys, awaitsRing: awaitsRing, wallClock: dependencies.wallClock)
  }

  // MARK: Events

  /// Dials the members. Call once the mesh's sockets are open.
  package func begin(_ outbox: inout EventOutbox) {
    if let enrolment { outbox.emit(.peersRemoved(enrolment.namesWithoutState)) }
    announceLimitedHosts(&outbox)
    dial(isRepeating: true, &outbox)
  }

  package func setAwaitsRing(_ isWaiting: Bool, _ outbox: inout EventOutbox) {
    guard awaitsRing != isWaiting else { return }
    awaitsRing = isWaiting
    if enrolment?.bootstrapTicket != nil { outbox.send(.peers(.mesh(.identity(identity)))) }
  }

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    switch event {
    case .configured(let wanted): adopt(wanted.config.mesh, &outbox)
    case .authentication(let outcome): handle(outcome, &outbox)
    case .gossipDelivered(let message) where Self.channels.contains(message.channel):
      receive(message, &outbox)
    case .stateWanted(Self.channel, let recipients): sendRoster(to: recipients, &outbox)
    case .stateWanted(Self.grantChannel, let recipients) where digests.hasLimitedHosts:
      sendRoster(to: recipients, &outbox)
    case .digestWanted(Self.channel): outbox.send(.peers(.digest(Self.channel, digests.members)))
    case .digestWanted(Self.grantChannel):
      outbox.send(.peers(.digest(Self.grantChannel, digests.grants)))
    case .viewReceived(.membership, let bytes, let member) where isLimited:
      receiveView(bytes, from: member, &outbox)
    case .viewPeers(let uids) where !isLimited:
      // A limited host may have become a full member under the same name.
      let gone: Set<PeerName> = limitedPeers.filter {
        uids[$0] == nil && enrolment?.roster.members(named: $0).allSatisfy(\.isLimited) == true
      }
      limitedPeers = Set(uids.keys)
      track(found: Array(limitedPeers), lost: Array(gone), at: now, &outbox)
    case .peersFound(let peers): track(found: peers, lost: [], at: now, &outbox)
    case .peersForgotten(let peers), .peersRestarting(let peers):
      track(found: [], lost: peers.filter { !limitedPeers.contains($0) }, at: now, &outbox)
    case .second:
      if storageProblem != nil { save() }
      let isWaiting: Bool = enrolment?.isMember == false && refusal == nil
      guard isWaiting || dialer.unansweredSeconds > 0 else { return }
      dialer.unansweredSeconds = isWaiting ? dialer.unansweredSeconds + 1 : 0
      dial(&outbox)
    case .minute:
      // An invitation may have expired.
      if limitedHosts.contains(where: { $0.peer == nil }) {
        update(announcingTo: .nobody, &outbox) { _ in [] }
      }
      let absent: [PeerName] = (enrolment?.roster.members ?? []).filter {
        !isLimited || !$0.isLimited
      }.map(\.name)
        .filter { $0 != name && !dialer.reachable.contains($0) }
      unreachableSince = Dictionary(absent.map { ($0, unreachableSince[$0] ?? now) }) { $1 }
      lostMembers.formIntersection(absent)
      dial(isRepeating: true, &outbox)
    default: break
    }
  }

  private func track(
    found: [PeerName], lost: [PeerName], at now: MeshInstant, _ outbox: inout EventOutbox
  ) {
    dialer.reachable.formUnion(found)
    for peer in found { unreachableSince[peer] = nil }
    for peer in lost where dialer.reachable.remove(peer) != nil {
      unreachableSince[peer] = now
      lostMembers.insert(peer)
    }
    dial(&outbox)
  }

  private func adopt(_ wanted: Configuration.Mesh, _ outbox: inout EventOutbox) {
    options.reload(from: wanted)
    let directory = KeyDirectory(options)
    guard directory != nil || enrolment != nil else { return }
    if directory == nil || enrolment?.hasJoined != true {
      do {
        let new: Enrolment? = try directory?.open(
          name: name, nickname: options.nickname, random: &random)
        // A token's addresses apply only at a start. Without them, the host could found a cluster.
        let hasNewPeers: Bool = !Set(new?.permanentPeers ?? []).isSubset(of: options.peers)
        if ownExpiry == nil || !hasNewPeers { enrolment = new }
        (refusal, storageProblem) = (nil, nil)
      } catch {
        storageProblem = error.description
      }
    }
    digests = RosterDigests(enrolment)
    checkToken()
    outbox.send(.peers(.mesh(.identity(identity))))
    dial(isRepeating: true, &outbox)
  }

  private func checkToken() {
    tokenProblem = enrolment.flatMap { KeyDirectory(options)?.tokenProblem(for: $0) }
    if let tokenProblem {
      dependencies.logger.warning("token ignored", metadata: ["problem": "\(tokenProblem)"])
    }
  }

  private func handle(_ outcome: AuthenticationOutcome, _ outbox: inout EventOutbox) {
    switch outcome {
    case .accepted(let peer):
      if judge?.limitedNickname(of: peer) == nil { refusal = nil }
      dialer.needsAddresses = true
      let isKnown: Bool = enrolment?.roster.members(named: peer.name).isEmpty == false
      // A limited relay could pass the admission, which ends the pin, and then drop the removals.
      if !isKnown, digests.hasLimitedHosts { sendRoster(to: .peer(peer.name), &outbox) }
      switch try? judge?.verdict(on: peer, isReview: false) {
      case .newcomer(let records)?: update(announcingTo: .everybody, &outbox) { $0.admit(records) }
      // Another host used the invitation during the handshake. A review closes the session.
      case nil: return outbox.send(.peers(.mesh(.identity(identity))))
      case .member(let records)?:
        update(announcingTo: .everybody, &outbox) { $0.roster.merge(records) }
      }
      // A password session that was upgraded in place does not compare digests.
      if !isKnown { sendRoster(to: .peer(peer.name), &outbox) }
    case .refusedBy(let peer, let reason) where reason.code != Refusal.Cause.cannotAdmit.rawValue:
      // A member that believes itself removed starts no containers.
      if enrolment?.isMember == false || judge?.limitedNickname(of: peer) == nil {
        refusal = reason
      }
    case .refused(_, let reason, let dialed)
    where reason.code == Refusal.Cause.otherCluster.rawValue:
      if dialed != nil || !options.requiresKeys, enrolment?.hasJoined == false { refusal = reason }
    default: break
    }
  }

  // MARK: Gossip

  private func receive(_ message: GossipMessage, _ outbox: inout EventOutbox) {
    // Relay even known content: hosts further down the broadcast tree may lack the content.
    if message.way == .broadcast {
      outbox.send(.peers(.sendGossip(message.channel, message.payload, to: message.onward)))
    }
    guard let cluster = enrolment?.roster.cluster else { return }
    // Records from a state exchange are news to this side of a healed partition.
    let isNews: Bool = message.way != .broadcast && enrolment?.hasJoined == true
    let onward: GossipRecipients = isNews ? .everybody : .nobody
    switch try? RosterMessage(bytes: message.payload) {
    case .records(let bundle)? where bundle.cluster == cluster:
      update(announcingTo: onward, &outbox) { $0.roster.merge(bundle.records) }
    case .withGrants(let bundle, let grants)? where bundle.cluster == cluster:
      update(announcingTo: onward, &outbox) { enrolment in
        defer { enrolment.merge(grants, now: dependencies.wallClock()) }
        return enrolment.roster.merge(bundle.records)
      }
    case .poll?:
      let summary = RosterMessage.summary(digest: digests.whole, requiresKeys: options.requiresKeys)
      send(summary, to: .peer(message.source), &outbox)
    case .summary(let theirs, let requiresKeys)? where dialer.reachable.contains(message.source):
      let isFirst: Bool = summaries[message.source] == nil
      summaries[message.source] = (theirs, requiresKeys)
      guard isFirst, theirs != digests.whole else { return }
      sendRoster(to: .peer(message.source), &outbox)
      send(.poll, to: .peer(message.source), &outbox)
    default: break
    }
  }

  /// Takes a limited host's roster and grant. A newcomer's word about the grant does not count.
  private func receiveView(_ bytes: [UInt8], from sender: PeerName, _ outbox: inout EventOutbox) {
    guard case .withGrants(let bundle, let grants)? = try? RosterMessage(bytes: bytes) else {
      return outbox.refuseUnicast(from: sender, problem: "a malformed roster")
    }
    update(announcingTo: .nobody, &outbox) { enrolment in
      let added: [SignedRecord] = enrolment.roster.merge(bundle.records)
      if !enrolment.roster.members(named: sender).isEmpty { enrolment.merge(grants, now: 0) }
      return added
    }
  }

  private func sendRoster(to recipients: GossipRecipients, _ outbox: inout EventOutbox) {
    if let enrolment { send(enrolment.roster.bundle, to: recipients, &outbox) }
  }

  /// The whole bundle goes first: a new root without its certificates would void limited hosts.
  private func send(
    _ bundle: RecordBundle, to recipients: GossipRecipients, _ outbox: inout EventOutbox
  ) {
    if digests.hasLimitedHosts, let grants: [Grant] = enrolment?.sortedGrants {
      let payload: [UInt8] = RosterMessage.withGrants(bundle, grants).bytes
      outbox.send(.peers(.sendGossip(Self.grantChannel, payload, to: recipients)))
    }
    send(.records(bundle.withoutLimitedHosts), to: recipients, &outbox)
  }

  private func announceLimitedHosts(_ outbox: inout EventOutbox) {
    guard let enrolment else { return }
    let hosts: [LimitedHost] = enrolment.limitedHosts(now: dependencies.wallClock())
    guard !hosts.isEmpty || !limitedHosts.isEmpty else { return }
    if hosts != limitedHosts { outbox.emit(.grants(hosts)) }
    limitedHosts = hosts
    let bundle: RecordBundle = enrolment.roster.bundle
    var views: [PeerName?: [UInt8]] = [:]
    for host in hosts where host.peer != nil && !host.isLocal {
      let grants: [Grant] = enrolment.sortedGrants.filter { $0.id == host.macPrefix }
      views[host.peer] = RosterMessage.withGrants(bundle, grants).bytes
    }
    outbox.send(.views(.membership, views))
  }

  private func send(
    _ message: RosterMessage, to recipients: GossipRecipients, _ outbox: inout EventOutbox
  ) {
    outbox.send(.peers(.sendGossip(Self.channel, message.bytes, to: recipients)))
  }

  /// Stores, gossips and enforces the records that `change` adds, in that order.
  private func update(
    announcingTo recipients: GossipRecipients, _ outbox: inout EventOutbox,
    _ change: (inout Enrolment) -> [SignedRecord]
  ) {
    guard var changed = enrolment else { return }
    let before: Enrolment = changed
    let added: [SignedRecord] = change(&changed)
    changed.merge([], now: dependencies.wallClock())
    enrolment = changed
    guard !added.isEmpty || changed.grants != before.grants else { return }
    enrolment?.contacts.removeAll { changed.roster.isRevoked($0.name) }
    digests = RosterDigests(changed)
    dialer.needsAddresses = true
    save()
    log(from: before, to: changed)
    send(RecordBundle(cluster: before.roster.cluster, records: added), to: recipients, &outbox)
    outbox.send(.peers(.mesh(.identity(identity))))
    let revoked: Set<PeerName> = changed.namesWithoutState
    if revoked != before.namesWithoutState { outbox.emit(.peersRemoved(revoked)) }
    announceLimitedHosts(&outbox)
    dial(&outbox)
  }

  private func log(from former: Enrolment, to current: Enrolment) {
    for grant in current.sortedGrants where former.grants[grant.id] != grant {
      let host: String = current.grantees(now: 0)[grant.id] ?? ""
      let names: String = grant.networks.map(\.name).joined(separator: ", ")
      dependencies.logger.notice(
        "host limited", metadata: ["host": "\(host)", "networks": "\(names)"])
    }
    let (before, after): (Roster, Roster) = (former.roster, current.roster)
    if before.root != after.root { dependencies.logger.notice("the root key was replaced") }
    for host in after.members.symmetricDifference(before.members) {
      dependencies.logger.notice(
        after.isMember(host) ? "member added" : "member removed",
        metadata: ["host": "\(host.title)", "id": "\(host.id)"])
    }
  }

  /// Blocks the queue, which is acceptable for rare changes that must precede their effects.
  private func save() {
    guard let enrolment else { return }
    do {
      try KeyDirectory(options)?.save(enrolment)
      storageProblem = nil
    } catch {
      storageProblem = "membership changes would be lost at a restart; retrying: \(error)"
    }
  }

  // MARK: Addresses of members

  private func dial(isRepeating: Bool = false, _ outbox: inout EventOutbox) {
    for input in dialer.inputs(for: enrolment?.contacts ?? [], isRepeating: isRepeating) {
      outbox.send(.peers(.mesh(input)))
    }
  }

  /// Whether sessions or members have changed since `learnAddresses`.
  package var needsAddresses: Bool { dialer.needsAddresses }

  package func learnAddresses(from mesh: MeshReport) {
    dialer.needsAddresses = false
    guard let known = enrolment, known.isMember else { return }
    enrolment?.contacts = MemberDialer.contacts(of: known, in: mesh)
    if enrolment?.contacts != known.contacts { save() }
  }

  // MARK: Requests

  private func enrolled() throws(ControlPlaneError) -> Enrolment {
    guard let enrolment else { throw .noMembership }
    return enrolment
  }

  /// Throws on a limited host, whose changes no member would accept.
  package func checkIsFullMember() throws(ControlPlaneError) {
    guard try enrolled().host.isLimited else { return }
    throw .refused(
      .forbidden,
      "this is a limited host, which cannot invite, limit or remove hosts: "
        + "run the command on a full member"
    )
  }

  package func records() throws(ControlPlaneError) -> [UInt8] {
    try checkIsFullMember()
    return try enrolled().roster.bundle.bytes
  }

  package var grantees: [LimitedHost] { limitedHosts }

  /// Replaces the networks of the limited host with a nickname, or else of its invitation.
  package func grant(
    _ networks: [Grant.Network], to nickname: String, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) {
    let named: [LimitedHost] = limitedHosts.filter { $0.nickname == nickname }
    let chosen: LimitedHost? = named.first { $0.peer != nil } ?? named.first
    update(announcingTo: .everybody, &outbox) { enrolment in
      // Invitations on both sides of a partition can give two hosts one name, but not one block.
      for host in named {
        enrolment.grant(
          host == chosen ? networks : [], as: host.macPrefix, now: dependencies.wallClock())
      }
      return []
    }
    if let storageProblem { throw .notSaved(storageProblem) }
  }

  /// Applies all of the records or none.
  package func publish(_ bytes: [UInt8], _ outbox: inout EventOutbox) throws(ControlPlaneError) {
    try checkIsFullMember()
    let before: Roster = try enrolled().roster
    var roster: Roster = before
    let records: [SignedRecord]? = try? RecordBundle(bytes: bytes).records
    let added: [SignedRecord] = roster.merge(records ?? [])
    guard records?.allSatisfy(roster.contains) == true else {
      throw .request(
        RequestValidationError(
          "the records are not valid in this cluster", field: "records",
          accepted: "records that the cluster's current root key has signed"))
    }
    guard before.removed.isSubset(of: roster.removed),
      roster.root == before.root || before.members.isSubset(of: roster.hosts)
    else {
      throw .request(
        RequestValidationError(
          "a host has joined or was removed since the new root key was made", field: "records",
          accepted: "a new replacement: run the command again"))
    }
    update(announcingTo: .everybody, &outbox) {
      $0.roster = roster
      return added
    }
    if let storageProblem { throw .notSaved(storageProblem) }
  }

  /// Asks all hosts for their digests.
  package func poll(_ outbox: inout EventOutbox) {
    summaries = [:]
    if enrolment != nil { send(.poll, to: .everybody, &outbox) }
  }

  /// Whether every reachable member has answered the poll with this host's digest.
  package var isPollComplete: Bool {
    isLimited
      || dialer.reachable.subtracting(limitedPeers).allSatisfy {
        enrolment?.roster.members(named: $0).isEmpty != false
          || summaries[$0]?.digest == digests.whole
      }
  }

  /// Records the nicknames that peers have now, or had last.
  package func learnNicknames(_ peers: [PeerReference]) {
    for peer in peers where !peer.nickname.isEmpty {
      let first: HostIdentity? = enrolment?.roster.members(named: peer.name).first
      if let first { nicknames[peer.name] = first.nickname == peer.nickname ? nil : peer.nickname }
    }
  }

  private func nickname(of host: HostIdentity) -> String {
    // A name can pass to another host after a removal.
    let hosts: [HostIdentity] = enrolment?.roster.members(named: host.name) ?? []
    guard !host.isLimited else { return host.nickname }
    return (hosts.isEmpty || hosts == [host] ? nicknames[host.name] : nil) ?? host.nickname
  }

  package func hosts(in mesh: MeshReport) throws(ControlPlaneError) -> [HostReport] {
    try enrolled().hostReports(in: mesh, called: nickname).map { host in
      guard host.isAdmitted else { return host }
      var host: HostReport = host
      let summary = host.isLocal ? (digests.whole, options.requiresKeys) : summaries[host.name]
      (host.isInSync, host.requiresKeys) = (summary.map { $0.0 == digests.whole }, summary?.1)
      if !host.isReachable, lostMembers.contains(host.name), let time = unreachableSince[host.name]
      {
        host.lastContactSeconds = UInt64(time.duration(to: dependencies.clock()).components.seconds)
      }
      return host
    }
  }

  package func invitations() throws(ControlPlaneError) -> [InvitationReport] {
    try enrolled().roster.invitationReports(now: dependencies.wallClock(), called: nickname)
  }

  package func report(in mesh: MeshReport) -> MembershipReport? {
    var report: MembershipReport? = enrolment?.report(refusal: refusal ?? ownExpiry)
    if mesh.counts.refusedMessages > 0 { report?.refusedMessages = mesh.counts.refusedMessages }
    if !options.requiresKeys { report?.migration = enrolment?.migrationStep(in: mesh) }
    return report
  }

  package var problems: [Problem] {
    let own: [Problem] = Problem.present([
      .keysNotStored: storageProblem, .tokenMismatch: tokenProblem, .memberAbsent: absenceProblem,
    ])
    return own + (enrolment?.problems(refusal: refusal ?? ownExpiry) ?? [])
  }

  private var absenceProblem: String? {
    guard let enrolment, enrolment.isMember, refusal == nil else { return nil }
    let now: MeshInstant = dependencies.clock()
    let absent: [HostIdentity] = unreachableSince.filter { $1.duration(to: now) >= Self.absenceMax }
      .keys
      .flatMap(enrolment.roster.members(named:))
    return absent.map(nickname).sorted().abridged.map {
      "members have been unreachable for more than 10 minutes: \($0); start Weft there and check "
        + "the network, or run 'weft remove' for a host that is gone"
    }
  }
}

extension Enrolment {
  /// The peers that own no addresses or records: removed hosts and other hosts that are limited.
  fileprivate var namesWithoutState: Set<PeerName> {
    roster.revokedNames.union(roster.limitedNames.subtracting([host.name]))
  }
}
