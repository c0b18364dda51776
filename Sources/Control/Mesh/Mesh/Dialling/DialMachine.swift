// SPDX-License-Identifier: Apache-2.0

import Inet

/// Decides which addresses to dial and when. It only dials, abandons dials and logs.
struct DialMachine: Sendable {
  private(set) var scheduler: DialScheduler
  /// Whether `dialDueCandidates` needs to run.
  private(set) var isPlanNeeded: Bool = false
  /// The time of the next connection attempt, if scheduled.
  private var nextDialAt: MeshInstant?
  /// When the next attempt begins or times out, whichever is first.
  private(set) var deadline: MeshInstant?
  private var discoveryPacer = DiscoveryPacer()
  /// The cached result of `discover()`; nil if stale.
  private var discoveredAddresses: [DiscoveredAddress]?
  private var lostInboundPeers = LostInboundPeers()
  /// The neighbours from before the daemon's restart, whose addresses count as discovered.
  private var formerPeers: [PeerName: UnderlaySocketAddress] = [:]

  init(port: UInt16) { scheduler = DialScheduler(port: port) }

  // MARK: Inputs

  /// Changes the targets or their schedule, and asks for a new plan.
  mutating func replan(_ change: (inout DialScheduler) -> Void = { _ in }) {
    change(&scheduler)
    isPlanNeeded = true
  }

  mutating func routesChanged() { (discoveredAddresses, isPlanNeeded) = (nil, true) }

  mutating func setFormerPeers(_ peers: [PeerName: UnderlaySocketAddress]) {
    (formerPeers, isPlanNeeded) = (peers, true)
  }

  mutating func forget(_ peers: [PeerName]) {
    for peer in peers {
      lostInboundPeers.found(peer)
      formerPeers[peer] = nil
    }
    isPlanNeeded = true
  }

  /// Redials a peer at once. `address` counts as discovered.
  mutating func peerIsBack(
    _ peer: PeerName, at address: UnderlaySocketAddress?, _ context: MeshContext
  ) {
    if let address { lostInboundPeers.record(peer, at: address, now: context.now) }
    replan { $0.retryNow(peer, now: context.now) }
  }

  /// Whether a peer may answer at `target` even if the topology does not know that peer.
  func expects(_ name: PeerName, at target: UnderlaySocketAddress, now: MeshInstant) -> Bool {
    scheduler.candidates[target]?.isUserMade == true || lostInboundPeers.contains(name, now: now)
      || formerPeers[name] != nil
  }

  /// A lost peer counts as found only now, because it rejects us while it holds the old connection.
  mutating func established(with name: PeerName) { lostInboundPeers.found(name) }

  mutating func dialFailed(
    _ session: SessionIdentifier, reason: String, _ mesh: MeshView, _ context: inout MeshContext
  ) {
    guard mesh.connections[session] == nil, let target = scheduler.address(dialing: session) else {
      return
    }
    context.counts.refusals[HandshakeRejection.dial.rawValue, default: 0] += 1
    isPlanNeeded = true
    if scheduler.retrySoon(target, problem: reason.humanReadable, now: mesh.now) { return }
    let isRepeated: Bool = scheduler.candidates[target]?.problem != nil
    let isEager: Bool = scheduler.isTarget(
      target, among: context.options.identity?.eagerTargets ?? [])
    scheduler.ended(
      target, problem: reason.humanReadable, isFinal: false, hasWorked: false, isEager: isEager,
      now: mesh.now, random: &context.random)
    // A NAT that passes a direct path rarely passes TCP too.
    let isExpected: Bool =
      scheduler.candidates[target]?.isUserMade == false
      && mesh.forwarding.directLinks.values.contains {
        $0.neighbour.isEstablished && $0.neighbour.sleeve?.remote?.address == target.address
      }
    context.record(
      .peers, isExpected || isEager && isRepeated ? .debug : .info, "dialling failed",
      ["address": target.description, "error": reason])
  }

  mutating func ended(
    _ connection: MeshConnection, _ ending: SessionCloseReason, _ context: inout MeshContext
  ) {
    isPlanNeeded = true
    if connection.peering != nil, !ending.isReplaced { discoveredAddresses = nil }
    if let target = connection.dialed {
      return planNextDial(target, after: connection, ending, &context)
    }
    guard ending.isSilence, let name: PeerName = connection.peering?.features.name else { return }
    let address = UnderlaySocketAddress(connection.remote.address, port: context.options.port)
    lostInboundPeers.record(name, at: address, now: context.now)
  }

  private mutating func planNextDial(
    _ target: UnderlaySocketAddress, after connection: MeshConnection, _ ending: SessionCloseReason,
    _ context: inout MeshContext
  ) {
    let (hasWorked, problem) = (
      connection.peering?.isEstablished == true, ending.problem.humanReadable
    )
    if hasWorked, let uid = connection.peering?.uid { scheduler.recordEnded(uid, at: target) }
    if ending.isClosed, hasWorked { scheduler.expectBack(target, now: context.now) }
    // An exiting process may still accept a TCP connection.
    let isGone = ending.isClosed && (hasWorked || !connection.hasGreeted)
    scheduler.ownAddresses.remove(target)
    if ending.refusal == .selfConnection { scheduler.ownAddresses.insert(target) }
    if isGone, scheduler.retrySoon(target, problem: problem, now: context.now) { return }
    scheduler.ended(
      target, problem: problem, isFinal: ending.refusal.isFinal,
      hasWorked: hasWorked, isEager: false, now: context.now,
      random: &context.random)
  }

  // MARK: Planning

  /// `answering` are the addresses at which peers without a session answer pings.
  mutating func dialDueCandidates(
    answering: [UnderlaySocketAddress], _ mesh: MeshView, _ context: inout MeshContext
  ) {
    for session in scheduler.takeOverdue(now: mesh.now) where mesh.connections[session] == nil {
      context.effects.append(.close(session))
      dialFailed(session, reason: "timed out: nothing answers at that address", mesh, &context)
    }
    isPlanNeeded = false
    if discoveredAddresses == nil, mesh.options.hasDiscovery {
      discoveredAddresses = discover(mesh)
    }
    if context.isPaced, discoveryPacer.isRoundOver(at: mesh.now) {
      discoveryPacer.beginRound(
        pendingCount: context.overloadBackoff > .zero ? unestablishedCount(mesh) : 0, now: mesh.now)
    }
    for address in scheduler.plan(
      discoveryState(answering: answering, mesh, context), now: mesh.now)
    {
      let session: SessionIdentifier = context.nextOutboundSession()
      scheduler.dialing(address, session)
      discoveryPacer.recordDial()
      context.effects.append(.dial(session, address))
    }
    nextDialAt = scheduler.nextDeadline(limits(mesh, context))
    deadline = nextDialAt.earlier(scheduler.connectDeadline)
  }

  /// Whether discovered addresses are waiting for the pacer's next round.
  func hasDiscoveryBacklog(_ context: MeshContext) -> Bool {
    context.isPaced && nextDialAt != nil && nextDialAt == discoveryPacer.resumesAt
  }

  /// Excludes unanswered TCP connects, which are common behind NAT, and sessions that are stuck.
  /// Neither kind takes processor time. Inbound handshakes are excluded because
  /// anyone can open them.
  private func unestablishedCount(_ mesh: MeshView) -> Int {
    mesh.connections.values.count {
      ($0.isOutbound || $0.peering != nil) && $0.peering?.isEstablished != true
        && $0.beganAt.duration(to: mesh.now) < MeshTiming.handshake
    }
  }

  /// The limits on dialling, without the discovered addresses.
  private func limits(_ mesh: MeshView, _ context: MeshContext) -> DialScheduler.MeshState {
    var state = DialScheduler.MeshState()
    state.connected = mesh.sessionOfPeer
    if mesh.options.connectionCountMax > 0 {
      state.room = max(0, mesh.options.connectionCountMax - mesh.sessionOfPeer.count)
    }
    if state.room == 0, mesh.sessionOfPeer.keys.contains(where: { mesh.relayCount(to: $0) > 0 }) {
      state.routed = Set(mesh.forwarding.peers.map(\.name))
    }
    if context.isPaced {
      state.pacer = discoveryPacer
      state.localAddress = mesh.forwarding.neighbours.first?.local.address
    }
    return state
  }

  private func discoveryState(
    answering: [UnderlaySocketAddress], _ mesh: MeshView, _ context: MeshContext
  ) -> DialScheduler.MeshState {
    var state: DialScheduler.MeshState = limits(mesh, context)
    // An interface other than the underlay may have the other address family.
    if mesh.connections.values.allSatisfy({ $0.local.address.family == mesh.options.onlyFamily }) {
      state.onlyFamily = mesh.options.onlyFamily
    }
    state.inboundHosts = Set(mesh.sessions.inboundHosts.values)
    // A peer at its limit closes the connection at once. The backoffs must outlast that.
    let mayHaveRoom: Bool =
      state.room > 0 || mesh.connections.values.contains { $0.peering?.isEstablished == false }
    if mesh.options.hasDiscovery, mayHaveRoom {
      let found = (discoveredAddresses ?? [])
        .filter { mesh.sessionOfPeer[$0.peer] == nil && !mesh.isRemoved($0.peer) }.map(\.address)
      state.discovered = Set(found).union(
        lostInboundPeers.addresses(now: mesh.now) {
          mesh.sessionOfPeer[$0] == nil && !mesh.isRemoved($0)
        })
      state.discovered.formUnion(formerPeers.filter { mesh.sessionOfPeer[$0.key] == nil }.values)
      state.discovered.formUnion(answering)
    }
    return state
  }

  // MARK: Status

  /// Lists the addresses that are not connected. `served` has the peers with gossip and a direct
  /// path, and their answering addresses: dials to a host behind NAT keep failing, which is no
  /// fault.
  func report(
    served: [PeerName: [UnderlaySocketAddress]], now: MeshInstant, _ mesh: MeshView,
    _ context: MeshContext
  ) -> [MeshReport.Connection] {
    var optional: [UnderlaySocketAddress] = served.keys.compactMap { formerPeers[$0] }
    optional += served.values.joined()
    if !served.isEmpty {
      optional += discover(mesh).filter { served[$0.peer] != nil }.map(\.address)
    }
    let omitted = Set(optional.filter { scheduler.candidates[$0]?.isUserMade == false })
    return scheduler.report(limits(mesh, context), omitting: omitted, now: now)
  }
}
