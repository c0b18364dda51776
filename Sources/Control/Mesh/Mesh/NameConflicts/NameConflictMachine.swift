// SPDX-License-Identifier: Apache-2.0

import Inet

/// Resolves two peers with the same name and different UIDs: either a restart, or two hosts cloned
/// from one image. The existing peer is probed; if it responds, the new one is rejected.
struct NameConflictMachine: Sendable {
  enum Output: Sendable {
    /// The name is free. Deliver the buffered messages after admitting the session.
    case admit(SessionIdentifier, PendingNameConflict)
    case end(SessionIdentifier, SessionCloseReason)
  }

  var outputs: [Output] = []
  /// The sessions on hold, oldest first.
  private(set) var heldSessions: [SessionIdentifier] = []
  private(set) var recent = PeerNameConflicts()
  private var pending: [SessionIdentifier: PendingNameConflict] = [:]
  /// Former neighbours that are still in the topology.
  private var departures: [PeerName: PeerDisconnect] = [:]

  var deadline: MeshInstant? { pending.isEmpty ? nil : pending.values.map(\.until).min() }

  /// Whether peers refuse this host because a running host has the same name.
  func isDuplicate(now: MeshInstant) -> Bool {
    recent.current(now: now).contains { $0.refused.address == nil }
  }

  // MARK: Sessions

  /// Returns whether the new neighbour has just restarted.
  mutating func added(
    _ features: HandshakeFeatures, at address: UnderlayAddress, now: MeshInstant
  ) -> Bool {
    recent.forget { $0.concerns(features.name, at: address) }
    return departures.removeValue(forKey: features.name)?.explains(features, at: address, now: now)
      == true
  }

  /// A connection works, so this host is no longer being rejected as a duplicate.
  mutating func established() { recent.forget { $0.refused.address == nil } }

  mutating func ended(
    _ session: SessionIdentifier, _ connection: MeshConnection, isClosed: Bool, now: MeshInstant
  ) {
    release(session)
    guard isClosed, let features: HandshakeFeatures = connection.peering?.features else { return }
    departures[features.name] = PeerDisconnect(
      uid: features.uid, address: connection.remote.address, time: now)
  }

  mutating func forget(_ names: [PeerName]) {
    for name in names { departures[name] = nil }
  }

  /// Buffers a message if its session is on hold, and returns whether that is so.
  mutating func keep(_ tag: MessageTag, _ payload: [UInt8], on session: SessionIdentifier) -> Bool {
    guard let fits: Bool = pending[session]?.keep(tag, payload) else { return false }
    let problem: String = "the peer sent too much data before its name was verified as unique"
    if !fits {
      outputs.append(.end(session, SessionCloseReason(refusal: .tooLong, problem: problem)))
    }
    return true
  }

  private mutating func release(_ session: SessionIdentifier) {
    if pending.removeValue(forKey: session) != nil { heldSessions.removeAll { $0 == session } }
  }

  // MARK: Detection

  /// Whether another live peer may have the name that a handshake from `address` claims.
  func isDisputed(
    _ features: HandshakeFeatures, from address: UnderlayAddress, _ mesh: MeshView
  ) -> Bool {
    let name: PeerName = features.name
    guard
      let known: UInt64 = mesh.peering(with: name)?.features.uid ?? mesh.topology.peers[name]?.uid,
      known != 0, known != features.uid
    else { return false }
    guard let departure: PeerDisconnect = departures[name], departure.uid == known else {
      return true
    }
    return !departure.explains(features, at: address, now: mesh.now)
  }

  /// Puts a handshake on hold, and probes the existing peer.
  mutating func hold(
    _ features: HandshakeFeatures, on session: SessionIdentifier, from address: UnderlayAddress,
    _ mesh: MeshView, _ context: inout MeshContext
  ) {
    let neighbour: HandshakeFeatures? = mesh.peering(with: features.name)?.features
    let wait: Duration =
      neighbour.map { timeout(for: $0, mesh) }
      ?? timeout(forDistant: features.name, claimedFrom: address, mesh)
    let nameConflict = PendingNameConflict(
      features, now: mesh.now, timeout: wait, isDistant: neighbour == nil)
    pending[session] = nameConflict
    heldSessions.append(session)
    // If the host has rebooted, its kernel resets the old connection in response.
    unicast(
      NameConflictMessage(
        .question, uid: features.uid, address: address, nickname: features.nickname),
      to: features.name, &context)
  }

  /// Returns how long to wait for proof that the existing peer with a duplicate name is alive.
  private func timeout(for neighbour: HandshakeFeatures, _ mesh: MeshView) -> Duration {
    let hasFastHeartbeats =
      mesh.options.hasFastHeartbeats && neighbour.extensions.contains(HandshakeFeatureFlag.lively)
    return hasFastHeartbeats ? MeshTiming.nameConflictFastTimeout : MeshTiming.nameConflict
  }

  /// A claim from the peer's known address is probably a restart, which should not wait long.
  private func timeout(
    forDistant name: PeerName, claimedFrom address: UnderlayAddress, _ mesh: MeshView
  ) -> Duration {
    addresses(ofDistant: name, mesh).contains(address) && !recent.contains(name, now: mesh.now)
      ? MeshTiming.nameConflictRestartTimeout : MeshTiming.nameConflictRemoteTimeout
  }

  // MARK: Resolution

  /// Admits a held session if its peer name is now free, and rejects a confirmed duplicate.
  mutating func resolve(
    _ session: SessionIdentifier, _ mesh: MeshView, _ context: inout MeshContext
  ) {
    guard var conflict: PendingNameConflict = pending[session] else { return }
    let rival: SessionIdentifier? = conflictingSession(of: conflict, mesh)
    if let rival, conflict.isDistant, let neighbour = mesh.connections[rival]?.peering?.features {
      // The existing peer has just become a neighbour; monitor it directly.
      conflict.begin(now: mesh.now, timeout: timeout(for: neighbour, mesh), isDistant: false)
      pending[session] = conflict
    }
    if let holder = holder(against: conflict, mesh) {
      return refuse(session, conflict.features, for: holder.host, uid: holder.uid, mesh, &context)
    }
    let isGone: Bool =
      conflict.isDistant ? mesh.topology.peers[conflict.features.name] == nil : rival == nil
    guard conflict.until <= mesh.now || isGone else { return }
    if let rival {
      let problem: String = "no messages from the peer since it reconnected with a different UID"
      outputs.append(
        .end(rival, SessionCloseReason(refusal: .slow, problem: problem, isReplaced: true)))
    }
    release(session)
    outputs.append(.admit(session, conflict))
  }

  /// Returns the existing peer with the disputed name if it has proved to be alive.
  private func holder(
    against nameConflict: PendingNameConflict, _ mesh: MeshView
  ) -> (host: PeerNameConflicts.Host, uid: UInt64)? {
    let name = nameConflict.features.name
    if let conflictingSession = conflictingSession(of: nameConflict, mesh),
      let known = mesh.connections[conflictingSession]?.peering?.features,
      let connection = mesh.connections[conflictingSession],
      nameConflict.answer?.uid == known.uid || connection.seenAt >= nameConflict.proofAt
    {
      let address = connection.remote.address
      return (PeerNameConflicts.Host(nickname: known.nickname, address: address), known.uid)
    }
    guard nameConflict.isDistant, let answer = nameConflict.answer else { return nil }
    let address: UnderlayAddress = addresses(ofDistant: name, mesh).min() ?? .any
    return (PeerNameConflicts.Host(nickname: answer.nickname, address: address), answer.uid)
  }

  /// Returns our session to a peer with the same name but a different UID.
  private func conflictingSession(
    of nameConflict: PendingNameConflict, _ mesh: MeshView
  ) -> SessionIdentifier? {
    guard let session = mesh.sessionOfPeer[nameConflict.features.name],
      mesh.connections[session]?.peering?.features.uid != nameConflict.features.uid
    else { return nil }
    return session
  }

  /// Rejects a session whose peer has the same name as `holder`, and notifies both hosts.
  private mutating func refuse(
    _ session: SessionIdentifier, _ features: HandshakeFeatures, for holder: PeerNameConflicts.Host,
    uid: UInt64, _ mesh: MeshView, _ context: inout MeshContext
  ) {
    guard let address = mesh.connections[session]?.remote.address else { return }
    let refused = PeerNameConflicts.Host(nickname: features.nickname, address: address)
    let pair = PeerNameConflicts.Pair(name: features.name, survivor: holder, refused: refused)
    sendNameConflict(
      NameConflictMessage(.refused, uid: uid, address: holder.address, nickname: holder.nickname),
      features.name, over: session, mesh, &context)
    outputs.append(
      .end(
        session,
        SessionCloseReason(
          refusal: .namesake, problem: pair.problem(remedy: mesh.options.duplicateNameRemedy))))
    unicast(
      NameConflictMessage(
        .kept, uid: features.uid, address: address, nickname: features.nickname), to: features.name,
      &context)
    recordNameConflict(pair, mesh, &context)
  }

  private mutating func recordNameConflict(
    _ pair: PeerNameConflicts.Pair, _ mesh: MeshView, _ context: inout MeshContext
  ) {
    guard recent.record(pair, now: mesh.now) else { return }
    context.record(
      .peers, .warning, "two hosts have the same name",
      [
        "name": pair.name.description, "stays": pair.survivor.description,
        "refused": pair.refused.description, "hint": mesh.options.duplicateNameRemedy,
      ])
  }

  // MARK: Messages

  /// Handles a message on the name conflict channel.
  mutating func handleNameConflict(
    _ gossip: GossipMessage, _ mesh: MeshView, _ context: inout MeshContext
  ) {
    guard gossip.way == .unicast, let message = NameConflictMessage(gossip.payload) else {
      context.counts.unknownMessages += 1
      return
    }
    // After our restart the message may be about us. Still answer a probe, to end the sender's
    // wait.
    guard message.uid != mesh.options.uid || message.kind == .question else { return }
    let own = PeerNameConflicts.Host(nickname: mesh.options.nickname)
    let other = PeerNameConflicts.Host(nickname: message.nickname, address: message.address)
    switch message.kind {
    case .question:
      unicast(
        NameConflictMessage(.answer, uid: mesh.options.uid, nickname: mesh.options.nickname),
        to: gossip.source, &context)
    case .answer: receiveAnswer(message, of: gossip.source, mesh)
    case .kept:
      recordNameConflict(
        .init(name: mesh.options.name, survivor: own, refused: other), mesh, &context)
    case .refused:
      // A peer may close only its own connection.
      guard gossip.neighbour == gossip.source, let session = mesh.sessionOfPeer[gossip.source]
      else {
        return
      }
      let pair = PeerNameConflicts.Pair(name: mesh.options.name, survivor: other, refused: own)
      recordNameConflict(pair, mesh, &context)
      outputs.append(
        .end(
          session,
          SessionCloseReason(
            refusal: .namesake, problem: pair.problem(remedy: mesh.options.duplicateNameRemedy))))
    }
  }

  private mutating func receiveAnswer(
    _ answer: NameConflictMessage, of name: PeerName, _ mesh: MeshView
  ) {
    for session in heldSessions {
      guard let nameConflict = pending[session],
        nameConflict.features.name == name
      else { continue }
      if nameConflict.features.uid != answer.uid {
        pending[session]?.answer = answer
      } else if nameConflict.isDistant {
        // The probe reached the new peer itself, so there is no conflict.
        pending[session]?.begin(now: mesh.now, timeout: .zero, isDistant: true)
      }
    }
  }

  /// Returns the addresses at which other peers see a non-neighbour.
  private func addresses(ofDistant name: PeerName, _ mesh: MeshView) -> [UnderlayAddress] {
    let others = mesh.topology.peers.values.filter { $0.name != mesh.options.name }
    return others.compactMap { $0.connection(with: name) }
      .compactMap { UnderlaySocketAddress($0.address)?.address }
  }

  private func unicast(
    _ message: NameConflictMessage, to name: PeerName, _ context: inout MeshContext
  ) {
    context.send([message.payload], on: .nameConflicts, to: name)
  }

  /// Sends on a session that gossip does not know.
  private func sendNameConflict(
    _ message: NameConflictMessage, _ name: PeerName, over session: SessionIdentifier,
    _ mesh: MeshView, _ context: inout MeshContext
  ) {
    let envelope = GossipEnvelope(
      channel: GossipChannel.nameConflicts.name, source: mesh.options.name, destination: name,
      payload: message.payload)
    context.counts.gossipSent += 1
    context.send(.gossipUnicast, envelope.gob, on: session)
  }
}
