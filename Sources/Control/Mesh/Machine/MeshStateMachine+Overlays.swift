// SPDX-License-Identifier: Apache-2.0

import Inet

// What overlays want done, and what they are told.
extension MeshStateMachine {
  // MARK: Inputs

  /// A special frame came.
  mutating func receive(_ special: OverlayControlFrame) {
    guard let session = sessionOfPeer[special.peer] else {
      counts.unknownDatagrams += 1
      return
    }
    let now = now
    connections[session]?.seen(special, now: now)
    withOverlay(of: session) { $0.receive(special, now: now) }
  }

  /// A router says what the path to some address carries; all who are there hear of it.
  mutating func tooLong(_ destination: UnderlaySocketAddress, pathMTU: Int) {
    let now = now
    for session in sessions(where: { $0.isReached(at: destination.address) }) {
      withOverlay(of: session) { $0.tooLong(pathMTU: pathMTU, now: now) }
    }
  }

  mutating func underlayChanged(_ mtu: Int) {
    guard mtu > 0, mtu != options.underlayMTU else { return }
    options.underlayMTU = mtu
    let now = now
    for session in sessions(where: { $0.peering != nil }) {
      withOverlay(of: session) { $0.underlayChanged(mtu, now: now) }
    }
  }

  mutating func overlayChanged(_ mtu: Int) {
    // A heartbeat has room for what it says, and says its length in 16 bits.
    let mtu = min(max(mtu, 68), 65_000)
    options.overlayMTU = mtu
    for session in sessions(where: { $0.peering != nil }) {
      withOverlay(of: session) {
        $0.overlayChanged(mtu)
        return []
      }
    }
  }

  // MARK: Effects

  /// Lets overlays do something, and does what they want done.
  mutating func withOverlay(
    of session: SessionIdentifier, _ work: (inout OverlaySelector) -> [OverlayEffect]
  ) {
    let probeIntervals: ProbeIntervals = probeIntervals
    guard let wanted = connections[session]?.peering?.letOverlay(at: probeIntervals, work) else {
      return
    }
    if wanted.isNew { staleLinks.insert(session) }
    for effect in wanted.effects { execute(effect, on: session) }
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
      if former == nil {
        establish(session, overlay, reason)
      } else {
        recordChoice(session, overlay, former, reason)
      }
    case .failed(let problem):
      // What has worked before does not fail while the other end is there.
      let isSilence = connections[session]?.peering?.isEstablished == true
      end(session, SessionCloseReason(refusal: .overlay, problem: problem, isSilence: isSilence))
    }
  }

  private mutating func establish(
    _ session: SessionIdentifier, _ overlay: OverlayKind, _ reason: String
  ) {
    guard let peering = connections[session]?.peering, !peering.isEstablished else { return }
    connections[session]?.establish()
    // Not before: the other end refuses us for as long as it believes in the old connection.
    lostInboundPeers.found(peering.features.name)
    // Whoever did not let us in does now.
    nameConflicts.forget { $0.refused.address == nil }
    topology.setEstablished(true, with: peering.features.name)
    // No frame passes until both ends have said so, and no other way carries any meanwhile.
    if routes.established.unicast[peering.features.name] == nil { joining.begin(now: now) }
    topologyChanged(about: [peering.features.name])
    record(
      .peers, .info, "connection established",
      [
        "peer": peering.features.name.description, "overlay": overlay.rawValue, "reason": reason,
      ])
  }

  /// Every change is written down: a budget for each connection bounds what one peer can cause.
  private mutating func recordChoice(
    _ session: SessionIdentifier, _ overlay: OverlayKind, _ former: OverlayKind?, _ reason: String
  ) {
    let now = now
    guard let peer = connections[session]?.peering?.features.name,
      let suppressed = connections[session]?.peering?.choiceNotes.admit(now: now)
    else { return }
    var details = [
      "peer": peer.description, "from": former?.rawValue ?? "nothing", "to": overlay.rawValue,
      "reason": reason,
    ]
    if suppressed > 0 { details["suppressed"] = String(suppressed) }
    effects.append(.note(MeshLogMessage(.info, "overlay changed", details)))
  }
}

extension MeshConnection {
  /// Whether datagrams of an overlay go to this host.
  fileprivate func isReached(at address: UnderlayAddress) -> Bool {
    guard let overlay = peering?.overlay else { return false }
    return [overlay.sleeveLink, overlay.fastdpLink].contains { $0?.remote?.address == address }
  }
}

extension MeshStateMachine {
  /// How long keys for frames are used, of connections that are made from now on.
  public mutating func setRekeyInterval(_ interval: Duration) { options.rekeyInterval = interval }
}
