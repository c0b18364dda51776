// SPDX-License-Identifier: Apache-2.0

import Inet

/// A request of `PathMachine` to one session.
enum SessionSteering: Sendable {
  case idle(Bool)
  /// Long frames use the session's route, and so pay for probes of its MTU.
  case longFrames
  /// The load on the session's route calls for the lanes' ports, and the peer answers no surveys.
  case load
  case requestHeartbeats
  /// A probe has arrived on the session's route, which is as good as a requested heartbeat.
  case heard
  /// Pings on the session's route wait this long in queues.
  case queueDelay(Duration)
  case preferTCP(Bool)
  /// A ping has arrived from this address.
  case reflect(UnderlaySocketAddress)
  case redial(because: String)
}

// Passes inputs to the overlays and executes their effects.
extension SessionMachine {
  // MARK: Inputs

  /// Handles a received heartbeat or MTU probe.
  mutating func receive(_ special: OverlayControlFrame, _ context: inout MeshContext) {
    guard let session = sessionOfPeer[special.peer] else {
      return context.counts.unknownDatagrams += 1
    }
    let now: MeshInstant = context.now
    guard connections.update(session, { $0.admit(special, now: now) }) != false else {
      return context.counts.overlays.foreignSpecials += 1
    }
    withOverlay(of: session, &context) { $0.receive(special, now: $1) }
  }

  /// Counts traffic like a heartbeat, because an overloaded host loses heartbeats as well.
  mutating func recordSleeveTraffic(
    from peers: [PeerName], since time: MeshInstant, _ context: inout MeshContext
  ) {
    for session in peers.compactMap({ sessionOfPeer[$0] }) {
      withOverlay(of: session, &context) { overlay, _ in
        overlay.recordSleeveTraffic(since: time)
        return []
      }
    }
  }

  /// Applies an ICMP path MTU report to all connections to that address.
  mutating func tooLong(
    _ destination: UnderlaySocketAddress, pathMTU: Int, _ context: inout MeshContext
  ) {
    for session in all(where: { $0.isReached(at: destination.address) }) {
      withOverlay(of: session, &context) { $0.tooLong(pathMTU: pathMTU, now: $1) }
    }
  }

  mutating func underlayChanged(_ mtu: Int, _ context: inout MeshContext) {
    for session in all(where: { $0.peering != nil }) {
      withOverlay(of: session, &context) { $0.underlayChanged(mtu, now: $1) }
    }
  }

  mutating func overlayChanged(_ mtu: Int, _ context: inout MeshContext) {
    for session in all(where: { $0.peering != nil }) {
      withOverlay(of: session, &context) { overlay, _ in
        overlay.overlayChanged(mtu)
        return []
      }
    }
  }

  /// Applies what the table of paths has found out about a measured session.
  mutating func steer(
    _ session: SessionIdentifier, _ steering: SessionSteering, _ context: inout MeshContext
  ) {
    switch steering {
    case .idle(let isIdle): withOverlay(of: session, &context) { $0.setIdle(isIdle, now: $1) }
    case .longFrames: withOverlay(of: session, &context) { $0.recordLongFrames(now: $1) }
    case .load: withOverlay(of: session, &context) { $0.recordLoad(now: $1) }
    case .requestHeartbeats: doubtUDP(of: session, &context)
    case .heard:
      withOverlay(of: session, &context) { overlay, now in
        overlay.recordSleeveTraffic(since: now)
        return []
      }
    case .queueDelay(let delay):
      connections[session]?.peering?.fallback?.requests.queueDelay = delay
    case .preferTCP(let isPreferred):
      connections[session]?.peering?.fallback?.isPreferred = isPreferred
      maintainFallback(of: session, &context)
    case .reflect(let source): reflectOtherSource(source, on: session, &context)
    case .redial(let problem): redial(session, because: problem, &context)
    }
  }

  // MARK: Effects

  /// Runs `work` on a session's overlay selector and executes the resulting effects.
  mutating func withOverlay(
    of session: SessionIdentifier, _ context: inout MeshContext,
    _ work: (inout OverlaySelector, MeshInstant) -> [OverlayEffect]
  ) {
    let intervals: ProbeIntervals = probeIntervals
    let now: MeshInstant = context.now
    guard
      let wanted = connections.update(
        session, { $0.peering?.updateOverlay(at: intervals, now: now, work) }) ?? nil
    else { return }
    for effect in wanted.effects { execute(effect, on: session, &context) }
    advanceFallback(of: session, &context)
    if wanted.isNew {
      reflect(on: session, &context)
      if let name = connections[session]?.peering?.features.name {
        outputs.append(.linkChanged(session, name))
      }
    }
    deadlineChanged(of: session)
  }

  private mutating func execute(
    _ effect: OverlayEffect, on session: SessionIdentifier, _ context: inout MeshContext
  ) {
    switch effect {
    case .probe(let probe): context.probes.append(probe)
    case .control(let payload): send(.overlayControl, payload, on: session, &context)
    case .keyControl(let payload): hold(payload, on: session, &context)
    case .keyUnconfirmed(let overlay):
      context.record(
        .messages, .warning, "key not confirmed",
        [
          "peer": name(of: session), "overlay": overlay.rawValue,
          "problem": "the peer did not confirm the offered key; offering a new one",
        ])
    case .chosen(let overlay, let former, let reason):
      guard let former else { return establish(session, overlay, reason, &context) }
      recordChoice(session, overlay, former, reason, &context)
    case .failed(let problem):
      // Treat the failure of an established overlay as a peer timeout.
      let isSilence = connections[session]?.peering?.isEstablished == true
      end(
        session, SessionCloseReason(refusal: .overlay, problem: problem, isSilence: isSilence),
        &context)
    }
  }

  private mutating func establish(
    _ session: SessionIdentifier, _ overlay: OverlayKind, _ reason: String,
    _ context: inout MeshContext
  ) {
    guard let peering = connections[session]?.peering, !peering.isEstablished else { return }
    connections[session]?.establish()
    fullPeers[peering.features.name] = nil
    outputs.append(.established(peering.features.name))
    context.record(
      .peers, .info, "connection established",
      [
        "peer": peering.features.name.description, "overlay": overlay.rawValue, "reason": reason,
      ])
  }

  /// Logs an overlay change, rate-limited per connection.
  private mutating func recordChoice(
    _ session: SessionIdentifier, _ overlay: OverlayKind, _ former: OverlayKind, _ reason: String,
    _ context: inout MeshContext
  ) {
    guard let peer = connections[session]?.peering?.features.name,
      let suppressed = connections[session]?.peering?.choiceNotes.admit(now: context.now)
    else { return }
    var details = [
      "peer": peer.description, "from": former.rawValue, "to": overlay.rawValue, "reason": reason,
    ]
    if suppressed > 0 { details["suppressed"] = String(suppressed) }
    context.effects.append(.note(MeshLogMessage(.info, "overlay changed", details)))
  }
}

extension MeshConnection {
  /// See `MeshForwardingState.Neighbour.trustedAddress`.
  var trustedAddress: UnderlayAddress? {
    guard let peering, !peering.overlay.isEncrypted, codec.sessionKey != nil else { return nil }
    return remote.address
  }

  /// Whether any overlay of this connection sends to `address`.
  fileprivate func isReached(at address: UnderlayAddress) -> Bool {
    guard let overlay = peering?.overlay else { return false }
    return [overlay.sleeveLink, overlay.fastdpLink].contains { $0?.remote?.address == address }
  }
}
