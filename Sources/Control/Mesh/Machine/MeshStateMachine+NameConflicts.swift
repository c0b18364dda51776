// SPDX-License-Identifier: Apache-2.0

import Inet

// Two peers with one name and different UIDs. Either one was started anew, and what we know of it
// is of the dead process; or they are two hosts, as machines made from one image are. The first one
// is asked: if it answers it stays, and the second one is not let in.
extension MeshStateMachine {
  // MARK: Who comes

  /// Has a session wait if another peer of that name may be there; whether it does.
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
    let nameConflict = PendingNameConflict(
      features, now: now, timeout: timeout(for: neighbour), isDistant: neighbour == nil)
    connections[session]?.nameConflict = nameConflict
    contests.append(session)
    // The kernel of a host that was started anew answers this by ending the connection.
    sendNameConflict(
      NameConflictMessage(
        .question, uid: features.uid, address: address, nickname: features.nickname),
      features.name, over: way)
    deadlineChanged(of: session)
    return true
  }

  /// How long a peer may be silent that lives, if another one has its name.
  private func timeout(for neighbour: HandshakeFeatures?) -> Duration {
    guard let neighbour else { return MeshTiming.contestDistant }
    let isLively = options.isLively && neighbour.extensions.contains(FeatureFlag.lively)
    return isLively ? MeshTiming.contestLively : MeshTiming.nameConflict
  }

  // MARK: Who stays

  /// Lets in those whose name is free by now, and refuses those whose namesake is there.
  mutating func resolveNameConflicts() {
    let waiting = contests
    contests = []
    for session in waiting {
      guard var nameConflict = connections[session]?.nameConflict else { continue }
      let rival = rival(of: nameConflict)
      if let rival, nameConflict.isDistant {
        // It has just been connected with us as well: from now on it is heard directly.
        let neighbour = connections[rival]?.peering?.features
        nameConflict.begin(now: now, timeout: timeout(for: neighbour), isDistant: false)
        connections[session]?.nameConflict = nameConflict
        deadlineChanged(of: session)
      }
      if let holder = holder(against: nameConflict) {
        refuse(session, nameConflict.features, for: holder.host, uid: holder.uid)
      } else if nameConflict.until <= now || (rival == nil && !nameConflict.isDistant) {
        admitSession(nameConflict, on: session)
      } else {
        contests.append(session)
      }
    }
  }

  /// Whoever has shown that the name is its own.
  private func holder(
    against nameConflict: PendingNameConflict
  ) -> (host: PeerNameConflicts.Host, uid: UInt64)? {
    let name = nameConflict.features.name
    if let rival = rival(of: nameConflict), let known = connections[rival]?.peering?.features,
      let connection = connections[rival],
      nameConflict.answer?.uid == known.uid || connection.seenAt >= nameConflict.proofAt
    {
      let address = connection.remote.address
      return (PeerNameConflicts.Host(nickname: known.nickname, address: address), known.uid)
    }
    guard nameConflict.isDistant, let answer = nameConflict.answer else { return nil }
    let host = PeerNameConflicts.Host(nickname: answer.nickname, address: addressOfDistant(name))
    return (host, answer.uid)
  }

  /// Our connection with another peer of the name.
  private func rival(of nameConflict: PendingNameConflict) -> SessionIdentifier? {
    guard let session = sessionOfPeer[nameConflict.features.name],
      connections[session]?.peering?.features.uid != nameConflict.features.uid
    else { return nil }
    return session
  }

  private mutating func admitSession(
    _ nameConflict: PendingNameConflict, on session: SessionIdentifier
  ) {
    if let rival = rival(of: nameConflict) {
      let problem = "no messages from the peer since it reconnected with a different UID"
      end(rival, SessionCloseReason(refusal: .slow, problem: problem, isReplaced: true))
    }
    connections[session]?.nameConflict = nil
    admit(nameConflict.features, on: session)
    for (tag, payload) in nameConflict.messages { take(tag, payload, on: session) }
  }

  /// Ends a session whose peer has the name of `holder`, and tells both.
  private mutating func refuse(
    _ session: SessionIdentifier, _ features: HandshakeFeatures, for holder: PeerNameConflicts.Host,
    uid: UInt64
  ) {
    guard let address = connections[session]?.remote.address else { return }
    let refused = PeerNameConflicts.Host(nickname: features.nickname, address: address)
    let pair = PeerNameConflicts.Pair(name: features.name, staying: holder, refused: refused)
    sendNameConflict(
      NameConflictMessage(.refused, uid: uid, address: holder.address, nickname: holder.nickname),
      features.name, over: session)
    end(session, SessionCloseReason(refusal: .namesake, problem: pair.problem))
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
        "name": pair.name.description, "stays": pair.staying.description,
        "refused": pair.refused.description, "hint": "change mesh.name on one of them",
      ])
  }

  // MARK: Messages

  /// Takes what somebody says about a peer with our name, or one that we asked for.
  mutating func handleNameConflict(_ gossip: GossipMessage) {
    guard gossip.way == .unicast, let message = NameConflictMessage(gossip.payload) else {
      counts.unknownMessages += 1
      return
    }
    // After a start it may be about ourselves; who asks need not wait for another one then.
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
    case .kept: recordNameConflict(.init(name: options.name, staying: own, refused: other))
    case .refused:
      // Each can only end its own connection with us.
      guard gossip.neighbour == gossip.source, let session = sessionOfPeer[gossip.source] else {
        return
      }
      let pair = PeerNameConflicts.Pair(name: options.name, staying: other, refused: own)
      recordNameConflict(pair)
      end(session, SessionCloseReason(refusal: .namesake, problem: pair.problem))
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
        // The way to that name leads to the newcomer itself.
        connections[session]?.nameConflict?.begin(now: now, timeout: .zero, isDistant: true)
      }
    }
  }

  /// Where others are connected with a peer; 0.0.0.0 if they do not say.
  private func addressOfDistant(_ name: PeerName) -> UnderlayAddress {
    let others = topology.peers.values.filter { $0.name != options.name }
    let addresses = others.lazy.flatMap(\.connections).filter { $0.peer == name }
      .compactMap { UnderlaySocketAddress($0.address)?.address }
    return addresses.min() ?? UnderlayAddress.any
  }

  /// The connection that leads to a peer, with itself or another one.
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

/// What a session waits for whose peer has the name of another one that may be there.
struct PendingNameConflict: Sendable {
  /// How the peer presented itself.
  let features: HandshakeFeatures
  /// What the other one says from then on shows that it is there: until then something may be on
  /// its way from a process that has ended.
  private(set) var proofAt: MeshInstant
  /// Without a word until then it is gone.
  private(set) var until: MeshInstant
  /// Whether the other one is behind others.
  private(set) var isDistant: Bool
  /// What it answered.
  var answer: NameConflictMessage?
  /// What the peer said meanwhile.
  private(set) var messages: [(tag: MessageTag, payload: [UInt8])] = []
  private var length = 0

  /// Bytes that are kept at most: a peer that was started anew knows little.
  static let lengthMax = 1 << 20

  /// Begins.
  init(_ features: HandshakeFeatures, now: MeshInstant, timeout: Duration, isDistant: Bool) {
    self.features = features
    proofAt = now
    until = now
    self.isDistant = isDistant
    begin(now: now, timeout: timeout, isDistant: isDistant)
  }

  /// Waits for so long from now on.
  mutating func begin(now: MeshInstant, timeout: Duration, isDistant: Bool) {
    proofAt = now.advanced(by: MeshTiming.contestProof)
    until = now.advanced(by: timeout)
    self.isDistant = isDistant
  }

  /// Keeps a message for later; false if there are too many.
  mutating func keep(_ tag: MessageTag, _ payload: [UInt8]) -> Bool {
    // Empty ones take room, too.
    length += payload.count + 64
    guard length <= Self.lengthMax else { return false }
    messages.append((tag, payload))
    return true
  }
}
