// SPDX-License-Identifier: Apache-2.0

import Inet

// Passes inputs to the overlays and executes their effects.
extension MeshStateMachine {
  // MARK: Inputs

  /// Handles a received heartbeat or MTU probe.
  mutating func receive(_ special: OverlayControlFrame) {
    guard !takePathProbe(special, on: sessionOfPeer[special.peer]) else { return }
    guard let session = sessionOfPeer[special.peer] else { return counts.unknownDatagrams += 1 }
    if let trusted = connections[session]?.trustedAddress, trusted != special.source.address {
      return counts.overlays.foreignSpecials += 1
    }
    connections[session]?.seen(special, now: now)
    withOverlay(of: session) { $0.receive(special, now: $1) }
  }

  /// Counts traffic like a heartbeat, because an overloaded host loses heartbeats as well.
  mutating func recordSleeveTraffic(from peers: [PeerName], since time: MeshInstant) {
    for session in peers.compactMap({ sessionOfPeer[$0] }) {
      withOverlay(of: session) { overlay, _ in
        overlay.recordSleeveTraffic(since: time)
        return []
      }
    }
  }

  /// Applies an ICMP path MTU report to all connections to that address.
  mutating func tooLong(_ destination: UnderlaySocketAddress, pathMTU: Int) {
    pathsTooLong(to: destination.address, pathMTU: pathMTU)
    for session in sessions(where: { $0.isReached(at: destination.address) }) {
      withOverlay(of: session) { $0.tooLong(pathMTU: pathMTU, now: $1) }
    }
  }

  mutating func underlayChanged(_ mtu: Int) {
    guard mtu > 0, mtu != options.underlayMTU else { return }
    options.underlayMTU = mtu
    for session in sessions(where: { $0.peering != nil }) {
      withOverlay(of: session) { $0.underlayChanged(mtu, now: $1) }
    }
  }

  mutating func overlayChanged(_ mtu: Int) {
    // A heartbeat must fit its fields, and its length field has 16 bits.
    let mtu = min(max(mtu, 68), 65_000)
    options.overlayMTU = mtu
    for session in sessions(where: { $0.peering != nil }) {
      withOverlay(of: session) { overlay, _ in
        overlay.overlayChanged(mtu)
        return []
      }
    }
  }

  // MARK: Effects

  /// Runs `work` on a session's overlay selector and executes the resulting effects.
  mutating func withOverlay(
    of session: SessionIdentifier, _ work: (inout OverlaySelector, MeshInstant) -> [OverlayEffect]
  ) {
    let intervals: ProbeIntervals = probeIntervals
    guard let wanted = connections[session]?.peering?.updateOverlay(at: intervals, now: now, work)
    else { return }
    if wanted.isNew { staleLinks.insert(session) }
    for effect in wanted.effects { execute(effect, on: session) }
    maintainFallback(of: session)
    if wanted.isNew {
      reflect(on: session)
      if let name = connections[session]?.peering?.features.name { updateTable(name) }
    }
    deadlineChanged(of: session)
  }

  private mutating func execute(_ effect: OverlayEffect, on session: SessionIdentifier) {
    switch effect {
    case .probe(let probe): probes.append(probe)
    case .control(let payload): send(.overlayControl, payload, on: session)
    case .keyControl(let payload): hold(payload, on: session)
    case .keyUnconfirmed(let overlay):
      record(
        .messages, .warning, "key not confirmed",
        [
          "peer": name(of: session), "overlay": overlay.rawValue,
          "problem": "the peer did not confirm the offered key; offering a new one",
        ])
    case .chosen(let overlay, let former, let reason):
      guard let former else { return establish(session, overlay, reason) }
      recordChoice(session, overlay, former, reason)
    case .failed(let problem):
      // Treat the failure of an established overlay as a peer timeout.
      let isSilence = connections[session]?.peering?.isEstablished == true
      end(session, SessionCloseReason(refusal: .overlay, problem: problem, isSilence: isSilence))
    }
  }

  private mutating func establish(
    _ session: SessionIdentifier, _ overlay: OverlayKind, _ reason: String
  ) {
    guard let peering = connections[session]?.peering, !peering.isEstablished else { return }
    connections[session]?.establish()
    // Not earlier: the peer rejects us while it still holds the old connection.
    lostInboundPeers.found(peering.features.name)
    // We are no longer being rejected as a duplicate.
    nameConflicts.forget { $0.refused.address == nil }
    topology.setEstablished(true, with: peering.features.name)
    // There is no route until both ends announce the link, so converge quickly.
    if routes.established.unicast[peering.features.name] == nil { joining.begin(now: now) }
    topologyChanged(about: [peering.features.name])
    record(
      .peers, .info, "connection established",
      [
        "peer": peering.features.name.description, "overlay": overlay.rawValue, "reason": reason,
      ])
  }

  /// Logs an overlay change, rate-limited per connection.
  private mutating func recordChoice(
    _ session: SessionIdentifier, _ overlay: OverlayKind, _ former: OverlayKind, _ reason: String
  ) {
    let now = now
    guard let peer = connections[session]?.peering?.features.name,
      let suppressed = connections[session]?.peering?.choiceNotes.admit(now: now)
    else { return }
    var details = [
      "peer": peer.description, "from": former.rawValue, "to": overlay.rawValue, "reason": reason,
    ]
    if suppressed > 0 { details["suppressed"] = String(suppressed) }
    effects.append(.note(MeshLogMessage(.info, "overlay changed", details)))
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

extension MeshStateMachine {
  /// Sets the lifetime of frame keys for future connections.
  public mutating func setRekeyInterval(_ interval: Duration) { options.rekeyInterval = interval }
}
