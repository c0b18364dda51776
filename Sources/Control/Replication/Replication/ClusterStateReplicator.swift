// SPDX-License-Identifier: Apache-2.0

internal import IPAM
package import MeshAPI
package import Components
internal import Config
internal import DNS
package import Forwarding
package import Inet
internal import KubernetesAPI
internal import Logging
package import Mesh
internal import Policy
internal import Presence
package import ServiceAPI
package import Store

/// Replicates policies, services and container lists between hosts by gossip.
///
/// The state is persisted, so it applies after a restart before any peer connects. Without policies
/// or services the replicator is idle: it sends nothing and builds no view.
package final class ClusterStateReplicator: Component {
  package static let channels: [GossipChannel] = [RecordExchange.channel]

  private struct UpdateSchedule {
    /// Whether a `ReplicatorRequest.viewDue` is queued.
    var isDue: Bool = false
    /// Whether the last view was non-empty.
    var wasAwake: Bool = false
    /// Seconds left to stay active without any policy or service.
    var activeSecondsLeft: Int = 0
    /// Whether a peer has connected since this host last asked hosts to announce their containers.
    var hasNewPeers: Bool = false
    /// Whether the policies were last reported to `FailClosedController` as stale or incomplete.
    var wasInDoubt: Bool = false
    /// Rate-limits view rebuilds caused by remote changes.
    var view = Throttle()
  }

  private let dependencies: Dependencies
  /// This host's peer name.
  private let name: PeerName
  /// `firewall.keep_source`: whether policies see the original client of a forwarded connection.
  private let keepsSource: Bool
  private var exchange: RecordExchange
  private var announcer: HostRecordAnnouncer
  private var localContainers: LocalContainers
  private var remoteHosts: RemoteHosts
  private var revisions = PeerRevisions()
  private var labelServices: LabelServiceRegistry
  private var files: FileExchange
  /// The subnets of each network that an import can name; nil until known.
  private var networks: [String: [IPv4Prefix]]?
  private var importStates: [String: Bool] = [:]
  private var grants: GrantKeeper
  private var unmatchedNames = UnmatchedLabelNames()
  /// The local host's contribution to the view.
  private var base = ClusterView()
  /// The last published view.
  private var view = ClusterView()
  private var kubernetes: KubernetesMirror
  private var pendingWork = UpdateSchedule()

  package init(
    _ options: ControlPlaneOptions, saved: SavedCluster, names: [StoredDNSRecord],
    _ dependencies: Dependencies
  ) {
    self.dependencies = dependencies
    name = options.mesh?.name ?? .unknown
    keepsSource = options.config.firewall.keepsSource
    let suffix: String = options.names.map { ".\($0.zone.domain)".dropLast().lowercased() } ?? ""
    localContainers = LocalContainers(
      containerIdentities: saved.containerIdentities, names: names, suffix: suffix)
    exchange = RecordExchange(name: name, saved: saved, dependencies)
    announcer = HostRecordAnnouncer(name: name)
    let stored: ReplicatedRecords = exchange.documents
    labelServices = LabelServiceRegistry(options, saved: stored.hostRecords[name]?.labels)
    files = FileExchange(options, saved: stored.hostRecords[name]?.files)
    remoteHosts = RemoteHosts(
      stored: stored, handedOver: dependencies.engine.kernelTable?.inheritance?.peers ?? [],
      at: dependencies.clock())
    grants = GrantKeeper(range: options.allocation?.settings.range)
    kubernetes = KubernetesMirror(saved: saved, dependencies.logger)
    base.prefix = options.ipv6Prefix
    base.allocationRange = options.allocation?.settings.range
    base.own.health = documents.hostRecords[name]?.health ?? [:]
    if keepsSource { base.own.forwardsTo = documents.hostRecords[name]?.forwardsTo ?? [] }
    (base.suffix, base.own.revision) = (suffix, PeerRevisions.current)
  }

  private var documents: ReplicatedRecords { exchange.documents }
  private var presence: PresenceTable { remoteHosts.presence }
  private var peerUIDs: [PeerName: UInt64] { announcer.peerUIDs }

  // MARK: Events

  package var deadline: MeshInstant? {
    [announcer.throttle.deadline, pendingWork.view.deadline].compactMap(\.self).min()
  }

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    switch event {
    case .attachedContainer(let port, let one):
      guard localContainers.record(one?.identity, at: port, isGuarded: isAwake, &outbox) else {
        return
      }
    case .identitySet(let port, let containerIdentity):
      guard localContainers.setIdentity(containerIdentity, at: port, &outbox) else { return }
    case .portOutage(let port, let outage): localContainers.setOutage(outage, at: port)
    case .overlayAddresses(let prefixes):
      (base.hostPrefixes, base.own.addresses) = (prefixes, prefixes.map(\.address))
    case .containerAddressesChanged(let changes):
      guard labelServices.recordContainers(changes) else { return }
    case .hostMAC(let mac) where keepsSource: base.own.gateway = mac
    case .networks(let named, let defaultSubnet):
      networks = named.merging([ImportRequest.defaultNetwork: [defaultSubnet]]) { $1 }
      guard !documents.imports.isEmpty || !grants.hosts.isEmpty else { return }
    case .addressesLost(let addresses): localContainers.lostAddresses = addresses
    case .grants(let hosts): grants.hosts = hosts
    case .configured where !localContainers.isComplete:
      localContainers.complete(&outbox)
      kubernetes.storePolicies(of: files.own, for: localContainers, &outbox)
    case .configured(let options):
      let hasNewFiles: Bool = files.configure(options)
      guard labelServices.configure(options) || hasNewFiles else { return }
      kubernetes.storePolicies(of: files.own, for: localContainers, &outbox)
    default: return track(event, at: now, &outbox)
    }
    renew(&outbox)
  }

  package func handle(
    _ request: ReplicatorRequest, at now: MeshInstant, _ outbox: inout EventOutbox
  ) {
    switch request {
    case .named(let entries): for entry in entries { localContainers.record(entry) }
    case .health(let health): base.own.health = health
    case .declared(let ports, let declaration):
      let changed: [Bool] = ports.map { localContainers.declare(declaration, at: $0, &outbox) }
      guard changed.contains(true) else { return }
    case .serviceAllocated(let id, let result): labelServices.finishAllocation(of: id, result)
    case .exposedOnDemand(let subnets): labelServices.exposedSubnets = subnets
    case .forwardsTo(let prefixes): base.own.forwardsTo = prefixes
    case .importStates(let states): importStates = states
    case .importsChanged(let bodies):
      do { try write(.import, bodies, &outbox) } catch { exchange.recordOverflow() }
      return
    case .kubernetes(let state):
      let hasChanged: Bool = kubernetes.replace(by: state, at: now, &outbox)
      guard hasChanged || exchange.arePoliciesOutdated else { return }
      exchange.arePoliciesOutdated = false
    case .kubernetesChanged(let change, let length):
      let hasChanged: Bool = kubernetes.apply(change, length: length, at: now, &outbox)
      guard hasChanged || exchange.arePoliciesOutdated else { return }
      exchange.arePoliciesOutdated = false
    case .held(let held): base.held = held
    case .policiesOutdated: exchange.arePoliciesOutdated = true
    case .peerPaths(let paths):
      if remoteHosts.setPaths(paths) { pendingWork.hasNewPeers = true }
      if isAwake { pendingWork.view.isWanted = true }
      return runPacedUpdates(at: now, &outbox)
    case .peerDistances(let distances):
      remoteHosts.distances = distances
      if view.prefersNearbyReplicas { pendingWork.view.isWanted = true }
      return runPacedUpdates(at: now, &outbox)
    case .peerUIDs(let uids):
      if uids != peerUIDs, !documents.imports.isEmpty { pendingWork.view.isWanted = true }
      let mayHaveMissed: Bool = announcer.setPeerUIDs(uids, documents)
      guard mayHaveMissed || base.own.differenceReader != uids[name] else { return }
      base.own.differenceReader = uids[name]
    case .revisionsWanted:
      if revisions.needsRecords(of: peerUIDs) { handle(.membersWanted, at: now, &outbox) }
      return
    case .membersWanted:
      guard pendingWork.activeSecondsLeft < 30 || pendingWork.hasNewPeers else { return }
      wake(.everybody, &outbox)
      return runPacedUpdates(at: now, &outbox)
    case .viewDue:
      emitView(&outbox)
      return runPacedUpdates(at: now, &outbox)
    }
    renew(&outbox)
  }

  /// Handles remote and timer events, whose view updates may be batched.
  private func track(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    switch event {
    case .gossipDelivered(let message) where message.channel == RecordExchange.channel:
      handle(message, &outbox)
    case .viewReceived(.records, let bytes, let member) where grants.isLimited:
      guard let shown = ReplicatedRecord.read(withAges: bytes)?.map(\.document) else {
        return outbox.refuseUnicast(from: member, problem: "a malformed list of records")
      }
      exchange.replaceRecords(by: shown, &outbox)
    case .viewReceived(.records, let bytes, let host):
      if grants.recordClaims(bytes, of: host, &outbox) { pendingWork.view.isWanted = true }
    case .stateWanted(RecordExchange.channel, let audience):
      let turn = UInt8(truncatingIfNeeded: now.seconds)
      exchange.sendGossip(
        documents.lacked(by: audience, withHosts: isReported, turn: turn), to: audience, &outbox)
    case .digestWanted(RecordExchange.channel):
      let digest: GossipDigest = documents.digest(withHosts: isReported)
      // Force a digest mismatch: possibly stale policies are trusted only after a neighbour sends
      // its own.
      outbox.send(
        .peers(
          .digest(
            RecordExchange.channel,
            exchange.arePoliciesOutdated ? digest.salted(than: name) : digest)))
    case .presence(let change): apply(change, at: now, &outbox)
    case .second:
      if labelServices.tick() { renew(&outbox) }
      unmatchedNames.tick(view)
      if isAwake { revisions.update(from: documents.hostRecords, uids: peerUIDs) }
      if remoteHosts.clearSuspects(uids: peerUIDs, at: now), isAwake { renew(&outbox) }
      if remoteHosts.endStartupGrace(at: now) && isAwake || pendingWork.activeSecondsLeft == 1 {
        renew(&outbox)
      }
      pendingWork.activeSecondsLeft = max(0, pendingWork.activeSecondsLeft - 1)
      announcer.tick()
      exchange.tick(at: now)
    case .minute: sweep(at: now, &outbox)
    case .due: break
    default: return
    }
    if exchange.takeNews() { pendingWork.view.isWanted = true }
    runPacedUpdates(at: now, &outbox)
  }

  /// Rebuilds the view and announces the host record, if they changed and the rate limits allow.
  private func runPacedUpdates(at now: MeshInstant, _ outbox: inout EventOutbox) {
    // Updates cost more in larger clusters, so the interval scales with size.
    if pendingWork.view.take(at: now, pause: .milliseconds(10 + documents.hostRecords.count)) {
      renew(&outbox)
    }
    if announcer.throttle.take(at: now, pause: .milliseconds(10 + base.ports.count)) {
      announcer.announce(base.own, in: &exchange, &outbox)
    }
  }

  /// Whether to gossip a host's record. Departed hosts are excluded so that peers that have evicted
  /// their records do not relearn them.
  private func isReported(_ host: PeerName) -> Bool {
    host == name || presence.isPresent(host)
  }

  private func apply(_ change: PresenceChange, at now: MeshInstant, _ outbox: inout EventOutbox) {
    remoteHosts.apply(change)
    if !change.found.isEmpty { pendingWork.hasNewPeers = true }
    if isAwake, change.affects(\.present) || change.affects(\.silent) {
      pendingWork.view.isWanted = true
    }
    let hasEnded: Bool =
      change.affects(\.removed)
      || (change.forgotten + change.retired).contains(where: presence.isGone)
      || remoteHosts.expired.contains { presence.holdsAddresses($0) != true }
    if hasEnded { sweep(at: now, &outbox) }
  }

  private func handle(_ message: GossipMessage, _ outbox: inout EventOutbox) {
    if message.payload.isEmpty, message.way == .broadcast { return wake(message.onward, &outbox) }
    if message.payload.isEmpty, message.way == .unicast {
      announcer.isWholeRecordWanted = true
      pendingWork.view.isWanted = true
      return
    }
    exchange.receive(message, &outbox)
  }

  private func sweep(at now: MeshInstant, _ outbox: inout EventOutbox) {
    let (hosts, expired): (Set<PeerName>, Set<PeerName>) = (
      exchange.otherHosts, remoteHosts.expired
    )
    let gone: Set<PeerName> = remoteHosts.expire(hosts, with: documents, at: now)
    outbox.send(.presence(.expected(hosts.subtracting(gone), by: .records)))
    exchange.sweep(hosts: gone, &outbox)
    if !gone.isEmpty || remoteHosts.expired != expired { renew(&outbox) }
    removeImports(of: presence.removed.subtracting(presence.present.union([name])), &outbox)
  }

  /// Ends the imports of hosts that have left the cluster for good.
  package func removeImports(of hosts: Set<PeerName>, _ outbox: inout EventOutbox) {
    let ended: [String: ImportRecord] = documents.imports.filter { hosts.contains($1.host) }
    // Cannot fail: a tombstone needs no room, and may exceed the highest version.
    if !ended.isEmpty { try? write(.import, ended.mapValues { _ in "" }, &outbox) }
  }

  // MARK: Cluster view

  /// Schedules a view rebuild before the next snapshot.
  private func renew(_ outbox: inout EventOutbox) {
    guard localContainers.isComplete, !pendingWork.isDue,
      isAwake || pendingWork.wasAwake || documents.hostRecords[name] != nil
    else { return }
    pendingWork.isDue = true
    outbox.send(.replicator(.viewDue))
  }

  private func emitView(_ outbox: inout EventOutbox) {
    (pendingWork.isDue, pendingWork.view.isWanted, pendingWork.wasAwake) = (false, false, isAwake)
    guard isInDoubt == pendingWork.wasInDoubt else {
      // Defer the view until the reply, so that no container is briefly unrestricted.
      (pendingWork.wasInDoubt, pendingWork.wasAwake) = (isInDoubt, true)
      return outbox.send(.failClosed(.policiesInDoubt(isInDoubt)))
    }
    unmatchedNames.viewChanged()
    guard isAwake else {
      // Withdraw the host record, which would go stale while idle.
      announcer.throttle.isWanted = false
      announcer.announce(nil, in: &exchange, &outbox)
      view = ClusterView()
      grants.update(&view, documents, localContainers, networks: networks, writer: name, &outbox)
      return outbox.send(.clusterViewChanged)
    }
    if let objects = kubernetes.objects {
      localContainers.recognise(base.held.keys, among: objects, &outbox)
    }
    base.ports = members
    kubernetes.storePolicies(of: files.own, for: localContainers, &outbox)
    base.own.isNode = kubernetes.objects == nil ? nil : true
    base.own.nodeAddresses = kubernetes.objects?.node?.addresses
    base.own.nodeIPv6Addresses = base.prefix == nil ? nil : kubernetes.objects?.node?.ipv6Addresses
    base.own.members = localContainers.announcedMembers
    base.own.imports = documents.imports.isEmpty ? nil : importStates
    base.imports = documents.imports.isEmpty ? ClusterImports() : imports
    base.own.labels = nil
    if hasLabels {
      base.own.labels = labelServices.update(
        labelled: Array(localContainers.labelledMembers.values), hosts: hostEntries,
        wallClock: dependencies.wallClock(), &outbox)
    }
    base.own.files = files.announcement(
      of: name, among: documents.hostRecords, present: presence.present)
    // This makes the other hosts announce their containers, also those that know nothing of files.
    if base.own.files != nil { base.own.labels?.isActive = true }
    announcer.throttle.isWanted =
      base.own != documents.hostRecords[name] || announcer.isWholeRecordWanted
    let before: ClusterView = view
    view = base
    (view.kubernetes, view.isOutdated) = (kubernetes.objects, exchange.arePoliciesOutdated)
    view.policies = documents.policies.sorted { $0.key < $1.key }.map(\.value)
    view.reportOnlyPolicies = documents.reportOnlyPolicies.sorted { $0.key < $1.key }.map(\.value)
    (view.services, view.silentPeers) = (documents.services, presence.silent)
    if base.own.labels != nil { labelServices.addServices(to: &view) }
    view.files = files.collect(from: hostEntries)
    view.files.recordedServices = documents.servicesOfFiles
    if !labelServices.publishesForPeers { declineServices(after: before) }
    view.indexContainers(hostEntries, after: before)
    grants.update(&view, documents, localContainers, networks: networks, writer: name, &outbox)
    exchange.storeAvailability(in: view, &outbox)
    outbox.send(.clusterViewChanged)
    // This view may have ended the last service of labels.
    if !isAwake { renew(&outbox) }
  }

  private func declineServices(after earlier: ClusterView) {
    view.declinedServices = documents.publishedServices(notWrittenBy: name).filter {
      files.own.services[$0]?.definition.publish != documents.services[$0]?.publish
    }
    let new: [String] = view.declinedServices.subtracting(earlier.declinedServices).sorted()
    guard let list: String = new.abridged else { return }
    let problem: String =
      "firewall.publish_for_peers is false; to open their ports, run `weft service update` here"
    dependencies.logger.notice(
      "not published", metadata: ["services": "\(list)", "problem": "\(problem)"])
  }

  private var imports: ClusterImports {
    let members: [ContainerRecord] = hostEntries.filter { $0.availability == .serving }
      .flatMap(\.hostRecord.members)
    var imports = ClusterImports(
      documents.imports.values, networks: networks, taken: Set(members.flatMap(\.addresses)))
    // After a downgrade, a host may keep the record of its former daemon.
    for (peer, uid) in peerUIDs where peer != name {
      let record: HostRecord? = documents.hostRecords[peer]
      if record?.imports == nil || record?.differenceReader != uid {
        imports.outdatedHosts.insert(peer)
      }
    }
    return imports
  }

  private var hostEntries: [ClusterView.HostEntry] {
    [ClusterView.HostEntry(hostRecord: base.own, isLocal: true, isReachable: true, peer: name)]
      + remoteHosts.entries(of: documents.hostRecords.filter { $0.key != name })
  }

  // MARK: Requests

  /// Makes hosts announce their containers for a minute, even without a policy or service.
  package func wake(_ audience: GossipRecipients, _ outbox: inout EventOutbox) {
    pendingWork.activeSecondsLeft = 60
    if audience == .everybody { pendingWork.hasNewPeers = false }
    outbox.send(.peers(.sendGossip(RecordExchange.channel, [], to: audience)))
    renew(&outbox)
  }

  /// Atomically writes record bodies, keyed by name. An empty body deletes the record.
  ///
  /// With `yields`, the records lose to all changes that this host has not heard of. The services
  /// that are `expired` end without counting as deleted.
  package func write(
    _ kind: ReplicatedRecord.Kind, _ bodies: [String: String], yields: Bool = false,
    expired: Set<String> = [], _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) {
    let records: [ReplicatedRecord] = try exchange.write(
      kind, bodies, yields: yields, expired: expired, isLimited: grants.isLimited, &outbox)
    exchange.sendGossip(records, to: .everybody, &outbox)
    renew(&outbox)
  }

  /// See `HostRecord.yielding`.
  package var yieldingTopics: [String] { base.own.yielding ?? [] }

  package func announce(yieldingTopics topics: [String], _ outbox: inout EventOutbox) {
    base.own.yielding = topics.isEmpty ? nil : topics
    renew(&outbox)
  }

  package func labeller(ofContainerAt ports: [PortIndex]) -> ContainerLabeller {
    ContainerLabeller(containers: localContainers, ports: ports)
  }

  // MARK: Reports

  /// Whether any feature currently needs container information to be replicated.
  package var isAwake: Bool {
    pendingWork.activeSecondsLeft > 0 || kubernetes.objects != nil || !documents.policies.isEmpty
      || documents.services.count > 0 || !base.held.isEmpty || isInDoubt
      || !documents.reportOnlyPolicies.isEmpty || hasLabels || !documents.imports.isEmpty
      || !grants.hosts.isEmpty
  }

  private var hasLabels: Bool {
    !localContainers.labelledMembers.isEmpty || !labelServices.isIdle || !files.own.isEmpty
      || documents.labelledHosts.contains { $0 != name }
  }

  /// Whether the next daemon would lack a policy without this record. Files are read at each start.
  package func isOfPolicies(_ key: RecordKey) -> Bool {
    key.isOfPolicies
      && (kubernetes.objects != nil || key.kind != StoreRecordKind.kubernetes.rawValue)
  }

  /// Whether a service was deleted from files or by a command, and has not merely expired.
  package func wasDeleted(service name: String) -> Bool {
    documents.all["\(ReplicatedRecord.Kind.service.rawValue) \(name)"]?.isDeletion == true
  }

  /// Whether some hosts may not know that their containers are wanted.
  package var needsWaking: Bool { !isAwake || pendingWork.hasNewPeers && !hasAllHostRecords }

  /// Whether policies may be in force that this host does not know.
  private var isInDoubt: Bool { exchange.arePoliciesOutdated || documents.lacksPolicies }

  /// Whether a host record has been received from every peer.
  package var hasAllHostRecords: Bool {
    presence.present.allSatisfy { documents.hostRecords[$0] != nil }
  }

  /// The hosts that run Weft before 0.5.0, which also introduced `HostRecord.differenceReader`.
  package var hostsWithoutPrivatePorts: [ClusterView.HostEntry] {
    view.hostEntries.filter { host in
      !host.isLocal && peerUIDs[host.peer].map { $0 != host.hostRecord.differenceReader } == true
    }
  }

  /// The connected hosts that run Weft before 0.7.0, which reads no declarations.
  package var hostsWithoutFiles: Set<PeerName> {
    presence.present.filter { documents.hostRecords[$0].map { $0.revision ?? 0 < 2 } == true }
  }

  /// The connected hosts that are known to run Weft before 0.6.0.
  package var outdatedPeers: [PeerName] {
    revisions.outdatedPeers(among: peerUIDs).filter { $0 != name }
  }

  package var members: [PortIndex: ContainerRecord] { localContainers.members }

  /// See `HostLabelRecord.exposedSubnets`.
  package var exposedOnDemand: [IPv4Prefix] { labelServices.exposedSubnets }

  package var currentView: ClusterView { view }

  package var limitedHostReports: [LimitedHostReport] { grants.reports(in: view) }

  /// The present hosts whose record, which they send once woken, is of Weft before 0.6.0.
  package var hostsWithoutGrants: [PeerName] {
    presence.present.filter { peer in
      documents.hostRecords[peer].map {
        $0.revision == nil || $0.differenceReader != peerUIDs[peer] ?? $0.differenceReader
      } == true
    }.sorted()
  }

  package var kubernetesNames: KubernetesNamesByAddress { KubernetesNamesByAddress(view) }

  /// The outages in this host's record, which at first is that of the previous daemon.
  package var announcedOutages: [MACAddress: PortOutage] {
    (documents.hostRecords[name]?.members ?? []).reduce(into: [:]) { $0[$1.mac] = $1.outage }
  }

  /// The DNS names of the container at a port, without the domain.
  package func names(at port: PortIndex) -> [String] { localContainers.members[port]?.names ?? [] }

  /// The Kubernetes pod attached to a port, as `namespace/name`.
  package func pod(at port: PortIndex) -> String? {
    guard let objects = kubernetes.objects else { return nil }
    return localContainers.containerIdentity(at: port).pod
      ?? base.ports[port]?.addresses.first.flatMap { objects.pod(at: $0)?.fullName }
  }

  /// The revision that the next Kubernetes delta must carry, or nil if a full state is required.
  package var kubernetesRevision: UInt64? { kubernetes.revision }

  /// Nil outside of Kubernetes.
  package var kubernetesReport: ClusterReport.Kubernetes? {
    kubernetes.report(at: dependencies.clock())
  }

  package func containerIdentity(at port: PortIndex) -> ContainerIdentity {
    localContainers.containerIdentity(at: port)
  }

  /// The policies and services, like `policy default/web`, by the host that last wrote them.
  package var recordsByWriter: [PeerName: [String]] {
    let records = documents.all.values.filter { $0.kind != .host && !$0.isRemoval }
    return Dictionary(grouping: records, by: \.writer).mapValues { $0.map(\.key).sorted() }
  }

  package var problems: [Problem] {
    let labels: [Problem] =
      hasLabels
      ? labelServices.problems(in: view) + view.labelProblems + unmatchedNames.problems : []
    var found: [Problem] = exchange.problems
    found += labels + localContainers.unknownLabelProblems
    found += grants.problems(in: view)
    found += kubernetes.objects?.node?.problems ?? []
    return found + Problem.present([.kubernetesStale: kubernetesReport?.problem])
  }
}
