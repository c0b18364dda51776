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

  private let dependencies: Dependencies
  private let name: PeerName
  private var options: Configuration.Mesh
  private var clusterSettings: [String: String]
  private var random: any RandomNumberGenerator & Sendable
  private var enrolment: Enrolment?
  private var gossip: RosterGossip?
  private var withheld: WithheldGossip?
  /// The peers whose polls are answered once the roster is on disk.
  private var pollers: Set<PeerName> = []
  private var presence = PresenceTable()
  private var retirements = RetirementSchedule()
  private var inquiry: ReturnInquiry
  private var lateArrivals: LateArrivals
  private var views = LimitedHostViews()
  private var dialer = MemberDialer()
  private var answers = RosterPoll()
  private var standing = OwnStanding()
  private var store: EnrolmentStore
  private var directory = MemberDirectory()
  /// Whether this host allocates addresses and has no ring yet.
  private var awaitsRing: Bool

  package init(
    _ options: ControlPlaneOptions, name: PeerName, random: any RandomNumberGenerator & Sendable,
    awaitsRing: Bool = false, _ dependencies: Dependencies
  ) {
    self.dependencies = dependencies
    self.name = name
    self.options = options.config.mesh
    clusterSettings = options.clusterSettings
    self.random = random
    self.awaitsRing = awaitsRing
    enrolment = options.enrolment
    standing.isRestoredAlone = options.hasKeysWithoutStore && enrolment?.roster.hosts.count == 1
    gossip = enrolment.map(RosterGossip.init)
    inquiry = ReturnInquiry(enrolment)
    lateArrivals = LateArrivals(enrolment)
    store = EnrolmentStore(self.options, logger: dependencies.logger)
  }

  package var identity: MeshIdentity? {
    judge?.identity(acceptsOpenPeers: options.acceptsOpenPeers)
  }

  private var isLimited: Bool { enrolment?.host.isLimited == true }
  private var isEphemeral: Bool { enrolment?.host.isEphemeral == true }

  /// Whether this host knows that it was removed from the cluster.
  package var isRemoved: Bool { enrolment?.state(refusal: standing.refusal) == .removed }

  /// Set if this host's bootstrap token expired before the host joined or started a cluster.
  private var ownExpiry: PeerRefusal? {
    enrolment?.ownExpiry(now: dependencies.wallClock(), awaitsRing: awaitsRing).map {
      PeerRefusal(code: $0.cause.rawValue, reason: $0.reason)
    }
  }

  /// Throws if an address ring of this host would start a cluster with an expired token, or if this
  /// host has retired.
  package func checkMayCreateRing() throws(ControlPlaneError) {
    if let notice: String = standing.departureNotice { throw .refused(.forbidden, notice) }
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
      absent: vacantNames(in: presence), wallClock: dependencies.wallClock)
  }

  /// The names that a new key may take. An ephemeral host learns of such keys by gossip.
  private func vacantNames(in table: PresenceTable) -> Set<PeerName> {
    isEphemeral ? [] : retirements.names.subtracting(table.present)
  }

  // MARK: Events

  /// Dials the members. Call once the mesh's sockets are open.
  package func begin(_ outbox: inout EventOutbox) {
    if let enrolment { retirements.track(enrolment, at: dependencies.clock().time) }
    announceMembers(&outbox)
    if !retirements.names.isEmpty { outbox.send(.peers(.mesh(.identity(identity)))) }
    dial(isRepeating: true, &outbox)
    if options.tokenFile != nil { store.read(&outbox) }
  }

  package func setAwaitsRing(_ isWaiting: Bool, _ outbox: inout EventOutbox) {
    guard awaitsRing != isWaiting else { return }
    awaitsRing = isWaiting
    if enrolment?.bootstrapTicket != nil { outbox.send(.peers(.mesh(.identity(identity)))) }
  }

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    switch event {
    case .configured(let wanted):
      clusterSettings = wanted.clusterSettings
      adopt(wanted.config.mesh, &outbox)
    case .authentication(let outcome): handle(outcome, &outbox)
    case .gossipDelivered(let message) where Self.channels.contains(message.channel):
      receive(message, &outbox)
    case .stateWanted(let channel, let recipients) where Self.channels.contains(channel):
      gossip?.sendState(of: channel, living: living, to: recipients, &outbox)
    case .digestWanted(let channel) where Self.channels.contains(channel):
      let digest: GossipDigest = gossip?.digest(of: channel, living: living) ?? GossipDigest()
      outbox.send(.peers(.digest(channel, digest)))
    case .viewReceived(let part, let bytes, let member) where isLimited:
      receiveView(part, bytes, from: member, &outbox)
    case .unconfirmedHosts(let hosts) where !isLimited:
      views.unconfirmed = hosts
      sendEphemeralViews(&outbox)
    case .presence(let change): track(change, at: now, &outbox)
    case .second: tick(at: now, &outbox)
    case .minute:
      // An invitation may have expired.
      if views.hosts.contains(where: { $0.peer == nil }) {
        update(announcingTo: .nobody, &outbox) { _ in [] }
      }
      dial(isRepeating: true, &outbox)
    default: break
    }
  }

  private func tick(at now: MeshInstant, _ outbox: inout EventOutbox) {
    applyStagedRecords(&outbox)
    guard let enrolment else { return }
    store.tick(enrolment, &outbox)
    lateArrivals.tick(enrolment)
    if inquiry.ask(enrolment, in: presence, at: now.time, &outbox) { sendEphemeralViews(&outbox) }
    retireDueHosts(at: now, &outbox)
    // A replaced token may have the address of a member that has moved.
    let isTokenDue: Bool = now.seconds % (reachesPermanentMember ? 60 : 10) == 0
    if isTokenDue, options.tokenFile != nil, !store.isReading { store.read(&outbox) }
    if isEphemeral, !reachesPermanentMember {
      if standing.needsToken, !store.isReading { store.read(&outbox) }
      // This host's term may be running.
      if now.seconds % 10 == 0, standing.mayBeAccepted { dial(isRepeating: true, &outbox) }
    }
    let isWaiting: Bool = !enrolment.isMember && standing.refusal == nil
    guard isWaiting || dialer.unansweredSeconds > 0 else { return }
    dialer.unansweredSeconds = isWaiting ? dialer.unansweredSeconds + 1 : 0
    dial(&outbox)
  }

  private func track(_ change: PresenceChange, at now: MeshInstant, _ outbox: inout EventOutbox) {
    presence = change.table
    retirements.track(change, at: now.time)
    if let enrolment { inquiry.track(change, enrolment) }
    if isLimited { views.refuseUnvouchedHosts(in: presence, &outbox) }
    if isEphemeral, change.found.contains(where: isPermanent), !isRemoved { standing.refusal = nil }
    let moved: [PeerName] = change.found + change.lost + change.forgotten
    if !moved.isEmpty || change.affects(\.limited) { dial(&outbox) }
    guard moved.contains(where: presence.ephemeral.contains) else { return }
    retireDueHosts(at: now, &outbox)
    if change.affects(vacantNames) { outbox.send(.peers(.mesh(.identity(identity)))) }
    sendEphemeralViews(&outbox)
  }

  private func adopt(_ wanted: Configuration.Mesh, _ outbox: inout EventOutbox) {
    options.reload(from: wanted)
    store.directory = KeyDirectory(options)
    guard store.directory != nil || enrolment != nil else { return }
    if store.directory == nil { replaceEnrolment(by: nil) }
    let applicant = KeyFileRead.Applicant(name: name, nickname: options.nickname, random: random)
    store.read(for: enrolment?.hasJoined == true ? nil : applicant, &outbox)
    outbox.send(.peers(.mesh(.identity(identity))))
    dial(isRepeating: true, &outbox)
  }

  private func replaceEnrolment(by new: Enrolment?) {
    // A token's addresses apply only at a start. Without them, the host could found a cluster.
    let hasNewPeers: Bool = !Set(new?.permanentPeers ?? []).isSubset(of: options.peers)
    if ownExpiry == nil || !hasNewPeers { enrolment = new }
    gossip = enrolment.map(RosterGossip.init)
    withheld = nil
    standing.refusal = nil
    store.failure = nil
  }

  private func handle(_ outcome: AuthenticationOutcome, _ outbox: inout EventOutbox) {
    guard let judge else { return }
    standing.record(outcome, judge, in: presence)
    guard case .accepted(let peer) = outcome else { return }
    standing.isRestoredAlone = false
    dialer.needsAddresses = true
    let named: [HostIdentity] = judge.enrolment.roster.members(named: peer.name)
    for host in named { retirements.setFarewell(of: host, at: nil) }
    let isKnown: Bool = named.contains { $0.handshakeKey == peer.key }
    // A limited relay could pass the admission, which ends the pin, and then drop the removals.
    if !isKnown, gossip?.hasLimitedHosts == true { sendRoster(to: peer.name, &outbox) }
    switch try? judge.verdict(on: peer, isReview: false) {
    // Another host used the invitation during the handshake. A review closes the session.
    case nil: outbox.send(.peers(.mesh(.identity(identity))))
    case .newcomer(let records)?:
      decide(&outbox) { $0.admit(records, now: dependencies.wallClock()) }
      // The earlier roster would not tell the newcomer of its admission.
      if withheld == nil { sendRoster(to: peer.name, &outbox) }
      withheld?.rosterRecipients.insert(peer.name)
    // A permanent member announces an ephemeral peer, and gives it the roster.
    case .member(let records)?
    where isEphemeral && !records.isEmpty && records.allSatisfy(\.isForgettable):
      update(announcingTo: .nobody, &outbox) { $0.roster.merge(records) }
    case .member(let records)?:
      update(announcingTo: .everybody, &outbox) { $0.roster.merge(records) }
      // A password session that was upgraded in place does not compare digests.
      if !isKnown { sendRoster(to: peer.name, &outbox) }
    }
  }

  // MARK: Key files

  /// Whether a reload's keys or token are still to be read.
  package var isReadingKeys: Bool { store.isReading }

  /// Whether a request has to wait before `checkIsSaved`.
  package var isSaving: Bool {
    store.hasStagedRecords || store.isWritingLastingChange && !store.isStalled
  }

  package func checkIsSaved() throws(ControlPlaneError) { try store.checkIsSaved() }

  /// Releases what has waited for the write, even a failed one: a full disk must not stop joins.
  package func finish(_ outcome: KeyFileWrite.Outcome, _ outbox: inout EventOutbox) {
    store.record(outcome)
    sendWithheldGossip(&outbox)
    applyStagedRecords(&outbox)
    answerPolls(&outbox)
  }

  package func finish(_ outcome: KeyFileRead.Outcome, _ outbox: inout EventOutbox) {
    let isLatest: Bool = store.record(outcome)
    if isLatest, let opened = outcome.enrolment, enrolment?.hasJoined != true {
      do { replaceEnrolment(by: try opened.get()) } catch { store.failure = error.description }
      outbox.send(.peers(.mesh(.identity(identity))))
      dial(isRepeating: true, &outbox)
    }
    // Opening the directory may have replaced files.
    let mayDiffer: Bool = isLatest ? store.hasChangedSinceRead : enrolment?.hasJoined == true
    if outcome.enrolment != nil, mayDiffer, let enrolment {
      store.save([.all], of: enrolment, &outbox)
    }
    guard isLatest else { return }
    if isEphemeral, !reachesPermanentMember, standing.needsToken {
      renew(with: outcome.token, &outbox)
    }
    consider(outcome.token, &outbox)
  }

  /// Dials the addresses in `mesh.token_file`.
  private func consider(_ file: Result<Token?, MembershipError>, _ outbox: inout EventOutbox) {
    guard let enrolment else { return }
    let former: ConfiguredToken = store.token
    store.record(
      ConfiguredToken(
        file, at: options.tokenFile ?? "", beside: enrolment, settings: clusterSettings))
    if store.token.contacts != former.contacts { dial(&outbox) }
    guard !store.token.peers.isEmpty || !former.peers.isEmpty else { return }
    let peers: [PeerTarget] = store.token.peers.filter { !options.peers.contains($0) }
    outbox.send(.peers(.tokenPeers(peers.map(\.description))))
  }

  /// Applies anew if `mesh.token_file` has a successor of the token that the cluster refuses.
  private func renew(with token: Result<Token?, MembershipError>, _ outbox: inout EventOutbox) {
    guard let former = enrolment,
      let renewed = store.renew(former, with: token, now: dependencies.wallClock(), &outbox)
    else { return }
    (enrolment, gossip, standing.refusal) = (renewed, RosterGossip(renewed), nil)
    retirements.track(renewed, at: dependencies.clock().time)
    outbox.send(.peers(.mesh(.identity(identity))))
    dial(isRepeating: true, &outbox)
  }

  private func applyStagedRecords(_ outbox: inout EventOutbox) {
    guard let records: [SignedRecord] = store.takeDueRecords() else { return }
    update(announcingTo: .everybody, &outbox) { $0.roster.merge(records) }
  }

  private func sendWithheldGossip(_ outbox: inout EventOutbox) {
    guard let due: WithheldGossip = withheld, store.hasWritten(due.version), let enrolment
    else { return }
    withheld = nil
    updateGossip(from: enrolment, isLasting: due.isLasting)
    // The roster goes first, because it has the removals that a newcomer must know once admitted.
    for peer in due.rosterRecipients.sorted() { sendRoster(to: peer, &outbox) }
    gossip?.send(due.records, to: .everybody, &outbox)
    guard !views.hosts.isEmpty else { return }
    sendEphemeralViews(&outbox)
    gossip?.sendViews(to: views.hosts, &outbox)
  }

  /// An answer tells the operator that this host keeps a removal.
  private func answerPolls(_ outbox: inout EventOutbox) {
    guard !store.isWritingLastingChange else { return }
    for peer in pollers.sorted() { RosterPoll.answer(peer, with: summary, &outbox) }
    pollers = []
  }

  // MARK: Gossip

  private func receive(_ message: GossipMessage, _ outbox: inout EventOutbox) {
    // Relay even known content: hosts further down the broadcast tree may lack the content.
    if message.way == .broadcast {
      outbox.send(.peers(.sendGossip(message.channel, message.payload, to: message.onward)))
    }
    guard let enrolment, let content = try? RosterMessage(bytes: message.payload) else { return }
    // Records from a state exchange are news to this side of a healed partition.
    let isNews: Bool = message.way != .broadcast && enrolment.hasJoined
    let onward: GossipRecipients = isNews ? .everybody : .nobody
    switch content {
    case .records(let bundle) where bundle.cluster == enrolment.roster.cluster:
      update(announcingTo: onward, &outbox) { $0.roster.merge(bundle.records) }
    case .withGrants(let bundle, let grants) where bundle.cluster == enrolment.roster.cluster:
      update(announcingTo: onward, &outbox) { enrolment in
        defer { enrolment.merge(grants, now: dependencies.wallClock()) }
        return enrolment.roster.merge(bundle.records)
      }
    case .farewell(let peer, let signature) where peer == message.source:
      guard let uid: UInt64 = retirements.uids[peer],
        let host = enrolment.signer(ofFarewell: signature, named: peer, uid: uid)
      else { return }
      retirements.setFarewell(of: host, at: dependencies.clock().time)
    case .inquiry(let hosts):
      let ruling = inquiry.ruling(on: hosts, enrolment, unixTime: dependencies.wallClock())
      outbox.send(ruling, to: .peer(message.source))
    case .ruling(let cleared, let barred):
      let hosts: [HostIdentity] = inquiry.receive(
        cleared: cleared, barred: barred, from: message.source, enrolment,
        at: dependencies.clock().time, unixTime: dependencies.wallClock())
      guard !hosts.isEmpty, let gossip else { return }
      // The state exchange with that member has left these hosts out.
      gossip.send(
        gossip.records(of: living.filter(hosts.contains)), to: .peer(message.source), &outbox)
      sendEphemeralViews(&outbox)
    case .poll where store.isWritingLastingChange:
      if presence.connected.contains(message.source) { pollers.insert(message.source) }
    case .poll: RosterPoll.answer(message.source, with: summary, &outbox)
    case .acceptsEphemeralHosts, .summary:
      guard presence.connected.contains(message.source),
        answers.record(content, from: message.source, own: summary)
      else { return }
      sendRoster(to: message.source, &outbox)
      outbox.send(.poll, to: .peer(message.source))
    default: break
    }
  }

  /// Takes a limited host's roster and grant. A newcomer's word about the grant does not count.
  private func receiveView(
    _ part: ViewPart, _ bytes: [UInt8], from sender: PeerName, _ outbox: inout EventOutbox
  ) {
    guard part == .membership || part == .ephemeralHosts else { return }
    switch (part, try? RosterMessage(bytes: bytes)) {
    case (.membership, .withGrants(let bundle, let grants)?):
      update(announcingTo: .nobody, &outbox) { enrolment in
        let added: [SignedRecord] = enrolment.roster.merge(bundle.records)
        if !enrolment.roster.members(named: sender).isEmpty { enrolment.merge(grants, now: 0) }
        return added
      }
    case (.ephemeralHosts, .vouching(let bundle, let hosts)?):
      update(announcingTo: .nobody, &outbox) { $0.roster.merge(bundle.records) }
      if isPermanent(sender) { views.vouched.replace(hosts, of: sender, in: presence) }
      views.refuseUnvouchedHosts(in: presence, &outbox)
    default: outbox.refuseUnicast(from: sender, problem: "a malformed roster")
    }
  }

  private func sendEphemeralViews(_ outbox: inout EventOutbox) {
    gossip?.sendEphemeralViews(
      to: views.hosts, living: living, unconfirmed: views.unconfirmed, &outbox)
  }

  private var summary: RosterPoll.Summary { (gossip?.pollDigest ?? [], options.requiresKeys) }

  private func sendRoster(to peer: PeerName, _ outbox: inout EventOutbox) {
    withheld?.rosterRecipients.insert(peer)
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
    guard views.track(enrolment, now: dependencies.wallClock(), &outbox) else { return }
    sendEphemeralViews(&outbox)
    gossip?.sendViews(to: views.hosts, &outbox)
  }

  private func updateGossip(from enrolment: Enrolment, isLasting: Bool) {
    if isLasting {
      gossip = RosterGossip(enrolment)
    } else {
      gossip?.updateEphemeralHosts(from: enrolment)
    }
  }

  /// Like `update` for an admission or a grant by this host, which is announced once on disk.
  private func decide(_ outbox: inout EventOutbox, _ edit: (inout Enrolment) -> [SignedRecord]) {
    update(announcingTo: .everybody, isWithheld: store.directory != nil, &outbox, edit)
  }

  /// Stores, gossips and enforces the records that `edit` adds, without waiting for the disk.
  private func update(
    announcingTo recipients: GossipRecipients, isWithheld: Bool = false,
    retiring due: [HostIdentity: RetirementCause] = [:], _ outbox: inout EventOutbox,
    _ edit: (inout Enrolment) -> [SignedRecord]
  ) {
    guard let before = enrolment else { return }
    let change = RosterChange(of: before, retiring: due, now: dependencies.wallClock(), edit)
    enrolment = change.after
    guard !change.isEmpty else { return }
    directory.forget(change.vacatedNames)
    answers.forget(change.vacatedNames)
    pollers.subtract(change.vacatedNames)
    dialer.needsAddresses = true
    store.save(change, &outbox)
    change.log(to: dependencies.logger)
    lateArrivals.track(
      change, inquiry, unixTime: dependencies.wallClock(), logger: dependencies.logger)
    if isWithheld {
      withheld = withheld ?? WithheldGossip()
      withheld?.version = store.version
      withheld?.records += change.added
    }
    withheld?.track(change)
    if withheld == nil { updateGossip(from: change.after, isLasting: change.isLasting) }
    if recipients != .nobody, !isWithheld { gossip?.send(change.added, to: recipients, &outbox) }
    retirements.track(change.after, at: dependencies.clock().time)
    if isEphemeral, before.isMember, !reachesPermanentMember {
      inquiry.doubt(change.after.otherEphemeralHosts.subtracting(before.otherEphemeralHosts))
    }
    outbox.send(.peers(.mesh(.identity(identity))))
    if !due.isEmpty {
      let ended: [PeerName] = due.keys.map(\.name).sorted()
      outbox.send(.presence(.retired(ended)))
      outbox.send(.peers(.mesh(.retired(ended))))
    }
    announceMembers(&outbox)
    dial(&outbox)
  }

  // MARK: Retirement

  /// The ephemeral members whose records may be passed on.
  private var living: [HostIdentity] {
    guard let enrolment else { return [] }
    let own: [HostIdentity] = isEphemeral && !standing.hasDeparted ? [enrolment.host] : []
    let others: [HostIdentity] = retirements.living(in: presence, at: dependencies.clock().time)
    return (own + others).filter { enrolment.roster.isMember($0) && !inquiry.isInDoubt($0) }
  }

  private func isPermanent(_ peer: PeerName) -> Bool { enrolment?.isPermanent(peer) == true }

  private var reachesPermanentMember: Bool { presence.connected.contains(where: isPermanent) }

  package func setPeerUIDs(_ uids: [PeerName: UInt64]) { retirements.setUIDs(uids) }

  private func retireDueHosts(at now: MeshInstant, _ outbox: inout EventOutbox) {
    var due: [HostIdentity: RetirementCause] = retirements.due(in: presence, at: now.time)
    for host in inquiry.takeBarred(at: now.time) where enrolment?.roster.isMember(host) == true {
      due[host] = .barred
    }
    if !due.isEmpty { update(announcingTo: .nobody, retiring: due, &outbox) { _ in [] } }
  }

  /// Has the members retire this host as soon as it leaves the mesh, if it is ephemeral.
  package func sayFarewell(_ outbox: inout EventOutbox) {
    guard let enrolment, isEphemeral else { return }
    standing.hasDeparted = true
    guard let uid: UInt64 = retirements.uids[name] else { return }
    outbox.send(enrolment.farewell(uid: uid), to: .everybody)
  }

  // MARK: Addresses of members

  private func dial(isRepeating: Bool = false, _ outbox: inout EventOutbox) {
    let known: [Contact] = enrolment?.contacts ?? []
    let offered: [Contact] = store.token.contacts.filter {
      !known.contains($0) && enrolment?.roster.isRevoked($0.name) == false
    }
    let contacts: [Contact] = offered + known
    for input in dialer.inputs(for: contacts, in: presence, isRepeating: isRepeating) {
      outbox.send(.peers(.mesh(input)))
    }
  }

  /// Whether sessions or members have changed since `learnAddresses`.
  package var needsAddresses: Bool { dialer.needsAddresses }

  package func learnAddresses(from mesh: MeshReport, _ outbox: inout EventOutbox) {
    dialer.needsAddresses = false
    guard let known = enrolment, known.isMember else { return }
    enrolment?.contacts = MemberDialer.contacts(of: known, in: mesh)
    guard let enrolment, enrolment.contacts != known.contacts else { return }
    store.save([.contacts], of: enrolment, &outbox)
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

  package var grantees: [LimitedHost] { views.hosts }

  /// Replaces the networks of the limited host with a nickname, or else of its invitation.
  package func grant(
    _ networks: [Grant.Network], to nickname: String, invitation: [UInt8]?,
    _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) {
    if let invitation {
      try checkIsFullMember()
      let records: [SignedRecord] = try enrolled().roster.checkedRecords(invitation)
      decide(&outbox) { $0.roster.merge(records) }
    }
    let named: [LimitedHost] = views.hosts.filter { $0.nickname == nickname }
    let chosen: LimitedHost? = named.first { $0.peer != nil } ?? named.first
    decide(&outbox) { enrolment in
      // Invitations on both sides of a partition can give two hosts one name, but not one block.
      for host in named {
        enrolment.grant(
          host == chosen ? networks : [], as: host.macPrefix, now: dependencies.wallClock())
      }
      return []
    }
  }

  /// Stores all of the records or none. They take effect once `isSaving` is false.
  package func publish(_ bytes: [UInt8], _ outbox: inout EventOutbox) throws(ControlPlaneError) {
    try checkIsFullMember()
    let enrolment: Enrolment = try enrolled()
    let records: [SignedRecord] = try enrolment.roster.checkedRecords(bytes)
    store.stage(records, beside: enrolment, &outbox)
    applyStagedRecords(&outbox)
  }

  /// Asks all hosts for their digests.
  package func poll(_ outbox: inout EventOutbox) {
    answers = RosterPoll()
    if enrolment != nil { outbox.send(.poll, to: .everybody) }
  }

  /// Whether every reachable member has answered the poll with this host's digest.
  package var isPollComplete: Bool {
    guard let enrolment, !isLimited else { return true }
    return answers.isComplete(for: enrolment.roster, in: presence, own: summary)
  }

  /// Records the nicknames that peers have now, or had last.
  package func learnNicknames(_ peers: [PeerReference]) {
    if let enrolment { directory.learn(peers, in: enrolment.roster) }
  }

  /// Returns the only absent member with a nickname, if it is ephemeral. No ring has such names.
  package func absentEphemeralHost(called text: String) -> PeerName? {
    enrolment.flatMap { directory.absentEphemeralHost(called: text, $0, in: presence) }
  }

  package func hosts(in mesh: MeshReport) throws(ControlPlaneError) -> [HostReport] {
    let now: Duration = dependencies.clock().time
    return directory.hosts(of: try enrolled(), mesh, retirements, in: presence, at: now)
      .map { answers.added(to: $0, own: summary) }
  }

  package func invitations() throws(ControlPlaneError) -> [InvitationReport] {
    directory.invitations(of: try enrolled(), in: presence, now: dependencies.wallClock())
  }

  package func report(in mesh: MeshReport) -> MembershipReport? {
    var report: MembershipReport? = enrolment?.report(
      refusal: standing.refusal ?? ownExpiry, now: dependencies.wallClock())
    if mesh.counts.refusedMessages > 0 { report?.refusedMessages = mesh.counts.refusedMessages }
    if !options.requiresKeys { report?.migration = enrolment?.migrationStep(in: mesh) }
    return report
  }

  /// Set if this host needs a new token, and would not see one.
  private var credentialProblem: String? {
    guard standing.needsToken, let path: String = options.tokenFile,
      path.hasPrefix("/run/credentials/")
    else { return nil }
    return "\(path) is a copy that systemd makes when the unit starts: after you have replaced "
      + "the token, run 'systemctl restart weft'"
  }

  package var problems: [Problem] {
    let now: Duration = dependencies.clock().time
    let absence: String? = enrolment.flatMap { directory.absenceProblem($0, in: presence, at: now) }
    let own: [Problem] = Problem.present([
      .keysNotStored: store.problem, .tokenMismatch: store.token.problem ?? credentialProblem,
      .memberAbsent: standing.refusal == nil ? absence : nil,
      .memberOutdated: enrolment.flatMap { standing.outdatedProblem($0.roster, directory) },
      .restoredAlone: standing.restoreProblem,
      .hostRetired: standing.departureNotice, .memberReturned: lateArrivals.problem,
    ])
    return own + (enrolment?.problems(refusal: standing.refusal ?? ownExpiry) ?? [])
  }
}

extension Enrolment {
  /// The peers that own no addresses or records: removed hosts and other hosts that are limited.
  fileprivate var namesWithoutState: Set<PeerName> {
    roster.revokedNames.union(roster.limitedNames.subtracting([host.name]))
  }
}
