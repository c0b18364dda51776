// SPDX-License-Identifier: Apache-2.0

package import Components
internal import Config
package import Inet
internal import Logging
internal import Membership
package import Mesh
package import MeshAPI

/// Replicates and stores the roster, admits newcomers, and gives the mesh its identity.
///
/// On a host that has only a password, the component waits for a reload that configures keys.
package final class MembershipController: Component {
  private static let channel = GossipChannel("weft-membership")
  package static var channels: [GossipChannel] { [channel] }

  /// How long a member may be unreachable before that is a problem.
  private static let absenceMax: Duration = .seconds(600)

  private let dependencies: Dependencies
  private let name: PeerName
  private var options: Configuration.Mesh
  private var random: any RandomNumberGenerator & Sendable
  private var enrolment: Enrolment?
  /// The cached SHA-256 digest of the membership records.
  private var digest: [UInt8] = []
  private var dialer = MemberDialer()
  /// Each member's answer to the latest poll for the digest of its membership records.
  private var summaries: [PeerName: (digest: [UInt8], requiresKeys: Bool)] = [:]
  /// Why a member last refused this host; nil once a member has accepted this host.
  private var refusal: PeerRefusal?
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
    _ dependencies: Dependencies
  ) {
    self.dependencies = dependencies
    self.name = name
    self.options = options.config.mesh
    self.random = random
    enrolment = options.enrolment
    digest = enrolment?.roster.digest ?? []
    checkToken()
  }

  package var identity: MeshIdentity? {
    guard let judge else { return nil }
    var identity = MeshIdentity(
      key: judge.enrolment.keys.handshake,
      credential: judge.enrolment.credential(lengthMax: MeshIdentity.credentialLengthMax),
      judge: judge)
    identity.acceptsOpenPeers = options.acceptsOpenPeers
    return identity
  }

  /// Whether this host knows that it was removed from the cluster.
  package var isRemoved: Bool { enrolment?.state(refusal: refusal) == .removed }

  private var judge: RosterJudge? {
    guard let enrolment else { return nil }
    // A peer that the operator has named is as trustworthy as one that the token names.
    let hasOwnPeers: Bool = !Set(options.peers).isSubset(of: enrolment.permanentPeers)
    return RosterJudge(
      enrolment: enrolment,
      requiresPin: options.requiresKeys && !hasOwnPeers && !enrolment.hasJoined,
      wallClock: dependencies.wallClock)
  }

  // MARK: Events

  /// Dials the members. Call once the mesh's sockets are open.
  package func begin(_ outbox: inout EventOutbox) {
    if let enrolment { outbox.emit(.peersRemoved(enrolment.roster.revokedNames)) }
    dial(isRepeating: true, &outbox)
  }

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    switch event {
    case .configured(let wanted): adopt(wanted.config.mesh, &outbox)
    case .authentication(let outcome): handle(outcome, &outbox)
    case .gossipDelivered(let message) where message.channel == Self.channel:
      receive(message, &outbox)
    case .stateWanted(Self.channel, let recipients): sendRoster(to: recipients, &outbox)
    case .digestWanted(Self.channel): outbox.send(.peers(.digest(Self.channel, gossipDigest)))
    case .peersFound(let peers):
      dialer.reachable.formUnion(peers)
      for peer in peers { unreachableSince[peer] = nil }
      dial(&outbox)
    case .peersForgotten(let peers), .peersRestarting(let peers):
      for peer in peers where dialer.reachable.remove(peer) != nil {
        unreachableSince[peer] = now
        lostMembers.insert(peer)
      }
      dial(&outbox)
    case .second:
      if storageProblem != nil { save() }
      let isWaiting: Bool = enrolment?.isMember == false && refusal == nil
      guard isWaiting || dialer.unansweredSeconds > 0 else { return }
      dialer.unansweredSeconds = isWaiting ? dialer.unansweredSeconds + 1 : 0
      dial(&outbox)
    case .minute:
      let absent: [PeerName] = (enrolment?.roster.members ?? []).map(\.name)
        .filter { $0 != name && !dialer.reachable.contains($0) }
      unreachableSince = Dictionary(absent.map { ($0, unreachableSince[$0] ?? now) }) { $1 }
      lostMembers.formIntersection(absent)
      dial(isRepeating: true, &outbox)
    default: break
    }
  }

  private func adopt(_ wanted: Configuration.Mesh, _ outbox: inout EventOutbox) {
    options.reload(from: wanted)
    let directory = KeyDirectory(options)
    guard directory != nil || enrolment != nil else { return }
    if directory == nil || enrolment?.hasJoined != true {
      do {
        enrolment = try directory?.open(name: name, nickname: options.nickname, random: &random)
        (refusal, storageProblem) = (nil, nil)
      } catch {
        storageProblem = error.description
      }
    }
    digest = enrolment?.roster.digest ?? []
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
      refusal = nil
      dialer.needsAddresses = true
      let isKnown: Bool = enrolment?.roster.members(named: peer.name).isEmpty == false
      switch try? judge?.verdict(on: peer, isReview: false) {
      case .newcomer(let records)?: update(announcingTo: .everybody, &outbox) { $0.admit(records) }
      // Another host used the invitation during the handshake. A review closes the session.
      case nil: return outbox.send(.peers(.mesh(.identity(identity))))
      case .member(let records)?:
        update(announcingTo: .everybody, &outbox) { $0.roster.merge(records) }
      }
      // A password session that was upgraded in place does not compare digests.
      if !isKnown { sendRoster(to: .peer(peer.name), &outbox) }
    case .refusedBy(_, let reason) where reason.code != Refusal.Cause.cannotAdmit.rawValue:
      refusal = reason
    case .refused(_, let reason, let dialed)
    where reason.code == Refusal.Cause.otherCluster.rawValue:
      if dialed != nil || !options.requiresKeys, enrolment?.hasJoined == false { refusal = reason }
    default: break
    }
  }

  // MARK: Gossip

  /// Spreads the SHA-256 digest over four buckets.
  private var gossipDigest: GossipDigest {
    var result = GossipDigest()
    for (index, byte) in digest.enumerated() {
      result.insert(UInt64(byte) << (index % 8 * 8), into: UInt8(index / 8))
    }
    return result
  }

  private func receive(_ message: GossipMessage, _ outbox: inout EventOutbox) {
    // Relay even known content: hosts further down the broadcast tree may lack the content.
    if message.way == .broadcast {
      outbox.send(.peers(.sendGossip(Self.channel, message.payload, to: message.onward)))
    }
    guard let cluster = enrolment?.roster.cluster else { return }
    switch try? RosterMessage(bytes: message.payload) {
    case .records(let bundle)? where bundle.cluster == cluster:
      // Records from a state exchange are news to this side of a healed partition.
      let isNews: Bool = message.way != .broadcast && enrolment?.hasJoined == true
      update(announcingTo: isNews ? .everybody : .nobody, &outbox) {
        $0.roster.merge(bundle.records)
      }
    case .poll?:
      let summary = RosterMessage.summary(digest: digest, requiresKeys: options.requiresKeys)
      send(summary, to: .peer(message.source), &outbox)
    case .summary(let theirs, let requiresKeys)? where dialer.reachable.contains(message.source):
      let isFirst: Bool = summaries[message.source] == nil
      summaries[message.source] = (theirs, requiresKeys)
      guard isFirst, theirs != digest else { return }
      sendRoster(to: .peer(message.source), &outbox)
      send(.poll, to: .peer(message.source), &outbox)
    default: break
    }
  }

  private func sendRoster(to recipients: GossipRecipients, _ outbox: inout EventOutbox) {
    if let enrolment { send(.records(enrolment.roster.bundle), to: recipients, &outbox) }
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
    let before: Roster = changed.roster
    let added: [SignedRecord] = change(&changed)
    enrolment = changed
    guard !added.isEmpty else { return }
    enrolment?.contacts.removeAll { changed.roster.isRevoked($0.name) }
    digest = changed.roster.digest
    dialer.needsAddresses = true
    save()
    log(from: before, to: changed.roster)
    send(.records(RecordBundle(cluster: before.cluster, records: added)), to: recipients, &outbox)
    outbox.send(.peers(.mesh(.identity(identity))))
    let revoked: Set<PeerName> = changed.roster.revokedNames
    if revoked != before.revokedNames { outbox.emit(.peersRemoved(revoked)) }
    dial(&outbox)
  }

  private func log(from before: Roster, to after: Roster) {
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

  package func records() throws(ControlPlaneError) -> [UInt8] { try enrolled().roster.bundle.bytes }

  /// Applies all of the records or none.
  package func publish(_ bytes: [UInt8], _ outbox: inout EventOutbox) throws(ControlPlaneError) {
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
    dialer.reachable.allSatisfy {
      enrolment?.roster.members(named: $0).isEmpty != false || summaries[$0]?.digest == digest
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
    return (hosts.isEmpty || hosts == [host] ? nicknames[host.name] : nil) ?? host.nickname
  }

  package func hosts(in mesh: MeshReport) throws(ControlPlaneError) -> [HostReport] {
    try enrolled().hostReports(in: mesh, called: nickname).map { host in
      guard host.state == .member else { return host }
      var host: HostReport = host
      let summary = host.isLocal ? (digest, options.requiresKeys) : summaries[host.name]
      (host.isInSync, host.requiresKeys) = (summary.map { $0.0 == digest }, summary?.1)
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
    var report: MembershipReport? = enrolment?.report(refusal: refusal)
    if !options.requiresKeys { report?.migration = enrolment?.migrationStep(in: mesh) }
    return report
  }

  package var problems: [Problem] {
    let own: [Problem] = Problem.present([
      .keysNotStored: storageProblem, .tokenMismatch: tokenProblem, .memberAbsent: absenceProblem,
    ])
    return own + (enrolment?.problems(refusal: refusal) ?? [])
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
