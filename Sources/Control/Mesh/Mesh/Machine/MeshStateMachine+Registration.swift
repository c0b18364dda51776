// SPDX-License-Identifier: Apache-2.0

import Inet
import Sealing

// Adds connections to the mesh after the handshake, and removes them.
extension MeshStateMachine {
  public func isRegistered(_ session: SessionIdentifier) -> Bool {
    connections[session]?.peering != nil
  }

  /// Validates the peer's handshake features, then admits, holds or closes the session.
  mutating func register(_ map: HandshakeFeatureMap, on session: SessionIdentifier) {
    guard let connection = connections[session], connection.peering == nil else { return }
    do throws(SessionCloseReason) {
      let features = try check(map, connection)
      if let target = connection.dialed { dialScheduler.answered(target, peer: features.name) }
      isPlanNeeded = true
      if !awaitNameConflict(features, on: session) { admit(features, on: session) }
    } catch {
      end(session, error)
    }
  }

  /// Registers a session as a connection, or closes it on failure.
  mutating func admit(_ features: HandshakeFeatures, on session: SessionIdentifier) {
    guard let connection = connections[session], connection.peering == nil else { return }
    do throws(SessionCloseReason) {
      // The judge may have changed while the session was on hold.
      if let problem: String = objection(to: features, connection) {
        throw SessionCloseReason(refusal: .credential, problem: problem)
      }
      let peering = try prepare(features, connection)
      try makeRoom(for: peering)
      if let peer = connection.credential { ownerEffects.append(.authentication(.accepted(peer))) }
      add(peering, connection, session)
      offerUpgrade(on: session)
      scheduleRenewal(of: session)
    } catch {
      end(session, error)
    }
  }

  static let selfProblem: String = "this is ourselves: remove the target"

  /// Parses the handshake features and checks that the peer is acceptable.
  private func check(
    _ map: HandshakeFeatureMap, _ connection: MeshConnection
  ) throws(SessionCloseReason) -> HandshakeFeatures {
    let features: HandshakeFeatures
    do throws(HandshakeFeatureError) { features = try HandshakeFeatures(map) } catch {
      throw SessionCloseReason(refusal: .features, problem: error.description)
    }
    if let problem: String = objection(to: features, connection) {
      throw SessionCloseReason(refusal: .credential, problem: problem)
    }
    if features.name == options.name {
      throw features.uid == options.uid
        ? SessionCloseReason(refusal: .selfConnection, problem: Self.selfProblem)
        : SessionCloseReason(
          refusal: .nameCollision,
          problem: "the peer has this host's name, \(features.name): \(duplicateNameRemedy)")
    }
    guard features.name != .unknown, features.uid != 0 else {
      throw SessionCloseReason(refusal: .features, problem: "its name and UID may not be 0")
    }
    // Accept any peer at a configured address, but only a known one at a discovered address.
    if let target = connection.dialed, dialScheduler.candidates[target]?.isUserMade != true,
      topology.peers[features.name] == nil, !lostInboundPeers.contains(features.name, now: now),
      formerPeers[features.name] == nil, direct.peers[features.name] == nil
    {
      throw SessionCloseReason(
        refusal: .unknownPeer,
        problem: "the host at that address, \(features.name), is not known to any peer")
    }
    return features
  }

  private mutating func prepare(
    _ features: HandshakeFeatures, _ connection: MeshConnection
  ) throws(SessionCloseReason) -> MeshConnection.PeerState {
    let uid = connection.connectionID ^ features.connectionID
    let isTrusted = connection.isTrusting && features.isTrusting
    var overlayOptions = OverlaySelector.Options(
      own: options.name, remote: features.name, connectionUID: uid,
      isOutbound: connection.isOutbound, remoteAddress: connection.remote,
      localAddress: connection.local, key: isTrusted ? nil : connection.codec.sessionKey,
      underlayMTU: options.underlayMTU)
    overlayOptions.terms = overlayOptions.key == nil ? nil : try terms(features, connection)
    overlayOptions.port = options.port
    overlayOptions.overlayMTU = options.overlayMTU
    overlayOptions.hasFastHeartbeats =
      options.hasFastHeartbeats && features.extensions.contains(HandshakeFeatureFlag.lively)
    overlayOptions.isQuiet =
      overlayOptions.hasFastHeartbeats && options.hasDigests
      && features.extensions.contains(HandshakeFeatureFlag.quiet)
    if options.workerCount != nil { overlayOptions.remoteWorkerCount = features.workerCount }
    overlayOptions.hasShortIDs = features.shortID != nil
    let isMeasured: Bool =
      options.traversalPorts != nil && features.extensions.contains(HandshakeFeatureFlag.measured)
      && overlayOptions.hasFastHeartbeats && overlayOptions.terms?.suite ?? .secretbox != .secretbox
    let isDistant: Bool =
      isMeasured
      && (connection.isRouted || features.extensions.contains(HandshakeFeatureFlag.routed))
    let offersFallback: Bool =
      options.hasFrameStreams && features.extensions.contains(HandshakeFeatureFlag.stream)
      && overlayOptions.hasFastHeartbeats
    // Only the messages of the TCP fallback can ask for a heartbeat that was lost.
    overlayOptions.rests =
      isDistant && offersFallback && !options.needsVXLAN
      && !features.extensions.contains(HandshakeFeatureFlag.vxlan)
    let overlay: OverlaySelector
    do throws(OverlayError) {
      overlay = try OverlaySelector(
        overlayOptions, ownOverlays: options.overlays, remoteOverlays: features.overlays)
    } catch {
      throw SessionCloseReason(refusal: .overlay, problem: error.description)
    }
    let isJoining: Bool = hasIdentity && connection.isOutbound && sessionOfPeer.isEmpty
    var fallback = TCPFallback(
      isLargeMesh: probeIntervals.isLargeMesh, isJoining: isJoining, rests: overlay.rests, now: now)
    fallback.isPreferred = options.forcesTCP
    return MeshConnection.PeerState(
      features: features, uid: uid, overlay: overlay,
      reauthentication: reauthentication(features, connection),
      fallback: offersFallback && overlay.sleeveLink != nil ? fallback : nil,
      heartbeatAt: now.advanced(
        by: overlayOptions.isQuiet ? MeshTiming.heartbeatPending : MeshTiming.heartbeat),
      isQuiet: overlayOptions.isQuiet, isMeasured: isMeasured, isDistant: isDistant)
  }

  /// Negotiates the frame encryption parameters.
  private mutating func terms(
    _ features: HandshakeFeatures, _ connection: MeshConnection
  ) throws(SessionCloseReason) -> EncryptionParameters {
    guard let prefix = freeIdentifierPrefix() else {
      throw SessionCloseReason(
        refusal: .limit, problem: "no SPI is left for another encrypted connection")
    }
    var terms = EncryptionParameters(seed: randomSeed(), identifierPrefix: prefix)
    terms.canUseESP = options.canUseESP
    terms.rekeyInterval = max(options.rekeyInterval, MeshTiming.rekeyIntervalMin)
    do throws(OverlayError) {
      try terms.agree(
        ours: options.suites, theirs: features.suites, isOutbound: connection.isOutbound)
    } catch {
      throw SessionCloseReason(refusal: .overlay, problem: error.description)
    }
    return terms
  }

  /// Enforces the connection limit and resolves duplicates: both ends keep the connection with the
  /// lower UID.
  private mutating func makeRoom(
    for peering: MeshConnection.PeerState
  ) throws(SessionCloseReason) {
    let name = peering.features.name
    guard let rival = sessionOfPeer[name], let other = connections[rival]?.peering else {
      let countMax = options.connectionCountMax
      guard countMax <= 0 || sessionOfPeer.count < countMax else {
        throw SessionCloseReason(
          refusal: .limit, problem: "the limit of \(countMax) connections is reached")
      }
      return
    }
    let duplicate = "another connection with \(name) is kept"
    // The peer's end of the rival has closed unnoticed, as when the peer's address changes.
    let isStale: Bool = peering.features.extensions.contains(
      "\(HandshakeFeatureFlag.replaces)\(other.uid)")
    if isStale { fastConvergence.begin(now: now) }
    guard isStale || other.uid >= peering.uid else {
      throw SessionCloseReason(refusal: .duplicate, problem: duplicate)
    }
    let isTie = other.uid == peering.uid
    end(rival, SessionCloseReason(refusal: .duplicate, problem: duplicate, isReplaced: !isTie))
    if isTie {
      throw SessionCloseReason(
        refusal: .duplicate, problem: "two connections with \(name) have the same ID")
    }
  }

  private mutating func add(
    _ peering: MeshConnection.PeerState, _ connection: MeshConnection, _ session: SessionIdentifier
  ) {
    let features = peering.features
    beginComparing(with: features)
    // Without digests, current routes are needed to tell whether the peer needs our full state.
    if routes.dueAt != nil, !compares(.topology, with: features.name) { calculateRoutes() }
    let known = topology.peers[features.name]
    let isNew = known?.uid != features.uid || routes.established.unicast[features.name] == nil
    let earlier = [known, forgottenPeers.description(of: features.name, now: now)]
      .compactMap(\.self).first { $0.uid != features.uid && $0.uid != 0 }
    let isBack = departures.removeValue(forKey: features.name)?
      .explains(features, at: connection.remote.address, now: now)
    if earlier != nil || isBack == true { fastConvergence.begin(now: now) }
    pendingHandshakes.remove(session)
    nameConflicts.forget { $0.concerns(features.name, at: connection.remote.address) }
    connections[session]?.peering = peering
    sessionOfPeer[features.name] = session
    if !connection.isOutbound { inboundHosts[features.name] = connection.remote.address }
    if let target = connection.dialed { dialScheduler.connected(target, session) }
    topology.addConnection(
      to: PeerDescription(
        name: features.name, nickname: features.nickname, uid: features.uid, version: 0,
        shortID: features.shortID, connections: []),
      address: connection.remote.description, isOutbound: connection.isOutbound)
    authenticationFailures.forget(connection.remote.address)
    updateRelayMarker()
    if known == nil { ownerEffects.append(.peersFound([features.name])) }
    topologyChanged(about: [features.name])
    staleLinks.insert(session)
    isForwardingStale = true
    isPlanNeeded = true
    record(
      .peers, .info, "connection added",
      [
        "peer": features.name.description, "nickname": features.nickname,
        "address": connection.remote.description,
        "direction": connection.isOutbound ? "outbound" : "inbound",
        "encrypted": connection.codec.sessionKey == nil ? "false" : "true",
      ])
    if let earlier, earlier.uid != known?.uid { remind(of: earlier) }
    sendEverything(to: features.name, mayLack: isNew)
    withOverlay(of: session) { $0.confirm(now: $1) }
    // Our passwords may have changed since the session began.
    if connection.passwords != options.passwords { syncPasswords(session) }
  }

  /// Removes a closed connection from the topology. `isReplaced` means that another to the same
  /// peer follows immediately.
  mutating func unregister(
    _ session: SessionIdentifier, _ peering: MeshConnection.PeerState, isReplaced: Bool
  ) {
    let name = peering.features.name
    guard sessionOfPeer[name] == session else { return }
    (sessionOfPeer[name], inboundHosts[name]) = (nil, nil)
    topologyChannel.leave(name)
    endComparing(with: name)
    if !isReplaced { discoveredAddresses = nil }
    topology.removeConnection(with: name)
    // Frames for this next hop are lost until the routes change.
    if peering.isEstablished, !isReplaced { routes.backoff = .zero }
    topologyChanged(about: [name])
    isForwardingStale = true
    if isReplaced { topologyChannel.scheduleCollection(now: now) } else { collectGarbage() }
  }
}
