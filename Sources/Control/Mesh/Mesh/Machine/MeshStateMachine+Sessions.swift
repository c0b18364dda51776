// SPDX-License-Identifier: Apache-2.0

import Inet
import Sealing

// The lifecycle of TCP sessions.
extension MeshStateMachine {
  /// The size up to which a partial message does not trigger the global buffer check.
  private static let unfinishedLengthUsual = 64 << 10

  mutating func accept(
    _ session: SessionIdentifier, remote: UnderlaySocketAddress, local: UnderlaySocketAddress
  ) {
    guard connections[session] == nil else { return }
    if let oldest = pendingHandshakes.insert(session, from: remote.address) {
      let problem = "too many pending handshakes"
      end(oldest, SessionCloseReason(refusal: .crowded, problem: problem))
    }
    begin(session, remote: remote, local: local, dialed: nil)
    if let problem: String = rejectionReason(to: remote.address) {
      end(session, SessionCloseReason(refusal: .limit, problem: problem))
    }
  }

  /// Returns the reason to reject inbound sessions from an address, if any.
  ///
  /// IPv6 is opt-in without a password, because the mesh then relies on a firewall that may cover
  /// only IPv4.
  private func rejectionReason(to address: UnderlayAddress) -> String? {
    guard address.isIPv6 else { return nil }
    if address.mapped.isLinkLocal {
      return "link-local addresses are not supported: connect to another address"
    }
    let isWanted: Bool =
      options.acceptsIPv6 || requiresEncryption || options.onlyFamily == .ipv6
      || options.prefix != nil
    return isWanted ? nil : "without a password this host takes no IPv6: set mesh.listen = \"::\""
  }

  mutating func dialed(
    _ session: SessionIdentifier, remote: UnderlaySocketAddress, local: UnderlaySocketAddress
  ) {
    guard connections[session] == nil, let target = dialScheduler.address(dialing: session) else {
      effects.append(.close(session))
      return
    }
    begin(session, remote: remote, local: local, dialed: target)
  }

  mutating func dialFailed(_ session: SessionIdentifier, reason: String) {
    guard connections[session] == nil, let target = dialScheduler.address(dialing: session) else {
      return
    }
    counts.refusals[HandshakeRejection.dial.rawValue, default: 0] += 1
    isPlanNeeded = true
    if dialScheduler.retrySoon(target, problem: reason.humanReadable, now: now) { return }
    dialScheduler.ended(
      target, problem: reason.humanReadable, isFinal: false, hasWorked: false, now: now,
      random: &random)
    // A NAT that passes a direct path rarely passes TCP too.
    let isExpected: Bool =
      dialScheduler.candidates[target]?.isUserMade == false
      && forwarding.directLinks.values.contains {
        $0.neighbour.isEstablished && $0.neighbour.sleeve?.remote?.address == target.address
      }
    record(
      .peers, isExpected ? .debug : .info, "dialling failed",
      ["address": target.description, "error": reason])
  }

  mutating func closed(_ session: SessionIdentifier, reason: String) {
    guard let connection = connections[session] else { return dialFailed(session, reason: reason) }
    var problem = reason
    if connection.peering == nil, connection.nameConflict == nil {
      problem = "the peer closed the connection during the handshake (\(reason)): see its log"
      if connection.hasGreeted, options.passwords != nil {
        problem += "; is the password the same at both ends?"
      } else if connection.hasGreeted, !connection.hasHeader, !hasIdentity {
        problem += "; does the peer have a password? This host has none"
      }
    }
    if connection.hasOtherPassword { problem += "; \(MeshConnection.otherPasswordAdvice)" }
    end(session, SessionCloseReason(refusal: .closed, problem: problem, isClosed: true))
  }

  private mutating func begin(
    _ session: SessionIdentifier, remote: UnderlaySocketAddress, local: UnderlaySocketAddress,
    dialed: UnderlaySocketAddress?
  ) {
    let connectionID = random.next()
    let isTrusting = options.trustedSubnets.contains { $0.contains(remote.address) }
    let isRouted: Bool =
      !paths.networks.isEmpty && !remote.address.isLoopback
      && !paths.networks.contains { $0.contains(remote.address) }
    var features = HandshakeFeatures(
      name: options.name, nickname: options.nickname, uid: options.uid, connectionID: connectionID,
      shortID: topology.own.shortID, isTrusting: isTrusting,
      overlays: OverlayKind.allCases.filter(options.overlays.contains).map(\.rawValue),
      extensions: options.hasFastHeartbeats
        ? [HandshakeFeatureFlag.lively, HandshakeFeatureFlag.ecn, HandshakeFeatureFlag.ipv6] : [])
    if options.hasSegments {
      features.extensions += [HandshakeFeatureFlag.segments, HandshakeFeatureFlag.checksums]
    }
    if let count = options.workerCount {
      features.extensions.append("\(HandshakeFeatureFlag.lanes)\(count)")
    }
    if options.hasFrameStreams { features.extensions.append(HandshakeFeatureFlag.stream) }
    if options.outlivesDaemon { features.extensions.append(HandshakeFeatureFlag.restart) }
    if options.hasFastHeartbeats, options.hasDigests {
      features.extensions.append(HandshakeFeatureFlag.quiet)
    }
    if let prefix = options.prefix {
      features.extensions.append("\(HandshakeFeatureFlag.prefix)\(prefix)")
    }
    if options.traversalPorts != nil {
      features.extensions += [HandshakeFeatureFlag.paths, HandshakeFeatureFlag.measured]
      if isRouted { features.extensions.append(HandshakeFeatureFlag.routed) }
      if options.needsVXLAN { features.extensions.append(HandshakeFeatureFlag.vxlan) }
      if let uid: UInt64 = dialed.flatMap({ dialScheduler.candidates[$0]?.endedConnection }) {
        features.extensions.append("\(HandshakeFeatureFlag.replaces)\(uid)")
      }
    }
    features.digests = digestedChannels.map(\.name).sorted()
    if options.passwords != nil || hasIdentity {
      features.highestVersion =
        hasIdentity ? SessionFramer.noiseVersion : SessionFramer.weaveVersion
      features.suites = options.suites.isEmpty ? nil : options.suites.map(\.name)
      features.canReauthenticate = true
      if options.renewsSessions { features.extensions.append(HandshakeFeatureFlag.renewal) }
    }
    var codecOptions = SessionCodec.Options(
      isOutbound: dialed != nil, passwords: options.passwords, keyPair: KeyPair(random: &random))
    (codecOptions.identity, codecOptions.name) = (options.identity, options.name)
    let codec = SessionCodec(codecOptions, features: features.map)
    var connection = MeshConnection(
      remote: remote, local: local, dialed: dialed, connectionID: connectionID,
      isTrusting: isTrusting, codec: codec, passwords: options.passwords, now: now)
    connection.isRouted = isRouted
    effects.append(.send(session, connection.codec.start()))
    connections[session] = connection
    deadlineChanged(of: session)
  }

  mutating func receive(_ bytes: [UInt8], on session: SessionIdentifier) {
    guard connections[session] != nil else { return }
    connections[session]?.countHeader(bytes.count)
    connections[session]?.reflection.unansweredCount = 0
    do throws(SessionError) {
      guard let progress = try connections[session]?.codec.receive(bytes) else { return }
      if !progress.reply.isEmpty { effects.append(.send(session, progress.reply)) }
      switch progress.outcome {
      case nil: break
      case .accepted(let peer)?: connections[session]?.credential = peer
      case let refusal?: return endRefused(session, refusal)
      }
      limitPartialMessages(grownBy: session)
      for event in progress.events {
        // An event may have ended the session.
        guard connections[session] != nil else { return }
        connections[session]?.recordActivity(now: now)
        take(event, on: session)
      }
    } catch {
      end(
        session, SessionCloseReason(refusal: HandshakeRejection(error), problem: error.description))
    }
  }

  /// Bounds the memory of partial messages: if the total exceeds the limit, closes the session with
  /// the most buffered bytes.
  private mutating func limitPartialMessages(grownBy session: SessionIdentifier) {
    guard let grown = connections[session]?.codec.bufferedCount, grown > Self.unfinishedLengthUsual
    else { return }
    let held = connections.mapValues(\.codec.bufferedCount)
    let sum = held.values.reduce(0, +)
    // Break ties by the newest session, for determinism.
    guard sum > options.unfinishedLengthMax,
      let worst = held.max(by: { ($0.value, $0.key.number) < ($1.value, $1.key.number) })
    else { return }
    let problem =
      "incomplete messages use \(sum) bytes across all connections, and this peer has the most "
      + "(\(worst.value)); check why it is stalled"
    end(worst.key, SessionCloseReason(refusal: .tooLong, problem: problem))
  }

  private mutating func take(_ event: SessionCodec.Event, on session: SessionIdentifier) {
    switch event {
    case .features(let map): register(map, on: session)
    case .message(let tag, let payload):
      guard connections[session]?.nameConflict != nil else {
        return take(tag, payload, on: session)
      }
      if connections[session]?.nameConflict?.keep(tag, payload) == false {
        let problem = "the peer sent too much data before its name was verified as unique"
        end(session, SessionCloseReason(refusal: .tooLong, problem: problem))
      }
    case .unknownMessage(let tag):
      counts.unknownMessages += 1
      record(
        .messages, .debug, "message with an unknown tag",
        ["peer": name(of: session), "tag": String(tag)])
    }
  }

  mutating func take(_ tag: MessageTag, _ payload: [UInt8], on session: SessionIdentifier) {
    guard let peer = connections[session]?.peering?.features.name else { return }
    switch tag {
    case .heartbeat: connections[session]?.peering?.handleHeartbeat(payload)
    case .legacyEstablished, .legacyFragmentationReceived, .legacyPathMTUVerified:
      counts.unknownMessages += 1
    case .gossip, .gossipUnicast, .gossipBroadcast, .digest:
      do throws(GossipError) {
        guard tag != .digest else { return try receiveDigest(payload, from: peer) }
        try receiveGossip(tag, payload, from: peer)
      } catch {
        end(session, SessionCloseReason(refusal: .closed, problem: error.description))
      }
    case .overlayControl: receiveControl(payload, on: session)
    }
  }

  /// Sends a message. An oversized one is dropped and logged, as closing would not help.
  mutating func send(_ tag: MessageTag, _ payload: [UInt8], on session: SessionIdentifier) {
    do throws(SessionError) {
      guard let bytes = try connections[session]?.codec.seal(tag, payload) else { return }
      effects.append(.send(session, bytes))
    } catch {
      counts.unsentMessages += 1
      record(
        .messages, .warning, "message not sent",
        ["peer": name(of: session), "error": error.description])
    }
  }

  /// Returns the peer's name, or else its address, for logging.
  func name(of session: SessionIdentifier) -> String {
    guard let connection = connections[session] else { return "nobody" }
    return connection.peering?.features.name.description ?? connection.remote.description
  }

  /// Closes a session in any state and updates the topology, counters and dial schedule.
  mutating func end(_ session: SessionIdentifier, _ ending: SessionCloseReason) {
    guard let connection = connections.removeValue(forKey: session) else { return }
    if !ending.isClosed { effects.append(.close(session)) }
    deadlines[session] = nil
    pendingHandshakes.remove(session)
    heldKeyControls.removeAll { $0.session == session }
    if let peering = connection.peering {
      counts.terminations += 1
      // Queued heartbeats must not leave on the links of a session that replaces this one.
      probes.removeAll { $0.route == nil && $0.connectionUID == peering.uid }
      if var fallback: TCPFallback = peering.fallback { closeStream(of: &fallback) }
      counts.overlays.add(peering.overlay.counts)
      if ending.isClosed {
        departures[peering.features.name] = PeerDisconnect(
          uid: peering.features.uid, address: connection.remote.address, time: now)
      }
      unregister(session, peering, isReplaced: ending.isReplaced)
      if ending.isSilence, !connection.isOutbound {
        let address = UnderlaySocketAddress(connection.remote.address, port: options.port)
        lostInboundPeers.record(peering.features.name, at: address, now: now)
      }
    } else {
      counts.refusals[ending.refusal.rawValue, default: 0] += 1
      authenticationFailures.record(ending, of: connection, now: now) { [connections] address in
        connections.values.contains { $0.peering != nil && $0.remote.address == address }
      }
    }
    if let target = connection.dialed { planNextDial(target, after: connection, ending) }
    isPlanNeeded = true
    var details = ["address": connection.remote.description, "reason": ending.problem]
    details["peer"] = connection.peering?.features.name.description
    let isStranger = connection.peering == nil && connection.dialed == nil
    record(
      isStranger ? .pendingHandshakes : .peers, .info,
      connection.peering == nil ? "session refused" : "connection ended", details)
  }

  private mutating func planNextDial(
    _ target: UnderlaySocketAddress, after connection: MeshConnection, _ ending: SessionCloseReason
  ) {
    let (hasWorked, problem) = (
      connection.peering?.isEstablished == true, ending.problem.humanReadable
    )
    if hasWorked, let uid = connection.peering?.uid { dialScheduler.recordEnded(uid, at: target) }
    if ending.isClosed, hasWorked { dialScheduler.expectBack(target, now: now) }
    // An exiting process may still accept a TCP connection.
    let isGone = ending.isClosed && (hasWorked || !connection.hasGreeted)
    dialScheduler.ownAddresses.remove(target)
    if ending.refusal == .selfConnection { dialScheduler.ownAddresses.insert(target) }
    if isGone, dialScheduler.retrySoon(target, problem: problem, now: now) { return }
    dialScheduler.ended(
      target, problem: problem, isFinal: ending.refusal.isFinal,
      hasWorked: hasWorked, now: now,
      random: &random)
  }
}
