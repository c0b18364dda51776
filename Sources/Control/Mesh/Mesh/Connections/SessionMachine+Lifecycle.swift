// SPDX-License-Identifier: Apache-2.0

import Inet
import Sealing

// The lifecycle of TCP sessions.
extension SessionMachine {
  /// The size up to which a partial message does not trigger the global buffer check.
  private static let unfinishedLengthUsual = 64 << 10
  private static let fullPeerCountMax: Int = 4096

  mutating func accept(
    _ session: SessionIdentifier, remote: UnderlaySocketAddress, local: UnderlaySocketAddress,
    greeting: Greeting, _ context: inout MeshContext
  ) {
    guard connections[session] == nil else { return }
    if let oldest = pendingHandshakes.insert(session, from: remote.address) {
      let problem = "too many pending handshakes"
      end(oldest, SessionCloseReason(refusal: .crowded, problem: problem), &context)
    }
    begin(session, remote: remote, local: local, dialed: nil, greeting: greeting, &context)
    if let problem: String = rejectionReason(to: remote.address, context) {
      end(session, SessionCloseReason(refusal: .limit, problem: problem), &context)
    }
  }

  /// Returns the reason to reject inbound sessions from an address, if any.
  ///
  /// IPv6 is opt-in without a password, because the mesh then relies on a firewall that may cover
  /// only IPv4.
  private func rejectionReason(to address: UnderlayAddress, _ context: MeshContext) -> String? {
    guard address.isIPv6 else { return nil }
    if address.mapped.isLinkLocal {
      return "link-local addresses are not supported: connect to another address"
    }
    let isWanted: Bool =
      context.options.acceptsIPv6 || context.options.requiresEncryption
      || context.options.onlyFamily == .ipv6
      || context.options.prefix != nil
    return isWanted ? nil : "without a password this host takes no IPv6: set mesh.listen = \"::\""
  }

  mutating func closed(_ session: SessionIdentifier, reason: String, _ context: inout MeshContext) {
    guard let connection = connections[session] else { return }
    var problem = reason
    if connection.peering == nil, !connection.isOnHold {
      problem = "the peer closed the connection during the handshake (\(reason)): see its log"
      if connection.hasGreeted, context.options.passwords != nil {
        problem += "; is the password the same at both ends?"
      } else if connection.hasGreeted, !connection.hasHeader, !context.options.hasIdentity {
        problem += "; does the peer have a password? This host has none"
      }
    }
    if let peering = connection.peering, !peering.isEstablished,
      let limit: Int = peering.features.reachedLimit
    {
      problem = "the peer has reached its mesh.connection_limit of \(limit)"
      if fullPeers.count >= Self.fullPeerCountMax { fullPeers = [:] }
      fullPeers[peering.features.name] = limit
    }
    if connection.hasOtherPassword { problem += "; \(MeshConnection.otherPasswordAdvice)" }
    end(session, SessionCloseReason(refusal: .closed, problem: problem, isClosed: true), &context)
  }

  mutating func begin(
    _ session: SessionIdentifier, remote: UnderlaySocketAddress, local: UnderlaySocketAddress,
    dialed: UnderlaySocketAddress?, greeting: Greeting, _ context: inout MeshContext
  ) {
    let connectionID = context.random.next()
    let isTrusting = context.options.trustedSubnets.contains { $0.contains(remote.address) }
    let isRouted: Bool =
      !greeting.networks.isEmpty && !remote.address.isLoopback
      && !greeting.networks.contains { $0.contains(remote.address) }
    var features = HandshakeFeatures(
      name: context.options.name, nickname: context.options.nickname, uid: context.options.uid,
      connectionID: connectionID,
      shortID: greeting.shortID, isTrusting: isTrusting,
      overlays: OverlayKind.allCases.filter(context.options.overlays.contains).map(\.rawValue),
      extensions: context.options.hasFastHeartbeats
        ? [
          HandshakeFeatureFlag.lively, HandshakeFeatureFlag.ecn, HandshakeFeatureFlag.sleeveECN,
          HandshakeFeatureFlag.ipv6,
        ] : [])
    if context.options.hasSegments {
      features.extensions += [HandshakeFeatureFlag.segments, HandshakeFeatureFlag.checksums]
    }
    if let count = context.options.workerCount {
      features.extensions += [
        "\(HandshakeFeatureFlag.lanes)\(count)", HandshakeFeatureFlag.survey,
        HandshakeFeatureFlag.ecnSurvey,
      ]
    }
    if context.options.hasFrameStreams { features.extensions.append(HandshakeFeatureFlag.stream) }
    if context.options.outlivesDaemon { features.extensions.append(HandshakeFeatureFlag.restart) }
    if context.options.hasFastHeartbeats, context.options.hasDigests {
      features.extensions += [HandshakeFeatureFlag.quiet, HandshakeFeatureFlag.standby]
    }
    if context.options.hasFastHeartbeats { features.extensions.append(HandshakeFeatureFlag.floods) }
    if isFull(context.options) {
      features.extensions.append(
        "\(HandshakeFeatureFlag.full)\(context.options.connectionCountMax)")
    }
    if let prefix = context.options.prefix {
      features.extensions.append("\(HandshakeFeatureFlag.prefix)\(prefix)")
    }
    if context.options.traversalPorts != nil {
      features.extensions += [HandshakeFeatureFlag.paths, HandshakeFeatureFlag.measured]
      if isRouted { features.extensions.append(HandshakeFeatureFlag.routed) }
      if context.options.needsVXLAN { features.extensions.append(HandshakeFeatureFlag.vxlan) }
      if let uid: UInt64 = greeting.replacedConnection {
        features.extensions.append("\(HandshakeFeatureFlag.replaces)\(uid)")
      }
    }
    features.digests = context.options.offeredDigests.map(\.name).sorted()
    if context.options.passwords != nil || context.options.hasIdentity {
      features.highestVersion =
        context.options.hasIdentity ? SessionFramer.noiseVersion : SessionFramer.weaveVersion
      features.suites = context.options.suites.isEmpty ? nil : context.options.suites.map(\.name)
      features.canReauthenticate = true
      if context.options.renewsSessions { features.extensions.append(HandshakeFeatureFlag.renewal) }
    }
    var codecOptions = SessionCodec.Options(
      isOutbound: dialed != nil, passwords: context.options.passwords,
      keyPair: KeyPair(random: &context.random))
    (codecOptions.identity, codecOptions.name) = (context.options.identity, context.options.name)
    let codec = SessionCodec(codecOptions, features: features.map)
    var connection = MeshConnection(
      remote: remote, local: local, dialed: dialed, connectionID: connectionID,
      isTrusting: isTrusting, codec: codec, passwords: context.options.passwords, now: context.now)
    connection.isRouted = isRouted
    context.effects.append(.send(session, connection.codec.start()))
    connections[session] = connection
    deadlineChanged(of: session)
  }

  /// Returns the handshake features and the messages that the bytes complete.
  mutating func receive(
    _ bytes: [UInt8], on session: SessionIdentifier, _ context: inout MeshContext
  ) -> [SessionCodec.Event] {
    connections[session]?.countHeader(bytes.count)
    connections[session]?.reflection.unansweredCount = 0
    do throws(SessionError) {
      guard let progress = try connections[session]?.codec.receive(bytes) else { return [] }
      if !progress.reply.isEmpty { context.effects.append(.send(session, progress.reply)) }
      switch progress.outcome {
      case nil: break
      case .accepted(let peer)?:
        let nickname: String? = context.options.identity?.judge.limitedNickname(of: peer)
        connections[session]?.credential = peer
        connections[session]?.limitedNickname = nickname
      case let refusal?: endRefused(session, refusal, &context)
      }
      limitPartialMessages(grownBy: session, &context)
      if !progress.events.isEmpty { connections[session]?.recordActivity(now: context.now) }
      return connections[session] == nil ? [] : progress.events
    } catch {
      end(
        session, SessionCloseReason(refusal: HandshakeRejection(error), problem: error.description),
        &context)
      return []
    }
  }

  mutating func receiveHeartbeat(_ payload: [UInt8], on session: SessionIdentifier) {
    connections[session]?.peering?.handleHeartbeat(payload)
  }

  /// Bounds the memory of partial messages: if the total exceeds the limit, closes the session with
  /// the most buffered bytes.
  private mutating func limitPartialMessages(
    grownBy session: SessionIdentifier, _ context: inout MeshContext
  ) {
    guard let grown = connections[session]?.codec.bufferedCount, grown > Self.unfinishedLengthUsual
    else { return }
    let held = connections.mapValues(\.codec.bufferedCount)
    let sum = held.values.reduce(0, +)
    // Break ties by the newest session, for determinism.
    guard sum > context.options.unfinishedLengthMax,
      let worst = held.max(by: { ($0.value, $0.key.number) < ($1.value, $1.key.number) })
    else { return }
    let problem =
      "incomplete messages use \(sum) bytes across all connections, and this peer has the most "
      + "(\(worst.value)); check why it is stalled"
    end(worst.key, SessionCloseReason(refusal: .tooLong, problem: problem), &context)
  }

  /// Sends a message. An oversized one is dropped and logged, as closing would not help.
  mutating func send(
    _ tag: MessageTag, _ payload: [UInt8], on session: SessionIdentifier,
    _ context: inout MeshContext
  ) {
    do throws(SessionError) {
      guard let bytes = try connections[session]?.codec.seal(tag, payload) else { return }
      context.effects.append(.send(session, bytes))
    } catch {
      context.counts.unsentMessages += 1
      context.record(
        .messages, .warning, "message not sent",
        ["peer": name(of: session), "error": error.description])
    }
  }

  /// Returns the peer's name, or else its address, for logging.
  func name(of session: SessionIdentifier) -> String {
    guard let connection = connections[session] else { return "nobody" }
    return connection.peering?.features.name.description ?? connection.remote.description
  }

  /// Closes a session in any state.
  mutating func end(
    _ session: SessionIdentifier, _ ending: SessionCloseReason, _ context: inout MeshContext
  ) {
    guard let connection = connections.removeValue(forKey: session) else { return }
    if !ending.isClosed { context.effects.append(.close(session)) }
    deadlines[session] = nil
    pendingHandshakes.remove(session)
    heldKeyControls.removeAll { $0.session == session }
    if let peering = connection.peering {
      context.counts.terminations += 1
      // Queued heartbeats must not leave on the links of a session that replaces this one.
      context.probes.removeAll { $0.route == nil && $0.connectionUID == peering.uid }
      if var fallback: TCPFallback = peering.fallback { closeStream(of: &fallback, &context) }
      context.counts.overlays.add(peering.overlay.counts)
      if peering.hasToldInterest {
        context.ownerEffects.append(.floodInterest(peering.features.name, nil))
      }
      (sessionOfPeer[peering.features.name], inboundHosts[peering.features.name]) = (nil, nil)
    } else {
      context.counts.refusals[ending.refusal.rawValue, default: 0] += 1
      authenticationFailures.record(ending, of: connection, now: context.now) {
        [connections] address in
        connections.values.contains { $0.peering != nil && $0.remote.address == address }
      }
    }
    outputs.append(.ended(session, connection, ending))
    var details = ["address": connection.remote.description, "reason": ending.problem]
    details["peer"] = connection.peering?.features.name.description
    let isStranger = connection.peering == nil && connection.dialed == nil
    context.record(
      isStranger ? .pendingHandshakes : .peers, .info,
      connection.peering == nil ? "session refused" : "connection ended", details)
  }
}
