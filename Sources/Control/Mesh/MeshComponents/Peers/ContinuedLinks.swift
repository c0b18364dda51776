// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Mesh
internal import Sealing

/// Keeps encrypted sleeve links in use while a handover at either end replaces their sessions.
///
/// Both ends send with the old keys until the new session's link can carry the same frames. The old
/// receive key then stays beside the new one, because the ends do not switch at the same time. Like
/// `RestartingNeighbours`, the links are overlaid on the state machine's output.
struct ContinuedLinks {
  private struct Link {
    enum Phase: Equatable {
      /// The neighbour has passed the keys to its new daemon, and the old session is still open.
      case announced
      /// The old keys carry the frames, at most until the given time.
      case carrying(until: MeshInstant)
      /// The new session carries the frames, and the old receive key is still accepted.
      case receiving(until: MeshInstant)
    }

    /// The last state of the old session.
    var neighbour: MeshForwardingState.Neighbour
    var phase: Phase
    /// Whether a beacon has shown that the other end continues the link too. Earlier versions do
    /// not, and neither does a new daemon with another name or port.
    var isConfirmed: Bool = false

    var isCarrying: Bool { if case .carrying = phase { true } else { false } }
    var receiveKey: FrameKey? { neighbour.sleeve?.security?.openings.first }
  }

  /// The limit of each phase.
  static let timeout: Duration = .seconds(4)
  private static let beaconPause: Duration = .milliseconds(500)

  private var links: [PeerName: Link] = [:]
  /// The new daemon's first beacon can overtake the old daemon's announcement.
  private var beaconSenders: Set<PeerName> = []
  /// When to call `advance(to:)` next.
  private(set) var deadline: MeshInstant?

  /// Whether the neighbour's sleeve link can outlast its session.
  ///
  /// Secretbox has no key identifiers, so a link could not have an old and a new key.
  static func canContinue(
    _ neighbour: MeshForwardingState.Neighbour, in forwarding: MeshForwardingState
  ) -> Bool {
    guard neighbour.outlivesDaemon, neighbour.isEstablished, let sleeve = neighbour.sleeve,
      let security: LinkKeySet = sleeve.security
    else { return false }
    return sleeve.isWorking && sleeve.bridge == nil && security.suite != .secretbox
      && forwarding.directLinks[neighbour.name]?.neighbour.isEstablished != true
  }

  /// The identifiers of the old receive keys, which a new session must not use.
  var keyIdentifiers: [PeerName: UInt32] { links.compactMapValues { $0.receiveKey?.identifier } }

  // MARK: Inputs

  /// Continues the links of this host's old daemon.
  mutating func inherit(_ neighbours: [MeshForwardingState.Neighbour], at now: MeshInstant) {
    for one in neighbours {
      links[one.name] = Link(
        neighbour: one, phase: .carrying(until: now.advanced(by: Self.timeout)))
      deadline = now
    }
  }

  mutating func expectUpgrade(of neighbour: MeshForwardingState.Neighbour) {
    links[neighbour.name] = Link(
      neighbour: neighbour, phase: .announced,
      isConfirmed: beaconSenders.remove(neighbour.name) != nil)
  }

  /// Call when an upgrade begins, so that no beacon of an earlier one confirms it.
  mutating func forgetBeacons(from peer: PeerName) { beaconSenders.remove(peer) }

  mutating func forgetAnnouncements() { links = links.filter { $1.phase != .announced } }

  /// Returns whether the beacon has confirmed a link.
  @discardableResult
  mutating func recordBeacon(from peer: PeerName) -> Bool {
    beaconSenders.insert(peer)
    defer { links[peer]?.isConfirmed = true }
    return links[peer]?.isConfirmed == false
  }

  /// Moves each link to the phase that the state of its sessions calls for.
  mutating func track(
    _ forwarding: MeshForwardingState, at now: MeshInstant, isForbidden: (PeerName) -> Bool
  ) {
    beaconSenders = beaconSenders.filter { name in
      forwarding.neighbours.contains { $0.name == name }
    }
    guard !links.isEmpty else { return }
    let end: MeshInstant = now.advanced(by: Self.timeout)
    let sessions = Dictionary(forwarding.neighbours.map { ($0.name, $0) }) { $1 }
    let routed = Set<PeerName>(forwarding.peers.filter { $0.nextHop == $0.name }.map(\.name))
    for (name, var link) in links {
      let session: MeshForwardingState.Neighbour? = sessions[name]
      if link.phase == .announced {
        if let session, session.connectionUID == link.neighbour.connectionUID {
          links[name]?.neighbour = session
          continue
        }
        (link.phase, deadline) = (.carrying(until: end), now)
      }
      let isUsable: Bool =
        Self.canContinue(link.neighbour, in: forwarding) && !isForbidden(name)
        && (session.map { Self.canHoldBothKeys($0, link) } ?? link.isCarrying)
      if let session, link.isCarrying, routed.contains(name),
        !link.isConfirmed || Self.carriesAsMuch(session, as: link.neighbour)
      {
        link.phase = .receiving(until: end)
      }
      links[name] = isUsable ? link : nil
    }
  }

  private static func canHoldBothKeys(
    _ session: MeshForwardingState.Neighbour, _ link: Link
  ) -> Bool {
    guard let new: LinkKeySet = session.sleeve?.security, let old: FrameKey = link.receiveKey else {
      return false
    }
    return new.suite == old.suite && new.openings.count < 2
      && new.openings.first?.identifier != old.identifier
  }

  /// Until the new link's MTU is known, long frames would go by ESP, and overtake others.
  private static func carriesAsMuch(
    _ session: MeshForwardingState.Neighbour, as old: MeshForwardingState.Neighbour
  ) -> Bool {
    guard let new = session.sleeve, new.isWorking else { return false }
    return new.frameLengthMax >= old.sleeve?.frameLengthMax ?? 0
  }

  /// Ends the phases that have timed out. Returns whether any has, and the beacons to send.
  mutating func advance(to now: MeshInstant) -> (hasEnded: Bool, probes: [OverlayProbe]) {
    guard let due: MeshInstant = deadline, due <= now else { return (false, []) }
    var hasEnded: Bool = false
    for (name, link) in links {
      switch link.phase {
      case .carrying(let end) where end <= now:
        links[name]?.phase = .receiving(until: now.advanced(by: Self.timeout))
        hasEnded = true
      case .receiving(let end) where end <= now: (links[name], hasEnded) = (nil, true)
      default: break
      }
    }
    let isTimed: Bool = links.values.contains { $0.phase != .announced }
    deadline = isTimed ? now.advanced(by: Self.beaconPause) : nil
    let carrying: [PeerName] = links.filter(\.value.isCarrying).keys.sorted()
    return (hasEnded, carrying.map { GracefulRestartMessage.beacon.probe(for: $0, by: .sleeve) })
  }

  // MARK: Output

  /// The links that carry frames without any session, as when both ends are upgraded at once.
  func neighbours(missingIn forwarding: MeshForwardingState) -> [MeshForwardingState.Neighbour] {
    links.values.filter { link in
      link.isCarrying && !forwarding.neighbours.contains { $0.name == link.neighbour.name }
    }.map(\.neighbour)
  }

  /// Returns the state machine's forwarding state with the continued links added.
  func added(to forwarding: MeshForwardingState) -> MeshForwardingState {
    var all: MeshForwardingState = forwarding
    for (name, link) in links.sorted(by: { $0.key < $1.key }) where link.phase != .announced {
      if let index: Int = all.neighbours.firstIndex(where: { $0.name == name }) {
        all.neighbours[index].sleeve?.security?.openings += [link.receiveKey].compactMap(\.self)
        guard link.isCarrying else { continue }
        // The new session's heartbeats and probes use the new keys meanwhile.
        all.neighbours[index].directPath = link.neighbour.sleeve
        all.neighbours[index].chosen = .sleeve
      } else {
        guard link.isCarrying else { continue }
        var old: MeshForwardingState.Neighbour = link.neighbour
        (old.fastdp, old.chosen) = (nil, .sleeve)
        all.neighbours.append(old)
      }
      if let index: Int = all.peers.firstIndex(where: { $0.name == name }) {
        // A relay is the safer way to a peer that may have dropped the keys.
        guard link.isConfirmed || all.peers[index].nextHop ?? name == name else { continue }
        all.peers[index].nextHop = name
      } else {
        all.peers.append(
          MeshForwardingState.Peer(name: name, shortID: nil, nextHop: name, broadcast: []))
      }
      if !all.broadcast.contains(name) { all.broadcast.append(name) }
    }
    return all
  }
}
