// SPDX-License-Identifier: Apache-2.0

import Inet
import Sealing

// Adds connections to the mesh after the handshake.
extension SessionMachine {
  /// Keeps a session open while its peer's name is in dispute.
  mutating func putOnHold(_ session: SessionIdentifier) {
    connections[session]?.isOnHold = true
    deadlineChanged(of: session)
  }

  /// Registers a session as a connection, or closes it on failure. Call `start` next.
  ///
  /// `spare` is closed to make room, once the peer has proved acceptable.
  mutating func admit(
    _ features: HandshakeFeatures, on session: SessionIdentifier,
    replacing spare: SessionIdentifier?, _ context: inout MeshContext
  ) {
    guard let connection = connections[session], connection.peering == nil else { return }
    do throws(SessionCloseReason) {
      // The judge may have changed while the session was on hold.
      if let problem: String = objection(to: features, connection, context) {
        throw SessionCloseReason(refusal: .credential, problem: problem)
      }
      let peering = try prepare(features, connection, &context)
      if let spare {
        let problem: String =
          "mesh.connection_limit is reached, and \(features.name) needs the connection to join"
        end(spare, SessionCloseReason(refusal: .limit, problem: problem), &context)
      }
      try makeRoom(for: peering, &context)
      if let peer = connection.credential {
        context.ownerEffects.append(.authentication(.accepted(peer)))
      }
      add(peering, connection, session, &context)
    } catch {
      end(session, error, &context)
    }
  }

  /// Starts the overlays and the key management of a session that was admitted.
  mutating func start(_ session: SessionIdentifier, _ context: inout MeshContext) {
    guard let connection: MeshConnection = connections[session] else { return }
    withOverlay(of: session, &context) { $0.confirm(now: $1) }
    // Our passwords may have changed since the session began.
    if connection.passwords != context.options.passwords { syncPasswords(session, &context) }
    offerUpgrade(on: session, &context)
    scheduleRenewal(of: session, context)
    sendFloodInterest(on: session, &context)
  }

  static let selfProblem: String = "this is ourselves: remove the target"

  /// Parses the handshake features and checks that the peer is acceptable.
  func check(
    _ map: HandshakeFeatureMap, _ connection: MeshConnection, _ context: MeshContext
  ) throws(SessionCloseReason) -> HandshakeFeatures {
    var features: HandshakeFeatures
    do throws(HandshakeFeatureError) { features = try HandshakeFeatures(map) } catch {
      throw SessionCloseReason(refusal: .features, problem: error.description)
    }
    if let problem: String = objection(to: features, connection, context) {
      throw SessionCloseReason(refusal: .credential, problem: problem)
    }
    if features.name == context.options.name {
      throw features.uid == context.options.uid
        ? SessionCloseReason(refusal: .selfConnection, problem: Self.selfProblem)
        : SessionCloseReason(
          refusal: .nameCollision,
          problem:
            "the peer has this host's name, \(features.name): "
            + context.options.duplicateNameRemedy
        )
    }
    guard features.name != .unknown, features.uid != 0 else {
      throw SessionCloseReason(refusal: .features, problem: "its name and UID may not be 0")
    }
    if let nickname: String = connection.limitedNickname { features.nickname = nickname }
    return features
  }

  private mutating func prepare(
    _ features: HandshakeFeatures, _ connection: MeshConnection, _ context: inout MeshContext
  ) throws(SessionCloseReason) -> MeshConnection.PeerState {
    let uid = connection.connectionID ^ features.connectionID
    let isTrusted = connection.isTrusting && features.isTrusting
    var overlayOptions = OverlaySelector.Options(
      own: context.options.name, remote: features.name, connectionUID: uid,
      isOutbound: connection.isOutbound, remoteAddress: connection.remote,
      localAddress: connection.local, key: isTrusted ? nil : connection.codec.sessionKey,
      underlayMTU: context.options.underlayMTU)
    overlayOptions.terms =
      overlayOptions.key == nil ? nil : try terms(features, connection, &context)
    overlayOptions.port = context.options.port
    overlayOptions.overlayMTU = context.options.overlayMTU
    overlayOptions.hasFastHeartbeats =
      context.options.hasFastHeartbeats && features.extensions.contains(HandshakeFeatureFlag.lively)
    overlayOptions.isQuiet =
      overlayOptions.hasFastHeartbeats && context.options.hasDigests
      && features.extensions.contains(HandshakeFeatureFlag.quiet)
    if context.options.workerCount != nil {
      overlayOptions.remoteWorkerCount = features.workerCount
    }
    overlayOptions.hasShortIDs = features.shortID != nil
    let isMeasured: Bool =
      context.options.traversalPorts != nil
      && features.extensions.contains(HandshakeFeatureFlag.measured)
      && overlayOptions.hasFastHeartbeats && overlayOptions.terms?.suite ?? .secretbox != .secretbox
    let isDistant: Bool =
      isMeasured
      && (connection.isRouted || features.extensions.contains(HandshakeFeatureFlag.routed))
    let offersFallback: Bool =
      context.options.hasFrameStreams && features.extensions.contains(HandshakeFeatureFlag.stream)
      && overlayOptions.hasFastHeartbeats
    // Only the messages of the TCP fallback can ask for a heartbeat that was lost.
    overlayOptions.rests =
      isDistant && offersFallback && !context.options.needsVXLAN
      && !features.extensions.contains(HandshakeFeatureFlag.vxlan)
    if overlayOptions.isQuiet, !overlayOptions.rests,
      features.extensions.contains(HandshakeFeatureFlag.standby)
    {
      let carriesESP: Bool =
        context.options.needsVXLAN || features.extensions.contains(HandshakeFeatureFlag.vxlan)
        || overlayOptions.terms?.suite != .aes256gcm
      overlayOptions.standby = overlayOptions.key == nil ? .sleeve : carriesESP ? nil : .fastdp
    }
    // Only sleeve tells the data plane on which link a frame has arrived.
    let overlays: [OverlayKind] =
      connection.isLimited || context.options.isLimited ? [.sleeve] : context.options.overlays
    let overlay: OverlaySelector
    do throws(OverlayError) {
      overlay = try OverlaySelector(
        overlayOptions, ownOverlays: overlays, remoteOverlays: features.overlays)
    } catch {
      throw SessionCloseReason(refusal: .overlay, problem: error.description)
    }
    let isJoining: Bool =
      context.options.hasIdentity && connection.isOutbound && sessionOfPeer.isEmpty
    var fallback = TCPFallback(
      isLargeMesh: probeIntervals.isLargeMesh, isJoining: isJoining, rests: overlay.rests,
      now: context.now)
    fallback.isPreferred = context.options.forcesTCP
    return MeshConnection.PeerState(
      features: features, uid: uid, overlay: overlay,
      reauthentication: reauthentication(features, connection, &context),
      fallback: offersFallback && overlay.sleeveLink != nil ? fallback : nil,
      heartbeatAt: context.now.advanced(
        by: overlayOptions.isQuiet ? MeshTiming.heartbeatPending : MeshTiming.heartbeat),
      isQuiet: overlayOptions.isQuiet, isMeasured: isMeasured, isDistant: isDistant)
  }

  /// Negotiates the frame encryption parameters.
  private mutating func terms(
    _ features: HandshakeFeatures, _ connection: MeshConnection, _ context: inout MeshContext
  ) throws(SessionCloseReason) -> EncryptionParameters {
    guard let prefix = freeIdentifierPrefix(&context) else {
      throw SessionCloseReason(
        refusal: .limit, problem: "no SPI is left for another encrypted connection")
    }
    var terms = EncryptionParameters(seed: context.randomSeed(), identifierPrefix: prefix)
    terms.lastSleeveIdentifier = context.options.keyIdentifiersInUse[features.name] ?? 0
    terms.canUseESP = context.options.canUseESP
    terms.rekeyInterval = max(context.options.rekeyInterval, MeshTiming.rekeyIntervalMin)
    do throws(OverlayError) {
      try terms.agree(
        ours: context.options.suites, theirs: features.suites, isOutbound: connection.isOutbound)
    } catch {
      throw SessionCloseReason(refusal: .overlay, problem: error.description)
    }
    return terms
  }

  /// Enforces the connection limit and resolves duplicates: both ends keep the connection with the
  /// lower UID.
  private mutating func makeRoom(
    for peering: MeshConnection.PeerState, _ context: inout MeshContext
  ) throws(SessionCloseReason) {
    let name = peering.features.name
    guard let rival = sessionOfPeer[name], let other = connections[rival]?.peering else {
      guard isFull(context.options) else { return }
      let countMax: Int = context.options.connectionCountMax
      throw SessionCloseReason(
        refusal: .limit,
        problem: "the limit of \(countMax) connections is reached (mesh.connection_limit)")
    }
    let duplicate = "another connection with \(name) is kept"
    // The peer's end of the rival has closed unnoticed, as when the peer's address changes.
    let isStale: Bool = peering.features.extensions.contains(
      "\(HandshakeFeatureFlag.replaces)\(other.uid)")
    if isStale { outputs.append(.peerMoved) }
    guard isStale || other.uid >= peering.uid else {
      throw SessionCloseReason(refusal: .duplicate, problem: duplicate)
    }
    let isTie = other.uid == peering.uid
    end(
      rival, SessionCloseReason(refusal: .duplicate, problem: duplicate, isReplaced: !isTie),
      &context)
    if isTie {
      throw SessionCloseReason(
        refusal: .duplicate, problem: "two connections with \(name) have the same ID")
    }
  }

  private mutating func add(
    _ peering: MeshConnection.PeerState, _ connection: MeshConnection, _ session: SessionIdentifier,
    _ context: inout MeshContext
  ) {
    let features = peering.features
    var added: MeshConnection = connection
    (added.peering, added.isOnHold) = (peering, false)
    (connections[session], sessionOfPeer[features.name]) = (added, session)
    if !connection.isOutbound { inboundHosts[features.name] = connection.remote.address }
    pendingHandshakes.remove(session)
    authenticationFailures.forget(connection.remote.address)
    outputs.append(.added(session, added))
    context.record(
      .peers, .info, "connection added",
      [
        "peer": features.name.description, "nickname": features.nickname,
        "address": connection.remote.description,
        "direction": connection.isOutbound ? "outbound" : "inbound",
        "encrypted": connection.codec.sessionKey == nil ? "false" : "true",
      ])
  }
}
