// SPDX-License-Identifier: Apache-2.0

package import Membership
package import Components
internal import Config
package import Inet
internal import Logging
package import Mesh
package import MeshAPI
internal import Presence

/// Replicates and stores the roster, admits and retires hosts, and gives the mesh its identity.
///
/// On a host that has only a password, the component waits for a reload that configures keys.
package final class MembershipController: Component {
  package static let channels: [GossipChannel] = [
    RosterGossip.channel, RosterGossip.grantChannel, RosterGossip.ephemeralChannel,
  ]

  /// How long a member may be unreachable before that is a problem.
  private static let absenceMax: Duration = .seconds(600)
  private static let departureNotice: String =
    "this host has left its cluster by 'weft retire': restart weftd to join again"

  private let dependencies: Dependencies
  private let name: PeerName
  private var options: Configuration.Mesh
  private var random: any RandomNumberGenerator & Sendable
  private var enrolment: Enrolment?
  private var gossip: RosterGossip?
  private var presence = PresenceTable()
  private var retirements = RetirementSchedule()
  private var vouched = VouchedHosts()
  /// As in `Event.unconfirmedHosts`.
  private var unconfirmed: Set<PeerName> = []
  /// As last announced to the other components.
  private var limitedHosts: [LimitedHost] = []
  private var dialer = MemberDialer()
  /// Each member's answer to the latest poll for the digest of its membership records.
  private var summaries: [PeerName: (digest: [UInt8], requiresKeys: Bool)] = [:]
  /// The members that have told the latest poll that they accept ephemeral hosts.
  private var upToDate: Set<PeerName> = []
  /// The members that could not read this ephemeral host's certificate.
  private var outdated: Set<PeerName> = []
  /// Whether this ephemeral host has announced its end.
  private var hasDeparted: Bool = false
  /// Why a member last refused this host; nil once a member has accepted this host.
  private var refusal: PeerRefusal?
  /// Whether this host allocates addresses and has no ring yet.
  private var awaitsRing: Bool
  private var storageProblem: String?
  private var tokenProblem: String?
  /// The members' current nicknames. A certificate has the nickname at the time of joining.
  private var nicknames: [PeerName: String] = [:]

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
    gossip = enrolment.map(RosterGossip.init)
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
    identity.eagerTargets = Set(judge.enrolment.unpinnedPeers.map(\.description))
    return identity
  }

  private var isLimited: Bool { enrolment?.host.isLimited == true }
  private var isEphemeral: Bool { enrolment?.host.isEphemeral == true }

  /// Whether this host knows that it was removed from the cluster.
  package var isRemoved: Bool { enrolment?.state(refusal: refusal) == .removed }

  /// Set if this host's bootstrap token expired before the host joined or started a cluster.
  private var ownExpiry: PeerRefusal? {
    enrolment?.ownExpiry(now: dependencies.wallClock(), awaitsRing: awaitsRing).map {
      PeerRefusal(code: $0.cause.rawValue, reason: $0.reason)
    }
  }

  /// Throws if an address ring of this host would start a cluster with an expired token, or if this
  /// host has retired.
  package func checkMayCreateRing() throws(ControlPlaneError) {
    if hasDeparted { throw .refused(.forbidden, Self.departureNotice) }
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
      requiresKeys: options.requiresKeys, awaitsRing: awaitsRing,
      absent: retirements.names.subtracting(presence.present), wallClock: dependencies.wallClock)
  }

  // MARK: Events

  /// Dials the members. Call once the mesh's sockets are open.
  package func begin(_ outbox: inout EventOutbox) {
    if let enrolment { retirements.track(enrolment, at: dependencies.clock().time) }
    announceMembers(&outbox)
    if !retirements.names.isEmpty { outbox.send(.peers(.mesh(.identity(identity)))) }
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
    case .stateWanted(let channel, let recipients) where Self.channels.contains(channel):
      gossip?.sendState(of: channel, living: living, to: recipients, &outbox)
    case .digestWanted(let channel) where Self.channels.contains(channel):
      let digest: GossipDigest = gossip?.digest(of: channel, living: living) ?? GossipDigest()
      outbox.send(.peers(.digest(channel, digest)))
    case .viewReceived(.membership, let bytes, let member) where isLimited:
      receiveView(bytes, from: member, &outbox)
    case .viewReceived(.ephemeralHosts, let bytes, let member) where isLimited:
      receiveEphemeralView(bytes, from: member, &outbox)
    case .unconfirmedHosts(let hosts) where !isLimited:
      unconfirmed = hosts
      sendEphemeralViews(&outbox)
    case .presence(let change): track(change, at: now, &outbox)
    case .second:
      if storageProblem != nil { save() }
      retireDueHosts(at: now, &outbox)
      if now.seconds % 10 == 0, seeksPermanentMember { dial(isRepeating: true, &outbox) }
      let isWaiting: Bool = enrolment?.isMember == false && refusal == nil
      guard isWaiting || dialer.unansweredSeconds > 0 else { return }
      dialer.unansweredSeconds = isWaiting ? dialer.unansweredSeconds + 1 : 0
      dial(&outbox)
    case .minute:
      // An invitation may have expired.
      if limitedHosts.contains(where: { $0.peer == nil }) {
        update(announcingTo: .nobody, &outbox) { _ in [] }
      }
      dial(isRepeating: true, &outbox)
    default: break
    }
  }

  private func track(_ change: PresenceChange, at now: MeshInstant, _ outbox: inout EventOutbox) {
    presence = change.table
    if isLimited { refuseUnvouchedHosts(&outbox) }
    if isEphemeral, !isRemoved, change.found.contains(where: isPermanent) { refusal = nil }
    let moved: [PeerName] = change.found + change.lost + change.forgotten
    if !moved.isEmpty || change.affects(\.limited) { dial(&outbox) }
    guard moved.contains(where: presence.ephemeral.contains) else { return }
    retireDueHosts(at: now, &outbox)
    outbox.send(.peers(.mesh(.identity(identity))))
    sendEphemeralViews(&outbox)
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
    gossip = enrolment.map(RosterGossip.init)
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
      // Hosts that were retired together still accept each other.
      let isFellow: Bool = isEphemeral && presence.ephemeral.contains(peer.name)
      if !isFellow, judge?.limitedNickname(of: peer) == nil { refusal = nil }
      dialer.needsAddresses = true
      outdated.remove(peer.name)
      let named: [HostIdentity] = enrolment?.roster.members(named: peer.name) ?? []
      for host in named { retirements.setFarewell(of: host, at: nil) }
      let isKnown: Bool = named.contains { $0.handshakeKey == peer.key }
      // A limited relay could pass the admission, which ends the pin, and then drop the removals.
      if !isKnown, gossip?.hasLimitedHosts == true { sendRoster(to: peer.name, &outbox) }
      switch try? judge?.verdict(on: peer, isReview: false) {
      case .newcomer(let records)?:
        update(announcingTo: .everybody, &outbox) {
          $0.admit(records, now: dependencies.wallClock())
        }
      // Another host used the invitation during the handshake. A review closes the session.
      case nil: return outbox.send(.peers(.mesh(.identity(identity))))
      case .member(let records)?:
        update(announcingTo: .everybody, &outbox) { $0.roster.merge(records) }
      }
      // A password session that was upgraded in place does not compare digests.
      if !isKnown { sendRoster(to: peer.name, &outbox) }
    case .refusedBy(let peer, let reason)
    where isEphemeral && reason.code == Refusal.Cause.invalid.rawValue:
      outdated.insert(peer.name)
    // The member that refuses will hear of this host from the one that accepts it.
    case .refusedBy(_, let reason)
    where isEphemeral && reason.code != Refusal.Cause.removed.rawValue && reachesPermanentMember:
      break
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
    case .farewell(let peer, let signature)? where peer == message.source:
      guard let host = enrolment?.signer(ofFarewell: signature, named: peer) else { return }
      retirements.setFarewell(of: host, at: dependencies.clock().time)
    case .poll?:
      send(.acceptsEphemeralHosts, to: .peer(message.source), &outbox)
      let summary = RosterMessage.summary(digest: pollDigest, requiresKeys: options.requiresKeys)
      send(summary, to: .peer(message.source), &outbox)
    case .acceptsEphemeralHosts? where presence.connected.contains(message.source):
      upToDate.insert(message.source)
    case .summary(let theirs, let requiresKeys)? where presence.connected.contains(message.source):
      let isFirst: Bool = summaries[message.source] == nil
      summaries[message.source] = (theirs, requiresKeys)
      guard isFirst, theirs != pollDigest else { return }
      sendRoster(to: message.source, &outbox)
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

  private func receiveEphemeralView(
    _ bytes: [UInt8], from sender: PeerName, _ outbox: inout EventOutbox
  ) {
    guard case .vouching(let bundle, let hosts)? = try? RosterMessage(bytes: bytes) else {
      return outbox.refuseUnicast(from: sender, problem: "a malformed roster")
    }
    update(announcingTo: .nobody, &outbox) { $0.roster.merge(bundle.records) }
    if isPermanent(sender) { vouched.replace(hosts, of: sender, in: presence) }
    refuseUnvouchedHosts(&outbox)
  }

  private func refuseUnvouchedHosts(_ outbox: inout EventOutbox) {
    let hosts: Set<PeerName> = vouched.unconfirmed(in: presence)
    if hosts != unconfirmed { outbox.emit(.unconfirmedHosts(hosts)) }
    unconfirmed = hosts
  }

  private func sendEphemeralViews(_ outbox: inout EventOutbox) {
    gossip?.sendEphemeralViews(to: limitedHosts, living: living, unconfirmed: unconfirmed, &outbox)
  }

  private var pollDigest: [UInt8] { gossip?.pollDigest ?? [] }

  private func sendRoster(to peer: PeerName, _ outbox: inout EventOutbox) {
    // A newcomer is not yet present.
    let hosts: [HostIdentity] = living + (enrolment?.roster.members(named: peer) ?? [])
    gossip?.sendState(of: RosterGossip.channel, living: hosts, to: .peer(peer), &outbox)
  }

  /// Tells the other components and the limited hosts who is a member.
  private func announceMembers(_ outbox: inout EventOutbox) {
    guard let enrolment else { return }
    let members: Set<HostIdentity> = enrolment.roster.members
    let expected: Set<PeerName> = retirements.names.union(members.map(\.name)).subtracting([name])
    outbox.send(.presence(.removed(enrolment.namesWithoutState)))
    outbox.send(.presence(.expected(expected, by: .roster)))
    let ephemeral: [PeerName] = members.union([enrolment.host]).filter(\.isEphemeral).map(\.name)
    outbox.send(.presence(.ephemeral(Set(ephemeral))))
    let limited: [LimitedHost] = enrolment.limitedHosts(now: dependencies.wallClock())
    guard !limited.isEmpty || !limitedHosts.isEmpty else { return }
    if limited != limitedHosts { outbox.emit(.grants(limited)) }
    limitedHosts = limited
    sendEphemeralViews(&outbox)
    gossip?.sendViews(to: limited, &outbox)
  }

  private func send(
    _ message: RosterMessage, to recipients: GossipRecipients, _ outbox: inout EventOutbox
  ) {
    outbox.send(.peers(.sendGossip(RosterGossip.channel, message.bytes, to: recipients)))
  }

  /// Stores, gossips and enforces the records that `change` adds, in that order.
  private func update(
    announcingTo recipients: GossipRecipients, retiring due: [HostIdentity: RetirementCause] = [:],
    _ outbox: inout EventOutbox, _ change: (inout Enrolment) -> [SignedRecord]
  ) {
    guard var changed = enrolment else { return }
    let before: Enrolment = changed
    var added: [SignedRecord] = change(&changed)
    var retired: [HostIdentity: RetirementCause] = due
    if !added.isEmpty { for host in changed.displacedHosts { retired[host] = .replaced } }
    if !retired.isEmpty {
      changed.roster.forget(retired.keys)
      added = added.filter(changed.roster.contains)
    }
    changed.merge([], now: dependencies.wallClock())
    enrolment = changed
    guard !added.isEmpty || !due.isEmpty || changed.grants != before.grants else { return }
    let gone: Set<PeerName> = retirements.names.subtracting(changed.roster.hosts.map(\.name))
    enrolment?.contacts.removeAll { changed.roster.isRevoked($0.name) || gone.contains($0.name) }
    for peer in gone { (nicknames[peer], summaries[peer]) = (nil, nil) }
    gossip = RosterGossip(changed)
    dialer.needsAddresses = true
    save()
    log(from: before, to: changed, retired: retired)
    gossip?.send(added, to: recipients, &outbox)
    retirements.track(changed, at: dependencies.clock().time)
    outbox.send(.peers(.mesh(.identity(identity))))
    if !due.isEmpty {
      let ended: [PeerName] = due.keys.map(\.name).sorted()
      outbox.send(.presence(.retired(ended)))
      outbox.send(.peers(.mesh(.retired(ended))))
    }
    announceMembers(&outbox)
    dial(&outbox)
  }

  private func log(
    from former: Enrolment, to current: Enrolment, retired: [HostIdentity: RetirementCause]
  ) {
    for grant in current.sortedGrants where former.grants[grant.id] != grant {
      let host: String = current.grantees(now: 0)[grant.id] ?? ""
      let names: String = grant.networks.map(\.name).joined(separator: ", ")
      dependencies.logger.notice(
        "host limited", metadata: ["host": "\(host)", "networks": "\(names)"])
    }
    let (before, after): (Roster, Roster) = (former.roster, current.roster)
    if before.root != after.root { dependencies.logger.notice("the root key was replaced") }
    for host in after.members.symmetricDifference(before.members) {
      var metadata: Logger.Metadata = ["host": "\(host.title)", "id": "\(host.id)"]
      metadata["cause"] = retired[host].map { .string($0.rawValue) }
      let ending: Logger.Message = retired[host] == nil ? "member removed" : "member retired"
      dependencies.logger.notice(after.isMember(host) ? "member added" : ending, metadata: metadata)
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

  // MARK: Retirement

  /// The ephemeral members whose records may be passed on.
  private var living: [HostIdentity] {
    guard let enrolment else { return [] }
    let own: [HostIdentity] = isEphemeral && !hasDeparted ? [enrolment.host] : []
    let others: [HostIdentity] = retirements.living(in: presence, at: dependencies.clock().time)
    return (own + others).filter(enrolment.roster.isMember)
  }

  private func isPermanent(_ peer: PeerName) -> Bool {
    enrolment?.roster.members(named: peer).contains { $0.kind == .permanent } == true
  }

  private var reachesPermanentMember: Bool { presence.connected.contains(where: isPermanent) }

  /// Whether this host's term may be running, or it waits for the name of its predecessor.
  private var seeksPermanentMember: Bool {
    isEphemeral && !reachesPermanentMember
      && (refusal == nil || refusal?.code == Refusal.Cause.nameTaken.rawValue)
  }

  private func retireDueHosts(at now: MeshInstant, _ outbox: inout EventOutbox) {
    let due: [HostIdentity: RetirementCause] = retirements.due(in: presence, at: now.time)
    if !due.isEmpty { update(announcingTo: .nobody, retiring: due, &outbox) { _ in [] } }
  }

  /// Has the members retire this host as soon as it leaves the mesh, if it is ephemeral.
  package func sayFarewell(_ outbox: inout EventOutbox) {
    guard let enrolment, isEphemeral else { return }
    hasDeparted = true
    send(enrolment.farewell, to: .everybody, &outbox)
  }

  // MARK: Addresses of members

  private func dial(isRepeating: Bool = false, _ outbox: inout EventOutbox) {
    let contacts: [Contact] = enrolment?.contacts ?? []
    for input in dialer.inputs(for: contacts, in: presence, isRepeating: isRepeating) {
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
    (summaries, upToDate) = ([:], [])
    if enrolment != nil { send(.poll, to: .everybody, &outbox) }
  }

  /// Whether every reachable member has answered the poll with this host's digest.
  package var isPollComplete: Bool {
    isLimited
      || presence.connected.allSatisfy {
        enrolment?.roster.members(named: $0).isEmpty != false
          || summaries[$0]?.digest == pollDigest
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

  /// Returns the only absent member with a nickname, if it is ephemeral. No ring has such names.
  package func absentEphemeralHost(called text: String) -> PeerName? {
    let hosts: [HostIdentity] = (enrolment?.roster.members ?? []).filter {
      $0.name != name && !presence.isPresent($0.name) && nickname(of: $0) == text
    }
    return hosts.count == 1 && hosts[0].isEphemeral ? hosts[0].name : nil
  }

  package func hosts(in mesh: MeshReport) throws(ControlPlaneError) -> [HostReport] {
    let now: Duration = dependencies.clock().time
    return try enrolled().hostReports(in: mesh, called: nickname).map { host in
      guard host.isAdmitted else { return host }
      var host: HostReport = host
      let summary = host.isLocal ? (pollDigest, options.requiresKeys) : summaries[host.name]
      (host.isInSync, host.requiresKeys) = (summary.map { $0.0 == pollDigest }, summary?.1)
      host.acceptsEphemeralHosts = summary.map { _ in host.isLocal || upToDate.contains(host.name) }
      if !host.isReachable, presence.wasConnected(host.name) {
        host.lastContactSeconds = UInt64(
          presence.absence(of: host.name, at: now).components.seconds)
      }
      host.retiresInSeconds = enrolment?.roster.members(named: host.name).first
        .flatMap { retirements.remainingTerm(of: $0, in: presence, at: now) }
        .map { UInt64($0.components.seconds) }
      return host
    }
  }

  package func invitations() throws(ControlPlaneError) -> [InvitationReport] {
    try enrolled().roster.invitationReports(now: dependencies.wallClock(), called: nickname) {
      $0.name == name || presence.isPresent($0.name)
    }
  }

  package func report(in mesh: MeshReport) -> MembershipReport? {
    var report: MembershipReport? = enrolment?.report(
      refusal: refusal ?? ownExpiry, now: dependencies.wallClock())
    if mesh.counts.refusedMessages > 0 { report?.refusedMessages = mesh.counts.refusedMessages }
    if !options.requiresKeys { report?.migration = enrolment?.migrationStep(in: mesh) }
    return report
  }

  package var problems: [Problem] {
    let own: [Problem] = Problem.present([
      .keysNotStored: storageProblem, .tokenMismatch: tokenProblem, .memberAbsent: absenceProblem,
      .memberOutdated: outdatedProblem, .hostRetired: hasDeparted ? Self.departureNotice : nil,
    ])
    return own + (enrolment?.problems(refusal: refusal ?? ownExpiry) ?? [])
  }

  private var outdatedProblem: String? {
    guard let enrolment else { return nil }
    let names: [String] = outdated.filter { !enrolment.roster.isRevoked($0) }.map {
      enrolment.roster.members(named: $0).first.map(nickname) ?? "\($0)"
    }
    return names.sorted().abridged.map {
      "members refuse this host because it is ephemeral: \($0); upgrade them to Weft 0.7.0 or later"
    }
  }

  private var absenceProblem: String? {
    guard let enrolment, enrolment.isMember, refusal == nil else { return nil }
    let now: Duration = dependencies.clock().time
    let absent: Set<HostIdentity> = enrolment.roster.members.filter {
      ($0.kind == .permanent || $0.isLimited && !isLimited) && $0.name != name
        && presence.absence(of: $0.name, at: now) >= Self.absenceMax
    }
    return absent.map(nickname).sorted().abridged.map {
      "members have been unreachable for more than 10 minutes: \($0); start Weft there and check "
        + "the network, or run 'weft remove' for a host that is gone"
    }
  }
}

extension Enrolment {
  /// The other ephemeral hosts whose names have passed to a new key.
  fileprivate var displacedHosts: Set<HostIdentity> {
    roster.ephemeralHosts.filter {
      $0 != host && !roster.isMember($0) && !roster.members(named: $0.name).isEmpty
    }
  }

  /// The peers that own no addresses or records: removed hosts and other hosts that are limited.
  fileprivate var namesWithoutState: Set<PeerName> {
    roster.revokedNames.union(roster.limitedNames.subtracting([host.name]))
  }
}
