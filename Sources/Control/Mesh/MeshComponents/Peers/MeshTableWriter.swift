// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Config
internal import Forwarding
internal import HostNetwork
internal import Inet
internal import Logging
internal import Mesh
internal import MeshAPI
internal import Sealing

/// Passes the mesh's routes, links and keys to the underlay and the data plane.
struct MeshTableWriter {
  private let dependencies: Dependencies
  /// The options at the start. Only those that cannot be reloaded are read.
  private let options: Configuration.Mesh
  /// The UDP port for static VTEPs.
  private let vxlanPort: UInt16
  var keys: LinkKeyInstaller
  var routes = PeerRoutes()
  var copiesDSCP: Bool
  var facts: UnderlayProperties
  var findings: [PeerName: LinkFindings] = [:]
  var ecnFindings = ECNFindings()
  /// Whether a batch of inputs is being handled, which defers emitting the mesh state.
  var isInBatch: Bool = false
  private(set) var isMeshStateDeferred: Bool = false
  /// Whether the keys may have changed since the forwarding tables were last published.
  var hasUnpublishedKeys: Bool = false
  /// The values last sent, used to suppress duplicates.
  private var lastEmitted = Emitted()
  /// The UIDs of the connections whose use of sleeve has been logged.
  private var connectionsBySleeve: Set<UInt64> = []

  private struct Emitted {
    /// The underlay addresses of neighbours, for which routes are resolved.
    var hosts: Set<UnderlayAddress> = []
    /// Additional UDP receive ports, for VXLAN and NAT traversal.
    var ports: [UInt16] = []
    var encryptedPackets: Set<InboundSAIdentifier> = []
  }

  init(
    _ options: Configuration.Mesh, vxlanPort: UInt16, copiesDSCP: Bool, facts: UnderlayProperties,
    _ dependencies: Dependencies
  ) {
    (self.options, self.vxlanPort, self.copiesDSCP) = (options, vxlanPort, copiesDSCP)
    (self.facts, self.dependencies) = (facts, dependencies)
    keys = LinkKeyInstaller(dependencies)
  }

  mutating func record(_ all: [UnderlayAddress: UnderlayPath], _ machine: MeshStateMachine) {
    routes.record(all, wanted: lastEmitted.hosts, inUse: machine.forwarding.neighbours.addresses)
  }

  /// The state machine's routes and neighbours, plus direct links and paths to restarting hosts.
  func forwarding(_ machine: MeshStateMachine, _ tracker: PeerPathTracker) -> MeshForwardingState {
    tracker.added(to: machine.forwarding).mergingDirectLinks { one in
      (one.sleeve?.remote?.address).map(routes.isUsable) == true
    }
  }

  /// Installs the keys of the links, and tells the underlay what to reach and to receive.
  mutating func prepareLinks(
    to neighbours: [MeshForwardingState.Neighbour], _ machine: MeshStateMachine,
    _ outbox: inout EventOutbox
  ) {
    let direct = machine.forwarding.directLinks.values
    // A direct link's keys stay installed beside a session's, as no key is installed twice.
    let links: [MeshForwardingState.Neighbour] = neighbours + direct.map(\.neighbour)
    keys.track(links, endToEnd: machine.forwarding.endToEnd)
    hasUnpublishedKeys = true
    let hosts: Set<UnderlayAddress> = links.addresses.union(direct.compactMap(\.searchTarget))
      .union(routes.loopedHosts)
    emit(hosts, as: \.hosts, &outbox) { .reach($0, for: .neighbour) }
    let ports: [UInt16] =
      otherPorts(of: neighbours) + Set(direct.compactMap(\.traversalPort)).sorted()
    emit(ports, as: \.ports, &outbox) { .meshPorts($0) }
    let encryptedPackets = neighbours.flatMap { neighbour in
      (neighbour.fastdp?.security?.openings ?? []).map {
        InboundSAIdentifier(address: neighbour.local.address, identifier: $0.identifier)
      }
    }
    emit(Set(encryptedPackets), as: \.encryptedPackets, &outbox) { .encryptedPackets($0) }
  }

  /// Sends an underlay request if `value` differs from the last one sent.
  private mutating func emit<Value: Equatable>(
    _ value: Value, as known: WritableKeyPath<Emitted, Value>, _ outbox: inout EventOutbox,
    _ request: (Value) -> UnderlayRequest
  ) {
    guard lastEmitted[keyPath: known] != value else { return }
    lastEmitted[keyPath: known] = value
    outbox.send(.underlay(request(value)))
  }

  mutating func emitMeshState(
    _ machine: MeshStateMachine, _ tracker: PeerPathTracker, _ outbox: inout EventOutbox
  ) {
    isMeshStateDeferred = isInBatch
    guard !isInBatch, let name = options.name else { return }
    let forwarding: MeshForwardingState = forwarding(machine, tracker)
    var meshState: MeshTableState = paths.meshState(
      of: forwarding, name: name, otherPorts: otherPorts(of: forwarding.neighbours))
    meshState.floodRelays = forwarding.floodRelays
    meshState.actAsGateway(to: Set(tracker.crashGateways.clients.keys))
    meshState.keepStations(behind: tracker.restarting.awaitedPeers)
    if machine.hasIdentity { paths.addEndToEnd(to: &meshState) { machine.endToEnd(with: $0) } }
    paths.addDirectLinks(of: machine.forwarding, to: &meshState)
    meshState.confine(
      machine.forwarding.limitedHosts, outsideTrees: machine.forwarding.peersOutsideTrees)
    outbox.send(.tables(.meshState(meshState)))
    logUseOfSleeve(among: forwarding.neighbours)
  }

  /// The mesh logs its own choice, fastdp. This corrects that line, once for each connection.
  private mutating func logUseOfSleeve(among neighbours: [MeshForwardingState.Neighbour]) {
    let paths: NeighbourPathBuilder = paths
    for one in neighbours
    where one.isEncrypted && one.chosen == .fastdp
      && !connectionsBySleeve.contains(one.connectionUID) && paths.carrier(of: one) == .sleeve
    {
      connectionsBySleeve.formIntersection(neighbours.map(\.connectionUID))
      connectionsBySleeve.insert(one.connectionUID)
      dependencies.logger.info(
        "frames use sleeve",
        metadata: ["peer": "\(one.name)", "reason": "\(paths.reasonForSleeve(to: one))"])
    }
  }

  var paths: NeighbourPathBuilder {
    NeighbourPathBuilder(
      underlayPaths: routes.underlayPaths, keySlots: keys.numbers, sleevePort: options.port,
      hasKernelUnderlay: facts.isXDPCopying
        || dependencies.engine.kernelTable?.hasTCUnderlay == true, copiesDSCP: copiesDSCP,
      workerCount: dependencies.engine.scalingStatus.isElastic
        ? 1 : dependencies.engine.workerCount, underlayInterface: facts.interface,
      listenAddress: options.bindAddress, findings: findings, ecnFindings: ecnFindings)
  }

  /// Additional VXLAN receive ports, each one above the mesh port of a dialled peer.
  ///
  /// Limited to four, and sorted so that the selection is stable.
  private func otherPorts(of neighbours: [MeshForwardingState.Neighbour]) -> [UInt16] {
    let ports = Set(neighbours.compactMap(\.fastdp?.localPort))
    let others: Set<UInt16> = [0, MeshUDPPorts.vxlan(options.port), options.port, vxlanPort]
    return Array(ports.subtracting(others).sorted().prefix(4))
  }

  /// Peers whose newest keys did not fit in the data plane.
  func peersWithoutKeys(_ machine: MeshStateMachine, _ tracker: PeerPathTracker) -> Set<PeerName> {
    guard keys.areMissing else { return [] }
    let known = keys.numbers
    let missing = forwarding(machine, tracker).neighbours.filter { neighbour in
      neighbour.overlays.contains { overlay in
        let openings = neighbour.link(by: overlay)?.security?.openings ?? []
        return openings.contains { known[$0] == nil }
      }
    }
    let relayed = machine.forwarding.endToEnd.filter { $1.openings.contains { known[$0] == nil } }
    return Set(missing.map(\.name)).union(relayed.keys)
  }

  /// Queues probes for the workers to send.
  func send(_ probes: [OverlayProbe], _ machine: MeshStateMachine) {
    lazy var paths: NeighbourPathBuilder = self.paths
    let orders: [ControlFrameRequest] = probes.compactMap {
      var order = ControlFrameRequest(
        name: $0.peer, overlay: Overlay($0.overlay), frameLength: $0.frameLength,
        connectionUID: $0.connectionUID, isFragmentable: $0.isFragmentable, lane: $0.lane)
      order.ecn = $0.ecn
      guard let route: PathRoute = $0.route else { return order }
      guard !routes.overlayRouted.contains(route.remote.address) else { return nil }
      order.path = paths.probePath(of: $0, in: machine.forwarding)
      return order.path == nil ? nil : order
    }
    // Loss is tolerable, because probes are repeated.
    if !dependencies.engine.order(orders) {
      dependencies.logger.debug("heartbeats lost: the worker is overloaded")
    }
  }

  /// Adds the address and the traffic of each peer. Only keys count the bytes of single peers.
  func complete(_ reports: inout [PeerPathReport], from forwarding: MeshForwardingState) {
    let paths: NeighbourPathBuilder = paths
    let transfers: [PeerName: KeyUsageCounters] = keys.transfers
    let neighbours = Dictionary(forwarding.neighbours.map { ($0.name, $0) }) { $1 }
    for index in reports.indices {
      let name: PeerName = reports[index].peer.name
      let neighbour: MeshForwardingState.Neighbour? = neighbours[name]
      if let neighbour, [.direct, .tcp].contains(reports[index].path.kind) {
        let link = neighbour.directPath ?? paths.carrier(of: neighbour).flatMap(neighbour.link(by:))
        reports[index].address = link?.remote?.description
      }
      guard neighbour?.isEncrypted != false else { continue }
      reports[index].receivedBytes = transfers[name]?.openedBytes
      reports[index].sentBytes = transfers[name]?.sealedBytes
    }
  }

  /// Returns the encryption status of each peer with an encrypted link.
  func securityReports(
    of forwarding: MeshForwardingState, at now: MeshInstant
  ) -> [PeerName: EncryptionReport] {
    let paths = paths
    var reports: [PeerName: EncryptionReport] = [:]
    for neighbour in forwarding.neighbours where neighbour.isEncrypted {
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
