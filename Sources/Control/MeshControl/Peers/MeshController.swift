// SPDX-License-Identifier: Apache-2.0

package import Config
package import ControlEvents
internal import ControlTypes
internal import Forwarding
package import Inet
internal import Logging
package import Mesh
package import Reports
internal import Sealing
package import Store
package import Transport

/// The mesh of this host: the machine that finds peers and routes, its sockets, and the keys of
/// sealed links.
///
/// The machine (module Mesh) decides; this part brings it what happens, does what it wants done,
/// and tells the tables what it says.
package final class MeshController: Component {
  private let dependencies: Dependencies
  private let transport: any MeshTransport
  /// The UDP port of configured endpoints.
  private let vxlanPort: UInt16
  private var options: Configuration.Mesh
  private var machine: MeshStateMachine
  private var targets: PeerTargets
  private var keys: LinkKeys
  private var restarting: RestartingNeighbours
  /// Those of them that the machine does not know, and that others were told of as restarting.
  private var absent: Set<PeerName> = []
  /// How each neighbour's underlay address is reached.
  private var ways: [UnderlayAddress: UnderlayPath] = [:]
  private var copiesDSCP: Bool
  /// What the machine and others were told last.
  private var lastEmitted = CachedInputs()

  private struct CachedInputs {
    var facts = UnderlayProperties(overlayMTU: 0)
    var hosts: Set<UnderlayAddress> = []
    var ports: [UInt16] = []
    var encryptedPackets: Set<SecurityAssociation> = []
    var targets = StoredTargets(configured: [], wanted: [])
  }

  /// A mesh with nobody in it but the neighbours of a predecessor; `leaseSeconds` is nil if the
  /// kernel carries nothing.
  package init(
    _ options: Configuration.Mesh, name: PeerName, vxlanPort: UInt16, copiesDSCP: Bool,
    facts: UnderlayProperties, leaseSeconds: Int? = nil,
    channels: Set<GossipChannel>, transport: any MeshTransport,
    random: any RandomNumberGenerator & Sendable,
    _ dependencies: Dependencies
  ) {
    self.dependencies = dependencies
    self.transport = transport
    self.vxlanPort = vxlanPort
    self.copiesDSCP = copiesDSCP
    self.options = options
    targets = PeerTargets(defaultPort: options.port, dependencies.logger)
    keys = LinkKeys(dependencies)
    lastEmitted.facts = facts
    var random = random
    let uid = UInt64.random(in: 1 ... .max, using: &random)
    let table: (any FastPathTable)? = dependencies.engine.kernelTable
    // With a password that is new, nothing goes on in clear that may not.
    let inherited: [InheritedFastPathState.Neighbour] = (table?.inheritance?.neighbours ?? [])
      .filter {
        one in
        options.password == nil
          || options.trustedSubnets.contains { $0.contains(one.remote.address) }
      }
    restarting = RestartingNeighbours(
      inheriting: inherited, peers: table?.inheritance?.peers ?? [],
      timeout: .seconds(leaseSeconds ?? ControlPlaneOptions.defaultLeaseSeconds),
      at: dependencies.clock())
    var wanted: MeshStateMachine.Options = options.machineOptions(
      name: name, uid: uid, facts: facts, channels: channels, hasSegments: table != nil)
    (wanted.outlivesDaemon, wanted.prefix) = (leaseSeconds != nil, dependencies.prefix)
    wanted.shortID = inherited.first?.network.source
    machine = MeshStateMachine(wanted, random: random)
  }

  /// Has the tables know the neighbours of a predecessor, before anybody is dialled.
  package func inherit(_ outbox: inout EventOutbox) {
    syncForwarding(&outbox)
    absent = Set(restarting.neighbours.map(\.name))
    if !absent.isEmpty { outbox.emit(.peersRestarting(absent.sorted())) }
  }

  /// Begins to look for peers: those of the configuration, or what somebody made of these since, as
  /// far as it was stored.
  package func begin(
    after stored: StoredTargets, at now: MeshInstant, _ outbox: inout EventOutbox
  ) {
    syncForwarding(&outbox)
    let isSame = stored.configured == options.targets
    connect(isSame ? stored.wanted : options.targets, isReplacing: false, at: now, &outbox)
  }

  /// Tells neighbours that this host's kernel is about to carry nothing any more.
  package func sendGoodbye() {
    let goodbyes: [OverlayProbe] = restarting.goodbyes
    if !goodbyes.isEmpty { send(goodbyes) }
  }

  /// Leaves the mesh's port to a successor, and tells neighbours to expect it; sessions go on.
  package func retire() {
    transport.stopListening()
    let neighbours: [MeshForwarding.Neighbour] = machine.forwarding.neighbours.filter(
      \.outlivesDaemon)
    send(
      neighbours.flatMap { one in
        one.overlays.map { RestartSignal.upgrade.probe(for: one.name, by: $0) }
      })
  }

  /// Closes the sockets.
  package func end() { transport.stop() }

  /// Is connected to these peers from now on, as well as to those before or, with `isReplacing`,
  /// instead of them; each is one that `PeerTarget` reads.
  package func connect(
    _ wanted: [String], isReplacing: Bool, at now: MeshInstant, _ outbox: inout EventOutbox
  ) {
    take(targets.aim(at: wanted, isReplacing: isReplacing), at: now, &outbox)
    recordTargets(&outbox)
  }

  /// Dials these peers no more; what is connected stays so.
  package func forget(_ unwanted: [String], at now: MeshInstant, _ outbox: inout EventOutbox) {
    take(targets.drop(unwanted), at: now, &outbox)
    recordTargets(&outbox)
  }

  /// Has the next start know whom the mesh is to be connected with.
  private func recordTargets(_ outbox: inout EventOutbox) {
    let targets = StoredTargets(configured: options.targets, wanted: targets.texts)
    guard targets != lastEmitted.targets else { return }
    lastEmitted.targets = targets
    outbox.save([.targets(targets)])
  }

  // MARK: Events

  package var deadline: MeshInstant? {
    [machine.nextDeadline, targets.deadline, keys.deadline, restarting.deadline].compactMap(\.self)
      .min()
  }

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    switch event {
    case .workersReported: takeControlFrames(at: now, &outbox)
    case .due: advance(to: now, &outbox)
    case .second: recheck(at: now, &outbox)
    case .configured(let wanted):
      adopt(wanted.mesh, at: now, &outbox)
      restarting.timeout = .seconds(wanted.config.attachments.leaseSeconds)
      guard wanted.config.underlay.copiesDSCP != copiesDSCP else { break }
      copiesDSCP = wanted.config.underlay.copiesDSCP
      emitMeshState(&outbox)
    case .underlay(let facts): track(facts, at: now, &outbox)
    case .ways(let all):
      let before = ways
      ways = all.filter { lastEmitted.hosts.contains($0.key) }
      if ways != before { emitMeshState(&outbox) }
    default: break
    }
  }

  package func handle(_ request: MeshRequest, at now: MeshInstant, _ outbox: inout EventOutbox) {
    switch request {
    case .mesh(let input): take(input, at: now, &outbox)
    case .nameAnswered(let name, let addresses):
      let outcome = targets.answered(name, addresses, at: now)
      for dial in outcome.dials { transport.dial(dial.link, dial.remote) }
      for input in outcome.inputs { take(input, at: now, &outbox) }
      lookUp(&outbox)
    case .reachable:
      // After some failures peers would be left alone for longer and longer otherwise.
      if !targets.texts.isEmpty { connect(targets.texts, isReplacing: false, at: now, &outbox) }
    case .encryptedPacketsKnown(let areKnown): keys.recordIdentifiers(areTold: areKnown)
    case .readers(let published, let oldest):
      if keys.readers(published: published, oldest: oldest, at: now) {
        take(.keysRead(except: neighboursWithoutKeys), at: now, &outbox)
      }
    case .probes(let probes): send(probes)
    case .sendGossip(let channel, let payload, let audience):
      take(.sendGossip(channel, payload, to: audience), at: now, &outbox)
    case .digest(let channel, let digest): take(.digest(channel, digest), at: now, &outbox)
    case .refuse(let message, let problem):
      take(.refuse(message, problem: problem), at: now, &outbox)
    }
  }

  /// Does what is due by now.
  private func advance(to now: MeshInstant, _ outbox: inout EventOutbox) {
    for dial in targets.advance(to: now) { transport.dial(dial.link, dial.remote) }
    lookUp(&outbox)
    if let deadline = keys.deadline, deadline <= now { outbox.send(.tables(.readersWanted)) }
    if let deadline = restarting.deadline, deadline <= now {
      takeControlFrames(at: now, &outbox)
      let (hasEnded, probes) = restarting.advance(to: now)
      if hasEnded { syncForwarding(&outbox) }
      if !probes.isEmpty { outbox.sendOncePublished(.peers(.probes(probes))) }
    }
    guard let deadline = machine.nextDeadline, deadline <= now else { return }
    // What is there already has come in time, whenever this runs.
    takeControlFrames(at: now, &outbox)
    take(.deadline, at: now, &outbox)
  }

  /// Tries again what is not complete.
  private func recheck(at now: MeshInstant, _ outbox: inout EventOutbox) {
    if keys.areReadersWanted { outbox.send(.tables(.readersWanted)) }
    for neighbour in machine.forwarding.neighbours where neighbour.isEncrypted {
      for overlay in neighbour.overlays {
        guard let key = neighbour.link(by: overlay)?.security?.openings.first,
          keys.isNearlyUsed(key)
        else { continue }
        take(.keyUsed(neighbour.name, overlay), at: now, &outbox)
      }
    }
    if keys.areMissing { syncForwarding(&outbox) }
  }

  /// Takes over what a reload can change.
  ///
  /// Peers that were named since stay, unless the file names others than before. Whether there is a
  /// password is as at the start; the age of keys is that of connections made from now on.
  private func adopt(
    _ wanted: Configuration.Mesh?, at now: MeshInstant, _ outbox: inout EventOutbox
  ) {
    guard let wanted else { return }
    let before = options
    options.reload(from: wanted)
    if wanted.targets != before.targets {
      connect(wanted.targets, isReplacing: true, at: now, &outbox)
    }
    machine.setRekeyInterval(.seconds(wanted.rekeySeconds))
    guard let ring = wanted.passwords, ring != before.passwords else { return }
    dependencies.logger.info(
      "passwords", metadata: ["accepted_besides": "\(wanted.acceptedPasswords.count)"])
    take(.passwords(ring), at: now, &outbox)
  }

  private func track(
    _ facts: UnderlayProperties, at now: MeshInstant, _ outbox: inout EventOutbox
  ) {
    let before = lastEmitted.facts
    lastEmitted.facts = facts
    if let mtu = facts.outerMTU, mtu != before.outerMTU {
      take(.underlayMTU(mtu), at: now, &outbox)
    }
    if facts.onlyFamily != before.onlyFamily {
      take(.onlyFamily(facts.onlyFamily), at: now, &outbox)
    }
    if facts.overlayMTU != before.overlayMTU {
      take(.overlayMTU(facts.overlayMTU), at: now, &outbox)
    }
  }

  // MARK: The machine

  /// Gives the machine an input and does what it wants done.
  private func take(
    _ input: MeshInput, at now: MeshInstant, _ outbox: inout EventOutbox
  ) {
    let effects = machine.handle(input, now: now)
    if case .received(let link, let bytes) = input { transport.consumed(bytes.count, on: link) }
    var probes: [OverlayProbe] = []
    for effect in effects {
      switch effect {
      case .dial(let link, let remote):
        let dial = PeerHostnameCache.PendingDial(link: link, remote: remote)
        if !targets.hold(dial, at: now) { transport.dial(link, remote) }
      case .send(let link, let bytes): transport.send(bytes, on: link)
      case .close(let link): transport.close(link)
      case .probe(let probe): probes.append(probe)
      case .forwardingChanged: syncForwarding(&outbox)
      case .keysAwaited:
        keys.await()
        outbox.sendOncePublished(.tables(.readersWanted))
      case .heard(let message): outbox.emit(.heard(message))
      case .stateWanted(let channel, let audience):
        outbox.emit(.stateWanted(channel, by: audience))
      case .digestWanted(let channel): outbox.emit(.digestWanted(channel))
      case .peersFound(let peers):
        absent.subtract(peers)
        outbox.emit(.peersFound(peers))
      case .peersForgotten(let peers): emitForgotten(peers, &outbox)
      case .note(let note): log(note)
      }
    }
    // The tables have to know the links that these are for.
    if !probes.isEmpty { outbox.sendOncePublished(.peers(.probes(probes))) }
    lookUp(&outbox)
  }

  /// Has others forget peers, but not yet those whose containers are still reached.
  private func emitForgotten(_ peers: [PeerName], _ outbox: inout EventOutbox) {
    let (kept, gone) = (
      peers.filter(restarting.isExpected), peers.filter { !restarting.isExpected($0) }
    )
    absent.formUnion(kept)
    absent.subtract(gone)
    if !kept.isEmpty { outbox.emit(.peersRestarting(kept)) }
    if !gone.isEmpty { outbox.emit(.peersForgotten(gone)) }
  }

  /// Has names looked up that are due, by whoever may wait.
  private func lookUp(_ outbox: inout EventOutbox) {
    let names = targets.lookUps()
    if !names.isEmpty { outbox.perform(.lookUp(names)) }
  }

  private func log(_ note: MeshLogMessage) {
    let level: Logger.Level =
      switch note.level {
      case .debug: .debug
      case .info: .info
      case .warning: .warning
      }
    dependencies.logger.log(
      level: level, "\(note.text)", metadata: note.details.mapValues { "\($0)" })
  }

  /// Gives the machine what neighbours sent in place of containers' frames.
  private func takeControlFrames(at now: MeshInstant, _ outbox: inout EventOutbox) {
    var frames: [OverlayControlFrame] = []
    dependencies.engine.takeControlFrames { frames.append(OverlayControlFrame($0)) }
    for frame in frames {
      if case .heartbeat(let number, _) = frame.content,
        let signal = RestartSignal(rawValue: number)
      {
        if signal == .upgrade,
          let one = machine.forwarding.neighbours.first(where: { $0.name == frame.peer })
        {
          restarting.expectUpgrade(of: one)
        }
        if restarting.handle(signal, from: frame.peer, at: now) { syncForwarding(&outbox) }
        // Only a daemon sends these, and it may have no target to dial.
        if signal == .beacon, restarting.contains(frame.peer) {
          take(
            .peerIsBack(frame.peer, at: restarting.overdueAddress(of: frame.peer)), at: now, &outbox
          )
        }
      } else {
        take(.special(frame), at: now, &outbox)
      }
    }
  }

  /// Has the workers send what the machine wants sent.
  private func send(_ probes: [OverlayProbe]) {
    let orders = probes.map {
      ControlFrameRequest(
        name: $0.peer, overlay: Overlay($0.overlay), frameLength: $0.frameLength,
        connectionUID: $0.connectionUID, isFragmentable: $0.isFragmentable)
    }
    // As with every datagram, one that is lost is followed by another.
    if !dependencies.engine.order(orders) {
      dependencies.logger.debug("heartbeats lost: the worker is overloaded")
    }
  }

  // MARK: What follows for the data plane

  /// What the machine says of routes and neighbours, with those that restart.
  private var forwarding: MeshForwarding { restarting.added(to: machine.forwarding) }

  /// Has everybody know it.
  private func syncForwarding(_ outbox: inout EventOutbox) {
    restarting.track(machine.forwarding, at: dependencies.clock())
    let neighbours = forwarding.neighbours
    // One that has connected again is about to be found.
    let ended: [PeerName] = absent.filter { name in !neighbours.contains { $0.name == name } }
      .sorted()
    emitForgotten(ended, &outbox)
    keys.track(neighbours)
    emit(neighbours.addresses, as: \.hosts, &outbox) { .reach($0, for: .neighbour) }
    emit(otherPorts, as: \.ports, &outbox) { .meshPorts($0) }
    let encryptedPackets = neighbours.flatMap { neighbour in
      (neighbour.fastdp?.security?.openings ?? []).map {
        SecurityAssociation(address: neighbour.local.address, identifier: $0.identifier)
      }
    }
    emit(Set(encryptedPackets), as: \.encryptedPackets, &outbox) { .encryptedPackets($0) }
    emitMeshState(&outbox)
  }

  /// Tells something if it is news.
  private func emit<Value: Equatable>(
    _ value: Value, as known: WritableKeyPath<CachedInputs, Value>, _ outbox: inout EventOutbox,
    _ request: (Value) -> UnderlayRequest
  ) {
    guard lastEmitted[keyPath: known] != value else { return }
    lastEmitted[keyPath: known] = value
    outbox.send(.underlay(request(value)))
  }

  private func emitMeshState(_ outbox: inout EventOutbox) {
    guard let name = options.name else { return }
    var meshState: MeshTableState = paths.meshState(
      of: forwarding, name: name, otherPorts: lastEmitted.ports)
    meshState.keepStations(behind: restarting.awaitedPeers)
    outbox.send(.tables(.meshState(meshState)))
  }

  private var paths: NeighbourPaths {
    NeighbourPaths(
      ways: ways, places: keys.numbers, sleevePort: options.port,
      sendsUDPGSO: dependencies.engine.kernelTable?.sendsUDPGSO == true, copiesDSCP: copiesDSCP)
  }

  /// Ports where frames of peers arrive besides: one above that of peers which we dialled.
  ///
  /// There is room for four, in order that the choice stays the same.
  private var otherPorts: [UInt16] {
    let ports = Set(forwarding.neighbours.compactMap(\.fastdp?.localPort))
    let others: Set<UInt16> = [0, MeshPorts.vxlan(options.port), options.port, vxlanPort]
    return Array(ports.subtracting(others).sorted().prefix(4))
  }

  /// Neighbours whose newest keys the data plane had no room for.
  private var neighboursWithoutKeys: Set<PeerName> {
    guard keys.areMissing else { return [] }
    let known = keys.numbers
    let missing = machine.forwarding.neighbours.filter { neighbour in
      neighbour.overlays.contains { overlay in
        let openings = neighbour.link(by: overlay)?.security?.openings ?? []
        return openings.contains { known[$0] == nil }
      }
    }
    return Set(missing.map(\.name))
  }
}

// MARK: - Reports

extension MeshController {
  /// Whom the mesh is to be connected with, as typed.
  var wantedTargets: [String] { targets.texts }

  /// Whether we are connected with nobody.
  package var isAlone: Bool { machine.forwarding.neighbours.isEmpty }

  /// What is wrong with the mesh, a sentence each.
  package func problems(at now: MeshInstant) -> [String] {
    machine.problems(now: now) + [restarting.problem].compactMap(\.self)
  }

  /// What its people call a peer; empty if that is not known.
  package func nickname(of peer: PeerName) -> String { machine.nickname(of: peer) }

  /// A peer for people: its nickname and name, or its name alone.
  package func title(of peer: PeerName) -> String {
    let nickname = machine.nickname(of: peer)
    return nickname.isEmpty ? "\(peer)" : "\(nickname) (\(peer))"
  }

  /// What its people call a peer; nil if that is not known.
  package func nickname(of peer: PeerName) -> String? {
    let nickname: String = machine.nickname(of: peer)
    return nickname.isEmpty ? nil : nickname
  }

  /// Peers whose next hop takes frames by sleeve.
  package var peersBySleeve: Set<PeerName> {
    let forwarding = machine.forwarding
    let hops = Set(forwarding.neighbours.filter { $0.chosen == .sleeve }.map(\.name))
    let reached = forwarding.peers.filter { peer in peer.nextHop.map(hops.contains) ?? false }
    return Set(reached.map(\.name))
  }

  /// What people see of the mesh; `isKnown` tells whether the tables have a peer.
  package func report(at now: MeshInstant, isKnown: (PeerName) -> Bool) -> MeshReport {
    var report = machine.report(now: now)
    let neighbours = Dictionary(machine.forwarding.neighbours.map { ($0.name, $0) }) { $1 }
    let paths = paths
    for index in report.connections.indices {
      guard let peer = report.connections[index].peer, let neighbour = neighbours[peer],
        neighbour.isEstablished
      else { continue }
      if isKnown(peer) {
        describeFrames(to: neighbour, paths, in: &report.connections[index])
      } else {
        report.connections[index].problem =
          """
          cannot forward to this peer: it has no unique short ID, or the forwarding tables are full
          """
      }
    }
    for neighbour in restarting.neighbours where neighbours[neighbour.name] == nil {
      var line = MeshReport.Connection(
        address: neighbour.fastdp?.remote.map { "\($0)" } ?? "", isOutbound: true,
        state: .restarting)
      (line.peer, line.overlay) = (neighbour.name, OverlayKind.fastdp.rawValue)
      line.overlayReason = "its kernel fast path keeps forwarding until the daemons reconnect"
      line.isEncrypted = false
      report.connections.append(line)
    }
    return report
  }

  /// Says how frames to a neighbour travel, or why they do not.
  private func describeFrames(
    to neighbour: MeshForwarding.Neighbour, _ paths: NeighbourPaths,
    in connection: inout MeshReport.Connection
  ) {
    let carrier = paths.carrier(of: neighbour)
    if let carrier, carrier != neighbour.chosen {
      connection.overlay = carrier.rawValue
      connection.overlayReason =
        paths.isFasterBySleeve(neighbour)
        ? "faster than fastdp when encrypted"
        : "fastdp is unavailable: with encryption it needs AF_XDP"
    }
    switch carrier.flatMap({ neighbour.link(by: $0) })?.remote.flatMap({ ways[$0.address] }) {
    case .direct?: connection.underlay = "xdp"
    case .kernel(_, let reason)?:
      connection.underlay = "socket"
      connection.underlayReason = reason
    case .none(let reason)?: connection.problem = "cannot forward to this peer: \(reason)"
    case nil: connection.problem = "cannot forward to this peer: its address is not known yet"
    }
  }

  /// How frames of each peer are encrypted with whom encrypted ones are exchanged.
  package func securityReports(at now: MeshInstant) -> [PeerName: EncryptionReport] {
    let paths = paths
    var reports: [PeerName: EncryptionReport] = [:]
    for neighbour in machine.forwarding.neighbours where neighbour.isEncrypted {
      guard let carrier = paths.carrier(of: neighbour),
        let security = neighbour.link(by: carrier)?.security
      else { continue }
      let age = security.renewedAt.duration(to: now).components.seconds
      reports[neighbour.name] = EncryptionReport(
        suite: security.suite, layout: carrier == .fastdp ? .esp : .sleeve,
        keyAgeSeconds: Int(clamping: age),
        counts: keys.counts(
          of: MeshTableState.Link.Name(peer: neighbour.name, overlay: Overlay(carrier))))
    }
    return reports
  }
}

extension OverlayControlFrame {
  /// What a worker reported.
  fileprivate init(_ frame: ControlFrame) {
    let content: Content =
      switch frame.kind {
      case .heartbeat:
        .heartbeat(
          connectionUID: frame.connectionUID, announcedLength: Int(frame.announcedLength))
      case .fragmentationTest: .fragmentationTest
      case .damagedFragmentationTest: .damagedFragmentationTest
      case .lengthTest: .lengthTest
      }
    self.init(
      overlay: OverlayKind(frame.overlay), peer: PeerName(bits: frame.name),
      source: UnderlaySocketAddress(frame.sourceAddress, port: frame.sourcePort),
      frameLength: Int(frame.frameLength), content: content)
  }
}

extension Configuration.Mesh {
  /// Our password and those that others may have; nil: nothing is encrypted.
  ///
  /// We prove ours to the byte, as Weave's routers know it, but peers are not refused for what
  /// nobody sees of theirs.
  var passwords: PasswordRing? {
    password.flatMap { PasswordRing($0, others: acceptedPasswords) }?.acceptingOtherSpellings
  }

  /// What the machine is made with.
  func machineOptions(
    name: PeerName, uid: UInt64, facts: UnderlayProperties, channels: Set<GossipChannel>,
    hasSegments: Bool = false
  ) -> MeshStateMachine.Options {
    var machine = MeshStateMachine.Options(name: name, uid: uid, nickname: self.nickname)
    machine.port = self.port
    machine.channels = channels
    machine.digestedChannels = channels
    machine.hasSegments = hasSegments
    machine.passwords = passwords
    if let cipher = self.cipher { machine.suites = [cipher] }
    machine.rekeyInterval = .seconds(self.rekeySeconds)
    machine.hasDiscovery = self.hasDiscovery
    machine.connectionCountMax = self.connectionCountMax
    machine.trustedSubnets = self.trustedSubnets
    if let mtu = facts.outerMTU { machine.underlayMTU = mtu }
    machine.overlayMTU = facts.overlayMTU
    machine.onlyFamily = facts.onlyFamily
    machine.acceptsIPv6 =
      self.listenAddress.isIPv6 || self.peers.contains { IPv6Address($0.host) != nil }
    return machine
  }
}
