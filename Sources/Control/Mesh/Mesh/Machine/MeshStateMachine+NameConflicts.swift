// SPDX-License-Identifier: Apache-2.0

import Inet

// Resolves two peers with the same name and different UIDs: either a restart, or two hosts cloned
// from one image. The existing peer is probed; if it responds, the new one is rejected.
extension MeshStateMachine {
  /// A certificate binds the name, so a member cannot just change `mesh.name`.
  var duplicateNameRemedy: String {
    hasIdentity
      ? "on the copy of the machine, run 'weft join --copy' with a token from 'weft invite'"
      : "change mesh.name on one of them (the default is derived from the machine-id, which cloned "
        + "machines share)"
  }

  /// Whether peers refuse this host because a running host has the same name.
  public func isDuplicate(now: MeshInstant) -> Bool {
    nameConflicts.current(now: now).contains { $0.refused.address == nil }
  }

  // MARK: Detection

  /// Puts a handshake on hold if another live peer may have the same name. Returns whether it did.
  mutating func awaitNameConflict(
    _ features: HandshakeFeatures, on session: SessionIdentifier
  ) -> Bool {
    let neighbour = sessionOfPeer[features.name].flatMap { connections[$0]?.peering?.features }
    guard let known = neighbour?.uid ?? topology.peers[features.name]?.uid, known != 0,
      known != features.uid, let way = way(to: features.name),
      let address = connections[session]?.remote.address
    else { return false }
    if let departure = departures[features.name], departure.uid == known,
      departure.explains(features, at: address, now: now)
    {
      return false
    }
    let wait: Duration =
      neighbour.map { timeout(for: $0) } ?? timeout(forDistant: features.name, claimedFrom: address)
    let nameConflict = PendingNameConflict(
      features, now: now, timeout: wait, isDistant: neighbour == nil)
    connections[session]?.nameConflict = nameConflict
    contests.append(session)
    // If the host has rebooted, its kernel resets the old connection in response.
    sendNameConflict(
      NameConflictMessage(
        .question, uid: features.uid, address: address, nickname: features.nickname),
      features.name, over: way)
    deadlineChanged(of: session)
    return true
  }

  /// Returns how long to wait for proof that the existing peer with a duplicate name is alive.
  private func timeout(for neighbour: HandshakeFeatures) -> Duration {
    let hasFastHeartbeats =
      options.hasFastHeartbeats && neighbour.extensions.contains(HandshakeFeatureFlag.lively)
    return hasFastHeartbeats ? MeshTiming.nameConflictFastTimeout : MeshTiming.nameConflict
  }

  /// A claim from the peer's known address is probably a restart, which should not wait long.
  private func timeout(forDistant name: PeerName, claimedFrom address: UnderlayAddress) -> Duration
  {
    addresses(ofDistant: name).contains(address) && !nameConflicts.contains(name, now: now)
      ? MeshTiming.nameConflictRestartTimeout : MeshTiming.nameConflictRemoteTimeout
  }

  // MARK: Resolution

  /// Admits held sessions whose peer name is now free, and rejects confirmed duplicates.
  mutating func resolveNameConflicts() {
    let waiting = contests
    contests = []
    for session in waiting {
      guard var nameConflict = connections[session]?.nameConflict else { continue }
      let conflictingSession = conflictingSession(of: nameConflict)
      if let conflictingSession, nameConflict.isDistant,
        let neighbour = connections[conflictingSession]?.peering?.features
      {
        // The existing peer has just become a neighbour; monitor it directly.
        nameConflict.begin(now: now, timeout: timeout(for: neighbour), isDistant: false)
        connections[session]?.nameConflict = nameConflict
        deadlineChanged(of: session)
      }
      let isGone: Bool =
        nameConflict.isDistant ? !knows(nameConflict.features.name) : conflictingSession == nil
      if let holder = holder(against: nameConflict) {
        refuse(session, nameConflict.features, for: holder.host, uid: holder.uid)
      } else if nameConflict.until <= now || isGone {
        admitSession(nameConflict, on: session)
      } else {
        contests.append(session)
      }
    }
  }

  /// Returns the existing peer with the disputed name if it has proved to be alive.
  private func holder(
    against nameConflict: PendingNameConflict
  ) -> (host: PeerNameConflicts.Host, uid: UInt64)? {
    let name = nameConflict.features.name
    if let conflictingSession = conflictingSession(of: nameConflict),
      let known = connections[conflictingSession]?.peering?.features,
      let connection = connections[conflictingSession],
      nameConflict.answer?.uid == known.uid || connection.seenAt >= nameConflict.proofAt
    {
      let address = connection.remote.address
      return (PeerNameConflicts.Host(nickname: known.nickname, address: address), known.uid)
    }
    guard nameConflict.isDistant, let answer = nameConflict.answer else { return nil }
    let address: UnderlayAddress = addresses(ofDistant: name).min() ?? .any
    return (PeerNameConflicts.Host(nickname: answer.nickname, address: address), answer.uid)
  }

  /// Returns our session to a peer with the same name but a different UID.
  private func conflictingSession(of nameConflict: PendingNameConflict) -> SessionIdentifier? {
    guard let session = sessionOfPeer[nameConflict.features.name],
      connections[session]?.peering?.features.uid != nameConflict.features.uid
    else { return nil }
    return session
  }

  private mutating func admitSession(
    _ nameConflict: PendingNameConflict, on session: SessionIdentifier
  ) {
    if let conflictingSession = conflictingSession(of: nameConflict) {
      let problem = "no messages from the peer since it reconnected with a different UID"
      end(
        conflictingSession, SessionCloseReason(refusal: .slow, problem: problem, isReplaced: true))
    }
    connections[session]?.nameConflict = nil
    admit(nameConflict.features, on: session)
    for (tag, payload) in nameConflict.messages { take(tag, payload, on: session) }
  }

  /// Rejects a session whose peer has the same name as `holder`, and notifies both hosts.
  private mutating func refuse(
    _ session: SessionIdentifier, _ features: HandshakeFeatures, for holder: PeerNameConflicts.Host,
    uid: UInt64
  ) {
    guard let address = connections[session]?.remote.address else { return }
    let refused = PeerNameConflicts.Host(nickname: features.nickname, address: address)
    let pair = PeerNameConflicts.Pair(name: features.name, survivor: holder, refused: refused)
    sendNameConflict(
      NameConflictMessage(.refused, uid: uid, address: holder.address, nickname: holder.nickname),
      features.name, over: session)
    end(
      session,
      SessionCloseReason(refusal: .namesake, problem: pair.problem(remedy: duplicateNameRemedy)))
    if let way = way(to: features.name) {
      sendNameConflict(
        NameConflictMessage(
          .kept, uid: features.uid, address: address, nickname: features.nickname),
        features.name, over: way)
    }
    recordNameConflict(pair)
  }

  private mutating func recordNameConflict(_ pair: PeerNameConflicts.Pair) {
    guard nameConflicts.record(pair, now: now) else { return }
    record(
      .peers, .warning, "two hosts have the same name",
      [
        "name": pair.name.description, "stays": pair.survivor.description,
        "refused": pair.refused.description, "hint": duplicateNameRemedy,
      ])
  }

  // MARK: Messages

  /// Handles a message on the name conflict channel.
  mutating func handleNameConflict(_ gossip: GossipMessage) {
    guard gossip.way == .unicast, let message = NameConflictMessage(gossip.payload) else {
      counts.unknownMessages += 1
      return
    }
    // After our restart the message may be about us. Still answer a probe, to end the sender's
    // wait.
    guard message.uid != options.uid || message.kind == .question else { return }
    let own = PeerNameConflicts.Host(nickname: options.nickname)
    let other = PeerNameConflicts.Host(nickname: message.nickname, address: message.address)
    switch message.kind {
    case .question:
      guard let way = way(to: gossip.source) else { return }
      sendNameConflict(
        NameConflictMessage(.answer, uid: options.uid, nickname: options.nickname), gossip.source,
        over: way)
    case .answer: receiveAnswer(message, of: gossip.source)
    case .kept: recordNameConflict(.init(name: options.name, survivor: own, refused: other))
    case .refused:
      // A peer may close only its own connection.
      guard gossip.neighbour == gossip.source, let session = sessionOfPeer[gossip.source] else {
        return
      }
      let pair = PeerNameConflicts.Pair(name: options.name, survivor: other, refused: own)
      recordNameConflict(pair)
      end(
        session,
        SessionCloseReason(refusal: .namesake, problem: pair.problem(remedy: duplicateNameRemedy)))
    }
  }

  private mutating func receiveAnswer(_ answer: NameConflictMessage, of name: PeerName) {
    for session in contests {
      guard let nameConflict = connections[session]?.nameConflict,
        nameConflict.features.name == name
      else { continue }
      if nameConflict.features.uid != answer.uid {
        connections[session]?.nameConflict?.answer = answer
      } else if nameConflict.isDistant {
        // The probe reached the new peer itself, so there is no conflict.
        connections[session]?.nameConflict?.begin(now: now, timeout: .zero, isDistant: true)
      }
    }
  }

  /// Returns the addresses at which other peers see a non-neighbour.
  private func addresses(ofDistant name: PeerName) -> [UnderlayAddress] {
    let others = topology.peers.values.filter { $0.name != options.name }
    return others.compactMap { $0.connection(with: name) }
      .compactMap { UnderlaySocketAddress($0.address)?.address }
  }

  /// Returns the session to the next hop towards a peer.
  private mutating func way(to name: PeerName) -> SessionIdentifier? {
    if let session = sessionOfPeer[name] { return session }
    renewGossipRoutes()
    return routes.all.unicast[name].flatMap { sessionOfPeer[$0] }
  }

  private mutating func sendNameConflict(
    _ message: NameConflictMessage, _ name: PeerName, over session: SessionIdentifier
  ) {
    let envelope = GossipEnvelope(
      channel: GossipChannel.nameConflicts.name, source: options.name, destination: name,
      payload: message.payload)
    counts.gossipSent += 1
    send(.gossipUnicast, envelope.gob, on: session)
  }
}

/// The state of a handshake on hold while an existing peer with the same name is probed.
struct PendingNameConflict: Sendable {
  let features: HandshakeFeatures
  /// From when traffic proves the existing peer alive; earlier traffic may be from a dead process.
  private(set) var proofAt: MeshInstant
  /// When the existing peer is presumed dead.
  private(set) var until: MeshInstant
  /// Whether the existing peer is reachable only through other peers.
  private(set) var isDistant: Bool
  /// The existing peer's response to the probe; nil until it arrives.
  var answer: NameConflictMessage?
  /// Messages from the new peer, buffered while on hold.
  private(set) var messages: [(tag: MessageTag, payload: [UInt8])] = []
  private var bufferedBytes = 0

  /// The buffer limit in bytes. A restarted peer has little state to send.
  static let lengthMax = 1 << 20

  init(_ features: HandshakeFeatures, now: MeshInstant, timeout: Duration, isDistant: Bool) {
    self.features = features
    proofAt = now
    until = now
    self.isDistant = isDistant
    begin(now: now, timeout: timeout, isDistant: isDistant)
  }

  /// Restarts the probe timers.
  mutating func begin(now: MeshInstant, timeout: Duration, isDistant: Bool) {
    proofAt = now.advanced(by: MeshTiming.nameConflictProofDelay)
    until = now.advanced(by: timeout)
    self.isDistant = isDistant
  }

  /// Buffers a message. Returns false if the buffer is full.
  mutating func keep(_ tag: MessageTag, _ payload: [UInt8]) -> Bool {
    // Charge an overhead, so that empty messages count too.
    bufferedBytes += payload.count + 64
    guard bufferedBytes <= Self.lengthMax else { return false }
    messages.append((tag, payload))
    return true
  }
}
