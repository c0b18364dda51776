// SPDX-License-Identifier: Apache-2.0

import Inet

// Opens, uses and closes frame streams. `streamOwners` maps each stream to its session.
extension SessionMachine {
  private subscript(fallbackOf session: SessionIdentifier) -> TCPFallback? {
    get { connections[session]?.peering?.fallback }
    set { connections.update(session) { $0.peering?.fallback = newValue } }
  }

  /// Matches a session's stream to the state of its overlays, and runs the stream's timers.
  mutating func maintainFallback(of session: SessionIdentifier, _ context: inout MeshContext) {
    advanceFallback(of: session, &context)
    deadlineChanged(of: session)
  }

  /// Like `maintainFallback`, for a caller that records the session's deadline itself.
  mutating func advanceFallback(of session: SessionIdentifier, _ context: inout MeshContext) {
    let state: (fallback: TCPFallback?, overlay: OverlaySelector.Summary?, isOutbound: Bool)? =
      connections.update(session) {
        ($0.peering?.fallback, $0.peering?.overlaySummary, $0.isOutbound)
      }
    guard let state, var fallback: TCPFallback = state.fallback else { return }
    let latest: PathEvidence.Heartbeats? = state.overlay?.latestHeartbeats
    if fallback.requests.update(latest: latest, grace: context.overloadBackoff, now: context.now) {
      send(.heartbeatsWanted, on: session, &context)
      if fallback.requests.needsReceipt, let number: Int = sendQuery(on: session, &context) {
        fallback.requests.awaitReceipt(number: number, now: context.now)
      }
    }
    if fallback.demand != fallback.announcedDemand, let peering = connections[session]?.peering {
      fallback.announcedDemand = fallback.demand
      send(
        fallback.demand == .tcpPreferred && !peering.isMeasured ? .udpDown : fallback.demand,
        on: session, &context)
      outputs.append(.demandChanged(peering.features.name))
    }
    if fallback.advance(now: context.now) { closeStream(of: &fallback, &context) }
    if !state.isOutbound, fallback.takeOffer(now: context.now) {
      let hello: [UInt8] =
        fallback.hello ?? TCPFallback.magic + context.randomSeed().prefix(TCPFallback.tokenLength)
      fallback.hello = hello
      send(.offer, hello.suffix(TCPFallback.tokenLength), on: session, &context)
    }
    self[fallbackOf: session] = fallback
    let use: FrameStreamUse = fallback.use
    guard use != state.overlay?.stream else { return }
    outputs.append(.traversalChanged)
    withOverlay(of: session, &context) { $0.setStream(use, now: $1) }
  }

  /// Checks a resting link at once, as its next heartbeat may be many seconds away.
  mutating func doubtUDP(of session: SessionIdentifier, _ context: inout MeshContext) {
    guard connections[session]?.peering?.overlay.rests == true,
      connections[session]?.peering?.fallback?.requests.doubt(now: context.now) == true
    else { return }
    withOverlay(of: session, &context) { overlay, now in
      overlay.doubt(now: now)
      return []
    }
  }

  mutating func receive(
    _ message: TCPFallback.Message, _ data: ArraySlice<UInt8>, on session: SessionIdentifier,
    _ context: inout MeshContext
  ) {
    guard let connection: MeshConnection = connections[session],
      var fallback: TCPFallback = connection.peering?.fallback
    else { return context.counts.overlays.badControls += 1 }
    switch message {
    case .heartbeatsWanted:
      if fallback.heartbeatBudget.take(now: context.now) {
        context.probes += connection.peering?.overlay.extraHeartbeats ?? []
      }
    case .udpDown, .udpUp, .tcpPreferred:
      fallback.peerDemand = message
      outputs.append(.traversalChanged)
      if let name = connection.peering?.features.name { outputs.append(.demandChanged(name)) }
    case .offer where connection.isOutbound && data.count == TCPFallback.tokenLength:
      let hello: [UInt8] = TCPFallback.magic + data
      guard fallback.stream == nil || fallback.hello != hello else { break }
      closeStream(of: &fallback, &context)
      let stream: SessionIdentifier = context.nextOutboundSession()
      (fallback.hello, fallback.stream, streamOwners[stream]) = (hello, stream, session)
      context.effects.append(.dial(stream, connection.remote))
    case .streamLost where !connection.isOutbound: closeStream(of: &fallback, &context)
    case .offer, .streamLost: context.counts.overlays.badControls += 1
    }
    self[fallbackOf: session] = fallback
    // The failure may affect only the direction from the peer.
    if message == .heartbeatsWanted { doubtUDP(of: session, &context) }
    maintainFallback(of: session, &context)
  }

  /// Handles a transport event of a frame stream. Returns false for any other input.
  mutating func takeStreamEvent(_ input: MeshInput, _ context: inout MeshContext) -> Bool {
    switch input {
    case .received(let stream, let bytes): return receiveHello(bytes, on: stream, &context)
    case .dialed(let stream, _, _):
      guard let session = streamOwners[stream], let hello = self[fallbackOf: session]?.hello else {
        return false
      }
      context.effects += [bridge(stream, of: session, after: hello), .send(stream, hello)]
    case .dialFailed(let stream, let reason), .closed(let stream, let reason):
      guard let session = streamOwners.removeValue(forKey: stream) else { return false }
      self[fallbackOf: session]?.closed(now: context.now)
      if connections[session]?.isOutbound == true { send(.streamLost, on: session, &context) }
      context.record(
        .peers, .info, "frame stream ended", ["peer": name(of: session), "reason": reason])
      maintainFallback(of: session, &context)
    default: return false
    }
    return true
  }

  private func bridge(
    _ stream: SessionIdentifier, of session: SessionIdentifier, after hello: [UInt8]
  ) -> MeshEffect {
    let lanes: LinkLanes? = connections[session]?.peering?.overlay.sleeveLink?.lanes
    return .bridge(stream, after: hello, hasLanes: lanes != nil)
  }

  mutating func streamOpened(
    _ stream: SessionIdentifier, bridge: UnderlaySocketAddress, _ context: inout MeshContext
  ) {
    guard let session: SessionIdentifier = streamOwners[stream] else { return }
    self[fallbackOf: session]?.opened(bridge: bridge, now: context.now)
    maintainFallback(of: session, &context)
  }

  mutating func closeStream(of fallback: inout TCPFallback, _ context: inout MeshContext) {
    guard let stream: SessionIdentifier = fallback.stream else { return }
    streamOwners[stream] = nil
    context.effects.append(.close(stream))
    fallback.closed(now: context.now)
  }

  /// Turns an inbound connection that begins with an offered hello into a frame stream. Returns
  /// false if the connection is a session.
  private mutating func receiveHello(
    _ bytes: [UInt8], on stream: SessionIdentifier, _ context: inout MeshContext
  ) -> Bool {
    guard let earlier: [UInt8] = connections[stream]?.streamHello.take(),
      (earlier.first ?? bytes.first) == TCPFallback.magic.first
    else { return false }
    let hello: [UInt8] = earlier + bytes
    if hello.count < TCPFallback.magic.count + TCPFallback.tokenLength,
      zip(hello, TCPFallback.magic).allSatisfy({ $0 == $1 })
    {
      connections[stream]?.streamHello = hello
      return true
    }
    guard let session = all(where: { $0.hasOffered(hello) }).first else {
      let problem: String =
        hello.starts(with: TCPFallback.magic)
        ? "a frame stream presented an unknown token" : SessionError.notWeave.description
      end(stream, SessionCloseReason(refusal: .notWeave, problem: problem), &context)
      return true
    }
    (connections[stream], deadlines[stream], streamOwners[stream]) = (nil, nil, session)
    pendingHandshakes.remove(stream)
    self[fallbackOf: session]?.hello = nil
    self[fallbackOf: session]?.stream = stream
    context.effects += [.send(stream, hello), bridge(stream, of: session, after: [])]
    return true
  }

  private mutating func send(
    _ message: TCPFallback.Message, _ data: ArraySlice<UInt8> = [], on session: SessionIdentifier,
    _ context: inout MeshContext
  ) {
    send(.overlayControl, [0, message.rawValue] + data, on: session, &context)
  }
}

extension MeshConnection {
  /// Compares in constant time.
  fileprivate func hasOffered(_ hello: [UInt8]) -> Bool {
    guard !isOutbound, let offered = peering?.fallback?.hello else { return false }
    return Reauthentication.isSame(offered, hello[...])
  }
}
