// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Config
internal import Inet
internal import Logging
internal import Mesh
internal import Presence

/// Adds the paths that outlast a daemon to the state machine's, and tells the presence table which
/// peers are connected, restarting or gone.
struct PeerPathTracker {
  private let logger: Logger
  var restarting: RestartingNeighbours
  var continued = ContinuedLinks()
  private(set) var crashGateways = CrashGateways()
  /// Peers that the state machine does not know, but that were reported as restarting.
  private var absent: Set<PeerName> = []
  /// The values last sent, used to suppress duplicates.
  private var lastEmitted = Emitted()

  private struct Emitted {
    var peerPaths: [PeerName: PeerPath]?
    var peerUIDs: [PeerName: UInt64] = [:]
    var viewPeers: [PeerName: UInt64] = [:]
    var silentPeers: Set<PeerName> = []
  }

  init(_ restarting: RestartingNeighbours, _ logger: Logger) {
    (self.restarting, self.logger) = (restarting, logger)
  }

  func added(to forwarding: MeshForwardingState) -> MeshForwardingState {
    continued.added(to: crashGateways.added(to: restarting.added(to: forwarding)))
  }

  var deadline: MeshInstant? { restarting.deadline.earlier(continued.deadline) }

  /// The neighbours whose encrypted links a new daemon can continue.
  func continuable(_ machine: MeshStateMachine) -> [MeshForwardingState.Neighbour] {
    let limited: [PeerName: UInt64] = machine.viewPeers
    return machine.forwarding.neighbours.filter {
      limited[$0.name] == nil && ContinuedLinks.canContinue($0, in: machine.forwarding)
    }
  }

  // MARK: Presence

  /// Reports the old daemon's neighbours as restarting.
  mutating func reportInherited(_ outbox: inout EventOutbox) {
    absent = Set(restarting.neighbours.map(\.name))
    if !absent.isEmpty { outbox.send(.presence(.restarting(absent.sorted()))) }
  }

  mutating func report(found peers: [PeerName], _ outbox: inout EventOutbox) {
    absent.subtract(peers)
    outbox.send(.presence(.found(peers)))
  }

  /// Reports departed peers as forgotten, or as restarting if they are expected back.
  mutating func report(
    departed peers: [PeerName], _ machine: MeshStateMachine, _ outbox: inout EventOutbox
  ) {
    func isExpected(_ peer: PeerName) -> Bool {
      restarting.isExpected(peer) || crashGateways.routes[peer] != nil
        || machine.forwarding.directLinks[peer] != nil
    }
    let (kept, gone) = (peers.filter(isExpected), peers.filter { !isExpected($0) })
    absent.formUnion(kept)
    absent.subtract(gone)
    if !kept.isEmpty { outbox.send(.presence(.restarting(kept))) }
    if !gone.isEmpty { outbox.send(.presence(.forgotten(gone))) }
  }

  /// Reports the restarting peers that are no longer expected back.
  mutating func reportEnded(
    besides neighbours: [MeshForwardingState.Neighbour], _ machine: MeshStateMachine,
    _ outbox: inout EventOutbox
  ) {
    // A peer that has reconnected is about to be reported as found.
    let ended: [PeerName] = absent.filter { name in !neighbours.contains { $0.name == name } }
      .sorted()
    report(departed: ended, machine, &outbox)
  }

  // MARK: Paths

  /// Call when the state machine's forwarding state has changed.
  mutating func track(
    _ machine: MeshStateMachine, options: Configuration.Mesh, at now: MeshInstant,
    _ outbox: inout EventOutbox
  ) {
    restarting.track(machine.forwarding, at: now)
    continued.track(machine.forwarding, at: now) {
      machine.isRemoved($0) || machine.forwarding.limitedHosts.contains($0)
    }
    if machine.hasIdentity { restarting.dropPaths { Self.isForbidden($0, machine, options) } }
    reportPaths(machine, options: options, &outbox)
  }

  var silentPeers: Set<PeerName> { lastEmitted.silentPeers }

  /// Updates the routes through gateways, and reports which peers have a path.
  mutating func reportPaths(
    _ machine: MeshStateMachine, options: Configuration.Mesh, _ outbox: inout EventOutbox
  ) {
    let known: MeshForwardingState = machine.forwarding
    let previous: Set<PeerName> = Set(crashGateways.routes.keys)
    // With host keys, relayed frames are encrypted end to end, which no kernel can do.
    let neighbours: [MeshForwardingState.Neighbour] = machine.hasIdentity ? [] : known.neighbours
    let announcements = crashGateways.track(
      restarting.added(to: known), neighbours: neighbours, own: options.name ?? .unknown,
      crashed: restarting.crashed)
    for (neighbour, one) in announcements {
      outbox.send(.peers(.sendGossip(CrashGateways.channel, one.payload, to: .peer(neighbour))))
    }
    var paths: [PeerName: PeerPath] = restarting.paths
    for name in crashGateways.routes.keys {
      paths[name] = .retained
      if !previous.contains(name), !machine.knows(name) { absent.insert(name) }
    }
    for peer in known.peers where peer.nextHop != nil {
      paths[peer.name] = peer.nextHop == peer.name ? .routed : .relayed
    }
    for (name, link) in known.directLinks where link.neighbour.isEstablished {
      paths[name] = .routed
    }
    lastEmitted.silentPeers = machine.silentPeers
    for name in machine.silentPeers where !restarting.isExpected(name) { paths[name] = .silent }
    for name in known.limitedHosts { paths[name] = nil }
    if paths != lastEmitted.peerPaths {
      let silent = Set<PeerName>(paths.filter { $1 == .silent }.keys)
      outbox.send(.presence(.paths(reached: Set(paths.keys).subtracting(silent), silent: silent)))
      outbox.send(.replicator(.peerPaths(paths)))
    }
    let uids: [PeerName: UInt64] = machine.peerUIDs
    if uids != lastEmitted.peerUIDs { outbox.send(.replicator(.peerUIDs(uids))) }
    let viewPeers: [PeerName: UInt64] = machine.viewPeers
    if viewPeers != lastEmitted.viewPeers {
      outbox.send(.viewPeers(viewPeers))
      outbox.send(.presence(.limited(viewPeers.filter { known.limitedHosts.contains($0.key) })))
    }
    (lastEmitted.peerPaths, lastEmitted.peerUIDs, lastEmitted.viewPeers) = (paths, uids, viewPeers)
  }

  /// Whether an unencrypted path to a disconnected neighbour must not be retained.
  private static func isForbidden(
    _ neighbour: MeshForwardingState.Neighbour, _ machine: MeshStateMachine,
    _ options: Configuration.Mesh
  ) -> Bool {
    guard !machine.isRemoved(neighbour.name), let remote = neighbour.fastdp?.remote else {
      return true
    }
    return machine.requiresEncryption
      && !options.trustedSubnets.contains { $0.contains(remote.address) }
  }

  // MARK: Upgrades and crashes

  /// Announces this daemon's upgrade by gossip, and returns the heartbeats that announce it too.
  func announceUpgrade(_ machine: MeshStateMachine, _ outbox: inout EventOutbox) -> [OverlayProbe] {
    let neighbours: [MeshForwardingState.Neighbour] = machine.forwarding.neighbours.filter(
      \.outlivesDaemon)
    let overTCP: [PeerName] = neighbours.filter { $0.sleeve?.bridge != nil }.map(\.name)
    for name in Set(overTCP).union(machine.forwarding.directLinks.keys).sorted() {
      outbox.send(.peers(.sendGossip(GracefulRestartMessage.upgradeChannel, [], to: .peer(name))))
    }
    return neighbours.flatMap { one in
      one.overlays.map { GracefulRestartMessage.upgrade.probe(for: one.name, by: $0) }
    }
  }

  /// Tells the neighbours that the keys go to the new daemon. The message precedes the end of each
  /// session, which a datagram might not.
  func announce(_ handed: HandedLinks, _ machine: MeshStateMachine, _ outbox: inout EventOutbox) {
    let connected = Set<PeerName>(machine.forwarding.neighbours.map(\.name))
    for link in handed.links where connected.contains(link.peer) {
      let payload: [UInt8] = GracefulRestartMessage.keysPassed
      outbox.send(
        .peers(.sendGossip(GracefulRestartMessage.upgradeChannel, payload, to: .peer(link.peer))))
    }
  }

  /// Takes a message of the upgrade channel.
  mutating func receive(upgrade message: GossipMessage, _ machine: MeshStateMachine) {
    guard message.way == .unicast else { return }
    expectUpgrade(of: message.source, machine)
    guard message.payload == GracefulRestartMessage.keysPassed, message.source == message.neighbour,
      let neighbour = continuable(machine).first(where: { $0.name == message.source })
    else { return }
    continued.expectUpgrade(of: neighbour)
  }

  mutating func expectUpgrade(of peer: PeerName, _ machine: MeshStateMachine) {
    let known: MeshForwardingState = machine.forwarding
    guard
      let one = known.neighbours.first(where: { $0.name == peer })
        ?? known.directLinks[peer]?.neighbour,
      restarting.expectUpgrade(of: one)
    else { return }
    continued.forgetBeacons(from: peer)
    logger.info("peer is upgrading", metadata: ["peer": "\(peer)"])
  }

  /// Takes a neighbour's list of crashed hosts. Returns whether it was accepted.
  mutating func receive(
    _ message: GossipMessage, _ machine: MeshStateMachine, _ outbox: inout EventOutbox
  ) -> Bool {
    guard message.way == .unicast, message.source == message.neighbour,
      let neighbour = machine.forwarding.neighbours.first(where: { $0.name == message.source })
    else { return false }
    guard let announcement = CrashGateways.Announcement(payload: message.payload) else {
      outbox.send(.peers(.refuse(message, problem: "not a list of crashed hosts")))
      return false
    }
    crashGateways.record(announcement, from: neighbour)
    return true
  }
}
