// SPDX-License-Identifier: Apache-2.0

import Inet

// Leads a session from its first bytes to admission, and distributes its messages.
extension MeshStateMachine {
  // MARK: Admission

  func greeting(for target: UnderlaySocketAddress?) -> SessionMachine.Greeting {
    SessionMachine.Greeting(
      shortID: gossip.topology.own.shortID, networks: paths.networks,
      replacedConnection: target.flatMap { dialling.scheduler.candidates[$0]?.endedConnection })
  }

  mutating func dialed(
    _ session: SessionIdentifier, remote: UnderlaySocketAddress, local: UnderlaySocketAddress
  ) {
    guard sessions.connections[session] == nil,
      let target = dialling.scheduler.address(dialing: session)
    else {
      return context.effects.append(.close(session))
    }
    sessions.begin(
      session, remote: remote, local: local, dialed: target, greeting: greeting(for: target),
      &context)
  }

  /// Validates the peer's handshake features, then admits, holds or closes the session.
  private mutating func register(_ map: HandshakeFeatureMap, on session: SessionIdentifier) {
    guard let connection = sessions.connections[session], connection.peering == nil else { return }
    do throws(SessionCloseReason) {
      let features: HandshakeFeatures = try sessions.check(map, connection, context)
      if let target = connection.dialed { try recordAnswer(of: features.name, at: target) }
      guard !connection.isLimited || gate.admitsSession(of: features.name, now: context.now) else {
        throw SessionCloseReason(refusal: .limit, problem: "the limited host reconnects too often")
      }
      let address: UnderlayAddress = connection.remote.address
      let isDisputed: Bool = nameConflicts.isDisputed(features, from: address, view)
      guard isDisputed, gossip.nextHop(to: features.name) != nil else {
        return admit(features, on: session)
      }
      nameConflicts.hold(features, on: session, from: address, view, &context)
      sessions.putOnHold(session)
    } catch {
      sessions.end(session, error, &context)
    }
  }

  /// Accepts any peer at a configured address, but only a known one at a discovered address.
  private mutating func recordAnswer(
    of name: PeerName, at target: UnderlaySocketAddress
  ) throws(SessionCloseReason) {
    let isKnown: Bool = knows(name) || paths.direct.peers[name] != nil
    guard isKnown || dialling.expects(name, at: target, now: context.now) else {
      throw SessionCloseReason(
        refusal: .unknownPeer,
        problem: "the host at that address, \(name), is not known to any peer")
    }
    dialling.replan { $0.answered(target, peer: name) }
  }

  mutating func admit(_ features: HandshakeFeatures, on session: SessionIdentifier) {
    let spare: SessionIdentifier? = spareSession(for: features.name)
    sessions.admit(features, on: session, replacing: spare, &context)
    // The peer must see the connection in our description before an overlay establishes it.
    dispatch()
    sessions.start(session, &context)
    dispatch()
  }

  mutating func resolveNameConflicts() {
    for session in nameConflicts.heldSessions {
      nameConflicts.resolve(session, view, &context)
      dispatch()
    }
  }

  // MARK: Messages

  mutating func receive(_ bytes: [UInt8], on session: SessionIdentifier) {
    let events: [SessionCodec.Event] = sessions.receive(bytes, on: session, &context)
    for event in events {
      dispatch()
      // An event may have ended the session.
      guard sessions.connections[session] != nil else { return }
      switch event {
      case .features(let map): register(map, on: session)
      case .message(let tag, let payload):
        if !nameConflicts.keep(tag, payload, on: session) { deliver(tag, payload, on: session) }
      case .unknownMessage(let tag):
        context.counts.unknownMessages += 1
        context.record(
          .messages, .debug, "message with an unknown tag",
          ["peer": sessions.name(of: session), "tag": String(tag)])
      }
    }
  }

  mutating func deliver(_ tag: MessageTag, _ payload: [UInt8], on session: SessionIdentifier) {
    guard let features = sessions.connections[session]?.peering?.features else { return }
    let peer: PeerName = features.name
    let isLimited: Bool = sessions.connections[session]?.isLimited == true
    guard let payload = isLimited ? passGate(tag, payload, from: features) : payload else { return }
    do throws(GossipError) {
      switch tag {
      case .heartbeat: sessions.receiveHeartbeat(payload, on: session)
      case .overlayControl: sessions.receiveControl(payload, on: session, &context)
      case .digest: try gossip.receiveDigest(payload, from: peer, &context)
      case .gossip, .gossipUnicast, .gossipBroadcast:
        try gossip.receiveGossip(tag, payload, from: peer, &context)
      case .legacyEstablished, .legacyFragmentationReceived, .legacyPathMTUVerified:
        context.counts.unknownMessages += 1
      }
    } catch {
      disconnect(peer, because: error)
    }
  }

  mutating func disconnect(_ neighbour: PeerName, because error: GossipError) {
    guard let session: SessionIdentifier = sessions.sessionOfPeer[neighbour] else { return }
    sessions.end(
      session, SessionCloseReason(refusal: .closed, problem: error.description), &context)
  }
}
