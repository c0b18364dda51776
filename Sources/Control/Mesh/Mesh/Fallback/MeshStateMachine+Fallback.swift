// SPDX-License-Identifier: Apache-2.0

import Inet

// Opens, uses and closes frame streams. `streamOwners` maps each stream to its session.
extension MeshStateMachine {
  private subscript(fallbackOf session: SessionIdentifier) -> TCPFallback? {
    get { connections[session]?.peering?.fallback }
    set { connections[session]?.peering?.fallback = newValue }
  }

  /// Matches a session's stream to the state of its overlays, and runs the stream's timers.
  mutating func maintainFallback(of session: SessionIdentifier) {
    guard var fallback: TCPFallback = self[fallbackOf: session] else { return }
    let latest: PathEvidence.Heartbeats? = connections[session]?.peering?.overlay.latestHeartbeats
    if fallback.requests.update(latest: latest, grace: overloadBackoff, now: now) {
      send(.heartbeatsWanted, on: session)
    }
    if fallback.demand != fallback.announcedDemand, let peering = connections[session]?.peering {
      fallback.announcedDemand = fallback.demand
      send(
        fallback.demand == .tcpPreferred && !peering.isMeasured ? .udpDown : fallback.demand,
        on: session)
      updateTable(peering.features.name)
    }
    if fallback.advance(now: now) { closeStream(of: &fallback) }
    if connections[session]?.isOutbound == false, fallback.takeOffer(now: now) {
      let hello: [UInt8] =
        fallback.hello ?? TCPFallback.magic + randomSeed().prefix(TCPFallback.tokenLength)
      fallback.hello = hello
      send(.offer, hello.suffix(TCPFallback.tokenLength), on: session)
    }
    self[fallbackOf: session] = fallback
    deadlineChanged(of: session)
    let use: FrameStreamUse = fallback.use
    guard use != connections[session]?.peering?.overlay.stream else { return }
    direct.isStale = true
    withOverlay(of: session) { $0.setStream(use, now: $1) }
  }

  /// Checks a resting link at once, as its next heartbeat may be many seconds away.
  mutating func doubtUDP(of session: SessionIdentifier) {
    let now: MeshInstant = now
    guard connections[session]?.peering?.overlay.rests == true,
      connections[session]?.peering?.fallback?.requests.doubt(now: now) == true
    else { return }
    withOverlay(of: session) { overlay, now in
      overlay.doubt(now: now)
      return []
    }
  }

  mutating func receive(
    _ message: TCPFallback.Message, _ data: ArraySlice<UInt8>, on session: SessionIdentifier
  ) {
    guard let connection: MeshConnection = connections[session],
      var fallback: TCPFallback = connection.peering?.fallback
    else { return counts.overlays.badControls += 1 }
    switch message {
    case .heartbeatsWanted:
      if fallback.heartbeatBudget.take(now: now) {
        probes += connection.peering?.overlay.extraHeartbeats ?? []
      }
    case .udpDown, .udpUp, .tcpPreferred:
      (fallback.peerDemand, direct.isStale) = (message, true)
      if let name = connection.peering?.features.name { updateTable(name) }
    case .offer where connection.isOutbound && data.count == TCPFallback.tokenLength:
      let hello: [UInt8] = TCPFallback.magic + data
      guard fallback.stream == nil || fallback.hello != hello else { break }
      closeStream(of: &fallback)
      let stream: SessionIdentifier = nextOutboundSession()
      (fallback.hello, fallback.stream, streamOwners[stream]) = (hello, stream, session)
      effects.append(.dial(stream, connection.remote))
    case .streamLost where !connection.isOutbound: closeStream(of: &fallback)
    case .offer, .streamLost: counts.overlays.badControls += 1
    }
    self[fallbackOf: session] = fallback
    // The failure may affect only the direction from the peer.
    if message == .heartbeatsWanted { doubtUDP(of: session) }
    maintainFallback(of: session)
  }

  public func isFrameStream(_ session: SessionIdentifier) -> Bool { streamOwners[session] != nil }

  /// Handles a transport event of a frame stream. Returns false for any other input.
  mutating func takeStreamEvent(_ input: MeshInput) -> Bool {
    switch input {
    case .received(let stream, let bytes): return receiveHello(bytes, on: stream)
    case .dialed(let stream, _, _):
      guard let session = streamOwners[stream], let hello = self[fallbackOf: session]?.hello else {
        return false
      }
      effects += [.bridge(stream, after: hello), .send(stream, hello)]
    case .dialFailed(let stream, let reason), .closed(let stream, let reason):
      guard let session = streamOwners.removeValue(forKey: stream) else { return false }
      let now: MeshInstant = now
      self[fallbackOf: session]?.closed(now: now)
      if connections[session]?.isOutbound == true { send(.streamLost, on: session) }
      record(.peers, .info, "frame stream ended", ["peer": name(of: session), "reason": reason])
      maintainFallback(of: session)
    default: return false
    }
    return true
  }

  mutating func streamOpened(_ stream: SessionIdentifier, bridge: UnderlaySocketAddress) {
    guard let session: SessionIdentifier = streamOwners[stream] else { return }
    let now: MeshInstant = now
    self[fallbackOf: session]?.opened(bridge: bridge, now: now)
    maintainFallback(of: session)
  }

  mutating func closeStream(of fallback: inout TCPFallback) {
    guard let stream: SessionIdentifier = fallback.stream else { return }
    streamOwners[stream] = nil
    effects.append(.close(stream))
    fallback.closed(now: now)
  }

  /// Turns an inbound connection that begins with an offered hello into a frame stream. Returns
  /// false if the connection is a session.
  private mutating func receiveHello(_ bytes: [UInt8], on stream: SessionIdentifier) -> Bool {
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
    guard let session = sessions(where: { $0.hasOffered(hello) }).first else {
      let problem: String =
        hello.starts(with: TCPFallback.magic)
        ? "a frame stream presented an unknown token" : SessionError.notWeave.description
      end(stream, SessionCloseReason(refusal: .notWeave, problem: problem))
      return true
    }
    (connections[stream], deadlines[stream], streamOwners[stream]) = (nil, nil, session)
    pendingHandshakes.remove(stream)
    self[fallbackOf: session]?.hello = nil
    self[fallbackOf: session]?.stream = stream
    effects += [.send(stream, hello), .bridge(stream, after: [])]
    return true
  }

  private mutating func send(
    _ message: TCPFallback.Message, _ data: ArraySlice<UInt8> = [], on session: SessionIdentifier
  ) {
    send(.overlayControl, [0, message.rawValue] + data, on: session)
  }
}

extension MeshConnection {
  /// Compares in constant time.
  fileprivate func hasOffered(_ hello: [UInt8]) -> Bool {
    guard !isOutbound, let offered = peering?.fallback?.hello else { return false }
    return Reauthentication.isSame(offered, hello[...])
  }
}
