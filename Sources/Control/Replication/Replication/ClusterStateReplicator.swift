// SPDX-License-Identifier: Apache-2.0

internal import IPAM
package import MeshAPI
package import Components
internal import Config
internal import DNS
package import Forwarding
package import HostAPI
package import Inet
internal import KubernetesAPI
internal import Logging
package import Mesh
package import Policy
package import ServiceAPI
package import Store

/// Replicates policies, services and container lists between hosts by gossip.
///
/// The state is persisted, so it applies after a restart before any peer connects. Without policies
/// or services the replicator is idle: it sends nothing and builds no view.
package final class ClusterStateReplicator: Component {
  /// A Weft extension, unknown to Weave Net peers.
  static let channel = GossipChannel("weft-directory")
  package static let channels: [GossipChannel] = [channel]

  /// The interval for persisting `Tombstones.clock`. A restart loses up to this much.
  private static let clockSeconds: Int = 3600

  private struct UpdateSchedule {
    /// Whether a `ReplicatorRequest.viewDue` is queued.
    var isDue: Bool = false
    /// Whether the last view was non-empty.
    var wasAwake: Bool = false
    /// Seconds left to stay active without any policy or service.
    var activeSecondsLeft: Int = 0
    /// Whether a peer has connected since this host last asked hosts to announce their containers.
    var hasNewPeers: Bool = false
    /// Seconds left to report an exceeded size limit in the status.
    var overflow: Int = 0
    /// The last invalid-version error, and the seconds left to report it in the status.
    var refusal: (problem: String, seconds: Int) = ("", 0)
    /// Whether the policies were last reported to `FailClosedController` as stale or incomplete.
    var wasInDoubt: Bool = false
    /// The monotonic time, in seconds, at which `Tombstones.clock` was 0.
    var clockZero: Int = 0
    /// The last stored value of `Tombstones.clock`.
    var storedClock: Int = 0
    /// Whether a peer may have missed a difference, so that the whole record must be announced.
    var isWholeRecordWanted: Bool = false
    /// Counts down after a difference is sent. An older host that is discovered meanwhile may have
    /// joined before that broadcast and ignored it, so the whole record is then sent.
    var differenceSecondsLeft: Int = 0
    /// Rate-limits announcements of this host's record.
    var hostRecord = Throttle()
    /// Rate-limits view rebuilds caused by remote changes.
    var view = Throttle()
  }

  private let dependencies: Dependencies
  /// This host's peer name.
  private let name: PeerName
  /// `firewall.keep_source`: whether policies see the original client of a forwarded connection.
  private let keepsSource: Bool
  private var documents: ReplicatedRecords
  private var log: ClusterAuditLog
  private var localContainers: LocalContainers
  private var membership: MeshMembership
  /// The UID of each daemon that this host's broadcasts reach.
  private var peerUIDs: [PeerName: UInt64] = [:]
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
  private var kubernetesPersistence: KubernetesCachePersistence
  private var encoder = HostRecordEncoder()
  private var kubernetesSync = KubernetesSyncState()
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
    let stored = ReplicatedRecords(Array(saved.documents.values), clock: saved.clock)
    documents = stored
    labelServices = LabelServiceRegistry(options, saved: stored.hostRecords[name]?.labels)
    files = FileExchange(options, saved: stored.hostRecords[name]?.files)
    membership = MeshMembership(
      stored: stored, handedOver: dependencies.engine.kernelTable?.inheritance?.peers ?? [],
      at: dependencies.clock())
    log = ClusterAuditLog(dependencies.logger)
    grants = GrantKeeper(range: options.allocation?.settings.range)
    kubernetesPersistence = saved.records
    pendingWork.storedClock = documents.removals.clock
    pendingWork.clockZero = Int(dependencies.clock().seconds) - documents.removals.clock
    (base.kubernetes, base.prefix) = (saved.kubernetes, options.ipv6Prefix)
    base.own.health = documents.hostRecords[name]?.health ?? [:]
    if keepsSource { base.own.forwardsTo = documents.hostRecords[name]?.forwardsTo ?? [] }
    (base.suffix, base.own.revision) = (suffix, PeerRevisions.current)
  }

  // MARK: Events

  package var deadline: MeshInstant? {
    [pendingWork.hostRecord.deadline, pendingWork.view.deadline].compactMap(\.self).min()
  }

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    switch event {
    case .attachedContainer(let port, let one):
      guard localContainers.record(one?.identity, at: port, isGuarded: isAwake, &outbox) else {
        return
      }
    case .identitySet(let port, let containerIdentity):
      guard localContainers.setIdentity(containerIdentity, at: port, &outbox) else { return }
    case .overlayAddresses(let prefixes):
      (base.hostPrefixes, base.own.addresses) = (prefixes, prefixes.map(\.address))
    case .containerAddressesChanged(let changes):
      guard labelServices.recordContainers(changes) else { return }
    case .hostMAC(let mac) where keepsSource: base.own.gateway = mac
    case .networks(let named, let defaultSubnet):
      networks = named.merging([ImportRequest.defaultNetwork: [defaultSubnet]]) { $1 }
      guard !documents.imports.isEmpty || !grants.hosts.isEmpty else { return }
    case .grants(let hosts): grants.hosts = hosts
    case .configured where !localContainers.isComplete:
      localContainers.complete(&outbox)
      storeFilePolicies(&outbox)
    case .configured(let options):
      let hasNewFiles: Bool = files.configure(options)
      guard labelServices.configure(options) || hasNewFiles else { return }
      storeFilePolicies(&outbox)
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
      do { try write(.import, bodies, &outbox) } catch { pendingWork.overflow = 60 }
      return
    case .kubernetes(let state):
      kubernetesSync.begin(at: state.revision, now: now)
      guard changeKubernetes(&outbox, by: { $0.replace(by: state) }) else { return }
    case .kubernetesChanged(let change, let length):
      kubernetesSync.advance(by: change, length: length, now: now)
      guard changeKubernetes(&outbox, by: { $0.apply(change) }) else { return }
    case .held(let held): base.held = held
    case .policiesOutdated: base.isOutdated = true
    case .peerPaths(let paths):
      if membership.setPaths(paths) { pendingWork.hasNewPeers = true }
      if isAwake { pendingWork.view.isWanted = true }
      return runPacedUpdates(at: now, &outbox)
    case .peerDistances(let distances):
      membership.distances = distances
      if view.prefersNearbyReplicas { pendingWork.view.isWanted = true }
      return runPacedUpdates(at: now, &outbox)
    case .peerUIDs(let uids):
      if uids != peerUIDs, !documents.imports.isEmpty { pendingWork.view.isWanted = true }
      peerUIDs = uids
      let mayHaveMissed: Bool = pendingWork.differenceSecondsLeft > 0 && !allReadDifferences
      guard mayHaveMissed || base.own.differenceReader != uids[name] else { return }
      if mayHaveMissed { pendingWork.isWholeRecordWanted = true }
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

  private func storeFilePolicies(_ outbox: inout EventOutbox) {
    let pods: [String] = files.own.policies.isEmpty ? [] : members.values.compactMap(\.pod)
    let changes: [StoreChange] = kubernetesPersistence.changes(
      forFilePolicies: files.own.policies, pods: pods)
    if !changes.isEmpty { outbox.save(changes) }
  }

  /// Updates and persists the Kubernetes objects. Returns false if nothing changed.
  private func changeKubernetes(
    _ outbox: inout EventOutbox, by change: (inout KubernetesObjectCache) -> Void
  ) -> Bool {
    var objects: KubernetesObjectCache = base.kubernetes ?? KubernetesObjectCache()
    change(&objects)
    let changes: [StoreChange] = kubernetesPersistence.changes(for: objects)
    if !changes.isEmpty { outbox.save(changes) }
    guard objects != base.kubernetes || base.isOutdated else { return false }
    log.record(
      kubernetes: objects.policies, after: base.kubernetes?.policies ?? ShardedDictionary())
    (base.kubernetes, base.isOutdated) = (objects, false)
    return true
  }

  /// Handles remote and timer events, whose view updates may be batched.
  private func track(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    switch event {
    case .gossipDelivered(let message) where message.channel == Self.channel:
      handle(message, &outbox)
    case .viewReceived(.records, let bytes, let member) where grants.isLimited:
      guard let shown = ReplicatedRecord.read(withAges: bytes)?.map(\.document) else {
        return outbox.refuseUnicast(from: member, problem: "a malformed list of records")
      }
      replaceRecords(by: shown, &outbox)
    case .viewReceived(.records, let bytes, let host):
      if grants.recordClaims(bytes, of: host, &outbox) { pendingWork.view.isWanted = true }
    case .stateWanted(Self.channel, let audience):
      let turn = UInt8(truncatingIfNeeded: now.seconds)
      sendGossip(
        documents.lacked(by: audience, withHosts: isReported, turn: turn), to: audience, &outbox)
    case .digestWanted(Self.channel):
      let digest: GossipDigest = documents.digest(withHosts: isReported)
      // Force a digest mismatch: possibly stale policies are trusted only after a neighbour sends
      // its own.
      outbox.send(
        .peers(.digest(Self.channel, base.isOutdated ? digest.salted(than: name) : digest)))
    case .peersFound(let peers):
      pendingWork.hasNewPeers = true
      record(peers, arePresent: true)
    case .peersRestarting(let peers): record(peers, arePresent: true)
    case .peersForgotten(let peers):
      record(peers, arePresent: false)
      if !membership.removed.isDisjoint(with: peers) { sweep(at: now, &outbox) }
    case .peersRemoved(let peers):
      membership.removed = peers
      sweep(at: now, &outbox)
    case .rangeOwners(let owners):
      membership.rangeOwners = owners
      if !membership.expired.isSubset(of: owners) { sweep(at: now, &outbox) }
    case .second:
      if labelServices.tick() { renew(&outbox) }
      unmatchedNames.tick(view)
      if isAwake { revisions.update(from: documents.hostRecords, uids: peerUIDs) }
      if membership.clearSuspects(uids: peerUIDs, at: now), isAwake { renew(&outbox) }
      if membership.endStartupGrace(at: now) && isAwake || pendingWork.activeSecondsLeft == 1 {
        renew(&outbox)
      }
      pendingWork.activeSecondsLeft = max(0, pendingWork.activeSecondsLeft - 1)
      pendingWork.differenceSecondsLeft = max(0, pendingWork.differenceSecondsLeft - 1)
      pendingWork.overflow = max(0, pendingWork.overflow - 1)
      pendingWork.refusal.seconds = max(0, pendingWork.refusal.seconds - 1)
      documents.removals.clock = Int(now.seconds) - pendingWork.clockZero
    case .minute: sweep(at: now, &outbox)
    case .due: break
    default: return
    }
    runPacedUpdates(at: now, &outbox)
  }

  /// Rebuilds the view and announces the host record, if they changed and the rate limits allow.
  private func runPacedUpdates(at now: MeshInstant, _ outbox: inout EventOutbox) {
    // Updates cost more in larger clusters, so the interval scales with size.
    if pendingWork.view.take(at: now, pause: .milliseconds(10 + documents.hostRecords.count)) {
      renew(&outbox)
    }
    if pendingWork.hostRecord.take(at: now, pause: .milliseconds(10 + base.ports.count)) {
      do { try write(.host, ["\(name)": encoder.body(of: base.own)], &outbox) } catch {
        pendingWork.overflow = 60
      }
    }
  }

  /// Whether to gossip a host's record. Departed hosts are excluded so that peers that have evicted
  /// their records do not relearn them.
  private func isReported(_ host: PeerName) -> Bool {
    host == name || membership.present.contains(host)
  }

  private func record(_ peers: [PeerName], arePresent: Bool) {
    membership.record(peers, arePresent: arePresent)
    if isAwake { pendingWork.view.isWanted = true }
  }

  private func handle(_ message: GossipMessage, _ outbox: inout EventOutbox) {
    if message.payload.isEmpty, message.way == .broadcast { return wake(message.onward, &outbox) }
    if message.payload.isEmpty, message.way == .unicast {
      pendingWork.isWholeRecordWanted = true
      pendingWork.view.isWanted = true
      return
    }
    if message.way == .broadcast, let difference = HostRecordDifference(payload: message.payload) {
      outbox.send(.peers(.sendGossip(Self.channel, message.payload, to: message.onward)))
      return apply(difference, &outbox)
    }
    guard let heard = ReplicatedRecord.read(withAges: message.payload) else {
      return outbox.send(.peers(.refuse(message, problem: "not a list of records")))
    }
    var (news, passed): ([ReplicatedRecord], [ReplicatedRecord]) = ([], [])
    for (one, age) in heard {
      guard one.hasPossibleVersion else {
        refuse(one)
        continue
      }
      passed.append(one)
      // A broadcast was just sent by its writer, so its age is 0.
      if let kept = take(one, age: message.way == .broadcast ? 0 : age) { news.append(kept) }
    }
    if base.isOutdated, message.way != .broadcast, passed.contains(where: { $0.kind == .policy }) {
      base.isOutdated = false
      pendingWork.view.isWanted = true
    }
    // Peers further down the broadcast tree may lack records that we already have.
    sendGossip(message.way == .broadcast ? passed : news, to: message.onward, &outbox)
    guard !news.isEmpty else { return }
    store(news, &outbox)
    pendingWork.view.isWanted = true
  }

  /// Takes a `LimitedView`. Members agree on services and imports, so the last view decides.
  private func replaceRecords(by shown: [ReplicatedRecord], _ outbox: inout EventOutbox) {
    let keys = Set(shown.map(\.key))
    let gone = documents.all.filter { $1.kind != .host && $1.writer != name && !keys.contains($0) }
    let news: [ReplicatedRecord] = shown.filter { record in
      guard let known: ReplicatedRecord = documents.all[record.key] else { return true }
      return known.body != record.body && (known.writer != name || known.isRemoval)
    }
    guard !gone.isEmpty || !news.isEmpty else { return }
    outbox.save(drop(Array(gone.keys)))
    store(news.filter { documents.put($0) }, &outbox)
    pendingWork.view.isWanted = true
  }

  /// Merges a change to a host's record, or asks the host for the whole record by an empty unicast.
  private func apply(_ difference: HostRecordDifference, _ outbox: inout EventOutbox) {
    let known: ReplicatedRecord? = documents.record(of: difference.writer)
    guard difference.version > known?.version ?? -1 else { return }
    guard let record = known.flatMap(difference.applied), record.hasPossibleVersion else {
      // The whole record would be refused again while the size limit is exceeded.
      guard pendingWork.overflow == 0 else { return }
      return outbox.send(.peers(.sendGossip(Self.channel, [], to: .peer(difference.writer))))
    }
    guard let kept = take(record, age: 0) else { return }
    store([kept], &outbox)
    pendingWork.view.isWanted = true
  }

  /// Merges a received record. Returns the record to persist, or nil if it was not accepted.
  private func take(_ heard: ReplicatedRecord, age: Int?) -> ReplicatedRecord? {
    var (one, known): (ReplicatedRecord, ReplicatedRecord?) = (heard, documents.all[heard.key])
    guard documents.isNew(one) else {
      if let known { log.record(superseded: one, by: known) }
      return nil
    }
    if one.isRemoval, one.kind != .host {
      guard known != nil || documents.removals.wants(age: age) else { return nil }
      one.removedAt = documents.removals.clock - (age ?? 0)
    }
    guard documents.put(one) else {
      pendingWork.overflow = 60
      if documents.leaveOut(one) { pendingWork.view.isWanted = true }
      return nil
    }
    log.record(one, after: known)
    return one
  }

  /// Reports a record with an invalid version. The sender stays connected, as it may only be
  /// relaying.
  private func refuse(_ document: ReplicatedRecord) {
    let problem: String =
      "the \(document.key) of \(document.writer) has the invalid version \(document.version), and "
      + "is refused; run this version of Weft on all hosts, and then apply or remove it again"
    if pendingWork.refusal.seconds == 0 {
      dependencies.logger.warning("directory", metadata: ["problem": "\(problem)"])
    }
    pendingWork.refusal = (problem, 60)
  }

  /// Persists newly accepted records and evicts tombstones over the limit.
  private func store(_ kept: [ReplicatedRecord], _ outbox: inout EventOutbox) {
    let surplus: [String] = documents.removals.takeSurplus()
    outbox.save(kept.map { StoreChange(.of(document: $0.key), $0.key, $0) } + drop(surplus))
  }

  /// Removes records from memory and returns the matching store deletions.
  private func drop(_ keys: [String]) -> [StoreChange] {
    for key in keys { documents.drop(key) }
    return keys.map { StoreChange(.of(document: $0), $0, ReplicatedRecord?.none) }
  }

  /// Sends host records first, so that no policy denies a container that is not yet known.
  private func sendGossip(
    _ some: [ReplicatedRecord], to audience: GossipRecipients, _ outbox: inout EventOutbox
  ) {
    for part in [some.filter { $0.kind == .host }, some.filter { $0.kind != .host }]
    where !part.isEmpty {
      let payload: [UInt8] = ReplicatedRecord.payload(part) { documents.removals.age(of: $0.key) }
      outbox.send(.peers(.sendGossip(Self.channel, payload, to: audience)))
    }
  }

  private func sweep(at now: MeshInstant, _ outbox: inout EventOutbox) {
    let others = documents.all.values.filter { $0.kind == .host && $0.writer != name }
    let lost = Set(membership.lost(of: others.map(\.writer), at: now))
    let kept: Set<PeerName> = lost.intersection(membership.rangeOwners).subtracting(
      membership.removed
    )
    .filter { documents.hostRecords[$0]?.labels?.services.isEmpty == false }
    if kept != membership.expired { renew(&outbox) }
    membership.expired = kept
    let gone: [String] = others.filter { lost.contains($0.writer) && !kept.contains($0.writer) }
      .map(\.key)
    var changes: [StoreChange] = drop(gone + documents.removals.expired)
    let clock: Int = documents.removals.clock
    if !documents.removals.isEmpty, clock - pendingWork.storedClock >= Self.clockSeconds {
      pendingWork.storedClock = clock
      changes.append(StoreChange(.clock, SavedCluster.clockName, clock))
    }
    if !changes.isEmpty { outbox.save(changes) }
    if !gone.isEmpty { renew(&outbox) }
    removeImports(of: membership.removed.subtracting(membership.present.union([name])), &outbox)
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
      pendingWork.hostRecord.isWanted = false
      // Cannot overflow: a tombstone is smaller than the record it replaces.
      try? write(.host, ["\(name)": ""], &outbox)
      view = ClusterView()
      grants.update(&view, documents, localContainers, networks: networks, writer: name, &outbox)
      return outbox.send(.clusterViewChanged)
    }
    if let objects = base.kubernetes {
      localContainers.recognise(base.held.keys, among: objects, &outbox)
    }
    base.ports = members
    storeFilePolicies(&outbox)
    base.own.isNode = base.kubernetes == nil ? nil : true
    base.own.nodeAddresses = base.kubernetes?.node?.addresses
    base.own.nodeIPv6Addresses = base.prefix == nil ? nil : base.kubernetes?.node?.ipv6Addresses
    base.own.members = localContainers.identifiedMembers
    base.own.imports = documents.imports.isEmpty ? nil : importStates
    base.imports = documents.imports.isEmpty ? ClusterImports() : imports
    base.own.labels = nil
    if hasLabels {
      base.own.labels = labelServices.update(
        labelled: Array(localContainers.labelledMembers.values), hosts: hostEntries,
        wallClock: dependencies.wallClock(), &outbox)
    }
    base.own.files = files.announcement(
      of: name, among: documents.hostRecords, present: membership.present)
    // This makes the other hosts announce their containers, also those that know nothing of files.
    if base.own.files != nil { base.own.labels?.isActive = true }
    pendingWork.hostRecord.isWanted =
      base.own != documents.hostRecords[name] || pendingWork.isWholeRecordWanted
    let before: ClusterView = view
    view = base
    view.policies = documents.policies.sorted { $0.key < $1.key }.map(\.value)
    view.reportOnlyPolicies = documents.reportOnlyPolicies.sorted { $0.key < $1.key }.map(\.value)
    (view.services, view.silentPeers) = (documents.services, membership.silentPeers)
    if base.own.labels != nil { labelServices.addServices(to: &view) }
    view.files = files.collect(from: hostEntries)
    view.files.recordedServices = documents.servicesOfFiles
    if !labelServices.publishesForPeers { declineServices(after: before) }
    view.indexContainers(hostEntries, after: before)
    grants.update(&view, documents, localContainers, networks: networks, writer: name, &outbox)
    storeAvailability(&outbox)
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
    var hosts: [ClusterView.HostEntry] = [
      .init(hostRecord: base.own, isLocal: true, isReachable: true, peer: name)
    ]
    let others = documents.hostRecords.filter { $0.key != name }.sorted { $0.key < $1.key }
    // Present hosts take precedence: a departed host's addresses may have been reassigned.
    for isPresent in [true, false] {
      for (peer, hostRecord) in others where membership.present.contains(peer) == isPresent {
        hosts.append(
          .init(
            hostRecord: membership.expired.contains(peer)
              ? hostRecord.withOnlyServices : hostRecord, isLocal: false,
            isReachable: membership.isReachable(peer),
            peer: peer, availability: membership.availability(of: peer),
            distance: membership.distances[peer] ?? .unknown))
      }
    }
    return hosts
  }

  /// Persists which hosts are down, so that the next daemon does not turn to their replicas.
  private func storeAvailability(_ outbox: inout EventOutbox) {
    let changed: [ReplicatedRecord] = view.hostEntries.compactMap {
      documents.mark($0.peer, isDown: $0.availability > .resuming)
    }
    if !changed.isEmpty { store(changed, &outbox) }
  }

  // MARK: Requests

  /// Makes hosts announce their containers for a minute, even without a policy or service.
  package func wake(_ audience: GossipRecipients, _ outbox: inout EventOutbox) {
    pendingWork.activeSecondsLeft = 60
    if audience == .everybody { pendingWork.hasNewPeers = false }
    outbox.send(.peers(.sendGossip(Self.channel, [], to: audience)))
    renew(&outbox)
  }

  /// Atomically writes record bodies, keyed by name. An empty body deletes the record.
  ///
  /// With `yields`, the records lose to all changes that this host has not heard of.
  package func write(
    _ kind: ReplicatedRecord.Kind, _ bodies: [String: String], yields: Bool = false,
    _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) {
    var drafts: [ReplicatedRecord] = bodies.sorted { $0.key < $1.key }
      .map { documents.draft(kind, $0, $1, by: name, wallClock: dependencies.wallClock()) }
    for index in drafts.indices where yields {
      drafts[index].version = documents.yieldingVersion(
        of: drafts[index].key, wallClock: dependencies.wallClock())
    }
    if grants.isLimited,
      let other = drafts.first(where: { documents.all[$0.key]?.writer ?? name != name })
    {
      throw .refused(
        .forbidden,
        "this is a limited host, which cannot change the \(other.key): "
          + "run the command on a full member"
      )
    }
    // An update would start from the fallback, and so lift the restriction.
    if kind == .service,
      let newer = drafts.first(where: { !$0.isRemoval && documents.fallbacks.contains($0.key) })
    {
      throw .refused(
        .conflict,
        "the \(newer.key) has a restriction of a newer Weft version; change it on a host with "
          + "that version, or remove it")
    }
    if let stuck = drafts.first(where: { !$0.hasPossibleVersion }) {
      throw .refused(
        .limitReached,
        "the \(stuck.key) has reached the maximum version; remove it and use another name")
    }
    guard drafts.map(documents.growth).reduce(0, +) <= documents.room(for: kind) else {
      throw .refused(
        .limitReached,
        """
        policies and services are limited to \(ReplicatedRecords.ruleSizeMax >> 20) MiB in \
        total; remove \
        some first
        """)
    }
    let previous: ReplicatedRecord? = kind == .host ? documents.record(of: name) : nil
    // Apply shrinking records first, so that every step fits the size limit.
    for draft in drafts.sorted(by: { documents.growth($0) < documents.growth($1) }) {
      log.record(draft, after: documents.all[draft.key])
      _ = documents.put(draft, as: kind == .host && !draft.isRemoval ? base.own : nil)
    }
    if kind == .policy { base.isOutdated = false }
    store(drafts, &outbox)
    guard kind != .host else { return announce(drafts[0], after: previous, &outbox) }
    sendGossip(drafts, to: .everybody, &outbox)
    renew(&outbox)
  }

  /// Broadcasts this host's record, or only a difference if that is shorter and all peers read it.
  private func announce(
    _ record: ReplicatedRecord, after previous: ReplicatedRecord?, _ outbox: inout EventOutbox
  ) {
    if let previous, !pendingWork.isWholeRecordWanted, allReadDifferences,
      let payload = HostRecordDifference(from: previous, to: record)?.payload,
      payload.count < record.size
    {
      pendingWork.differenceSecondsLeft = 10
      return outbox.send(.peers(.sendGossip(Self.channel, payload, to: .everybody)))
    }
    (pendingWork.isWholeRecordWanted, pendingWork.differenceSecondsLeft) = (false, 0)
    sendGossip([record], to: .everybody, &outbox)
  }

  private var allReadDifferences: Bool {
    peerUIDs.count > 1 && peerUIDs.allSatisfy { documents.hostRecords[$0]?.differenceReader == $1 }
  }
}

// MARK: - Reports

extension ClusterStateReplicator {
  /// Whether any feature currently needs container information to be replicated.
  package var isAwake: Bool {
    pendingWork.activeSecondsLeft > 0 || base.kubernetes != nil || !documents.policies.isEmpty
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
    key.isOfPolicies && (base.kubernetes != nil || key.kind != StoreRecordKind.kubernetes.rawValue)
  }

  /// Whether some hosts may not know that their containers are wanted.
  package var needsWaking: Bool { !isAwake || pendingWork.hasNewPeers && !hasAllHostRecords }

  /// Whether policies may be in force that this host does not know.
  private var isInDoubt: Bool { base.isOutdated || documents.lacksPolicies }

  /// Whether a host record has been received from every peer.
  package var hasAllHostRecords: Bool {
    membership.present.allSatisfy { documents.hostRecords[$0] != nil }
  }

  /// The hosts that run Weft before 0.5.0, which also introduced `HostRecord.differenceReader`.
  package var hostsWithoutPrivatePorts: [ClusterView.HostEntry] {
    view.hostEntries.filter { host in
      !host.isLocal && peerUIDs[host.peer].map { $0 != host.hostRecord.differenceReader } == true
    }
  }

  /// The connected hosts that run Weft before 0.7.0, which reads no declarations.
  package var hostsWithoutFiles: Set<PeerName> {
    membership.present.filter { documents.hostRecords[$0].map { $0.revision ?? 0 < 2 } == true }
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
    membership.present.filter { peer in
      documents.hostRecords[peer].map {
        $0.revision == nil || $0.differenceReader != peerUIDs[peer] ?? $0.differenceReader
      } == true
    }.sorted()
  }

  package var kubernetesNames: KubernetesNamesByAddress { KubernetesNamesByAddress(view) }

  /// The Kubernetes pod attached to a port, as `namespace/name`.
  package func pod(at port: PortIndex) -> String? {
    guard let objects = base.kubernetes else { return nil }
    return localContainers.containerIdentity(at: port).pod
      ?? base.ports[port]?.addresses.first.flatMap { objects.pod(at: $0)?.fullName }
  }

  /// The revision that the next Kubernetes delta must carry, or nil if a full state is required.
  package var kubernetesRevision: UInt64? { kubernetesSync.revision }

  /// Nil outside of Kubernetes.
  package var kubernetesReport: ClusterReport.Kubernetes? {
    guard let objects = base.kubernetes else { return nil }
    let silence: Duration? = kubernetesSync.receivedAt?.duration(to: dependencies.clock())
    return ClusterReport.Kubernetes(
      pods: objects.pods.count, policies: objects.policies.count, services: objects.services.count,
      isListed: kubernetesSync.hasBegun,
      ageSeconds: silence.map { UInt64(clamping: $0.components.seconds) })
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
    let full = Problem(
      .clusterStateFull, "the cluster has too many policies, services or labels; remove some")
    let labels: [Problem] =
      hasLabels
      ? labelServices.problems(in: view) + view.labelProblems + unmatchedNames.problems : []
    var found: [Problem] = pendingWork.overflow > 0 ? [full] : []
    found += labels + localContainers.unknownLabelProblems
    found += grants.problems(in: view)
    found += Problem.present([.kubernetesStale: kubernetesReport?.problem])
    if pendingWork.refusal.seconds > 0 {
      found.append(Problem(.recordUnreadable, pendingWork.refusal.problem))
    }
    let unreadable: [String] = documents.unreadable.sorted().prefix(8).map {
      "the \($0) cannot be read and is ignored here; run the same Weft version on all hosts"
    }
    let closed: [String] = documents.fallbacks.sorted().prefix(8).map {
      "the \($0) has a restriction of a newer Weft version, and allows nothing here; "
        + "upgrade this host"
    }
    return found + (unreadable + closed).coded(.recordUnreadable)
  }
}

// Label requests. In each, `ports` are the ports of a single container.
extension ClusterStateReplicator {
  /// Returns a newly attached container's identity. Values in the request override known ones.
  package func containerIdentity(
    for request: AttachRequest, at ports: [PortIndex]
  ) -> ContainerIdentity {
    var (labels, pod) = (request.labels ?? [:], request.pod)
    for known in ports.map({ containerIdentity(at: $0) }) {
      labels.merge(known.labels ?? [:]) { given, _ in given }
      pod = pod ?? known.pod
    }
    var identity = ContainerIdentity(labels: Labels.usable(labels), pod: pod)
    identity.declaration = ports.compactMap { containerIdentity(at: $0).declaration }.first
    return identity
  }

  package func labels(at ports: [PortIndex]) -> [String: String] {
    var labels: [String: String] = [:]
    for port in ports { labels.merge(containerIdentity(at: port).labels ?? [:]) { $1 } }
    return labels
  }

  /// Updates a container's labels and returns the resulting set.
  package func label(
    _ request: LabelRequest, at ports: [PortIndex], isDockerEndpoint: Bool,
    _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) -> [String: String] {
    if isDockerEndpoint || ports.contains(where: { containerIdentity(at: $0).pod != nil }) {
      throw .request(
        RequestValidationError(
          "that container's labels are managed by Docker or Kubernetes", field: "container",
          accepted: "them by `docker run --label`, `weft attach --label` or `kubectl label`"))
    }
    var labels: [String: String] = self.labels(at: ports)
    for key in request.remove { labels[key] = nil }
    labels.merge(request.labels) { $1 }
    do { try Labels.check(labels) } catch { throw .request(error) }
    for port in ports { outbox.emit(.identitySet(port, ContainerIdentity(labels: labels))) }
    return labels
  }
}
