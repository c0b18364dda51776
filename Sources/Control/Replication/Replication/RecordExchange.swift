// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import Inet
internal import Logging
internal import Mesh
internal import Store

/// Merges, stores and gossips the replicated records.
struct RecordExchange {
  /// A Weft extension, unknown to Weave Net peers.
  static let channel = GossipChannel("weft-directory")
  /// The interval for persisting `Tombstones.clock`. A restart loses up to this much.
  private static let clockSeconds: Int = 3600

  private let dependencies: Dependencies
  private let name: PeerName
  private var log: ClusterAuditLog
  private(set) var documents: ReplicatedRecords
  /// Whether the stored policies are older than those that were enforced when weftd stopped.
  var arePoliciesOutdated: Bool = false
  /// Whether a peer has changed anything since `takeNews`.
  private var hasNews: Bool = false
  /// Seconds left to report an exceeded size limit in the status.
  private var overflow: Int = 0
  /// The last invalid-version error, and the seconds left to report it in the status.
  private var refusal: (problem: String, seconds: Int) = ("", 0)
  /// The monotonic time, in seconds, at which `Tombstones.clock` was 0.
  private var clockZero: Int = 0
  /// The last stored value of `Tombstones.clock`.
  private var storedClock: Int = 0

  init(name: PeerName, saved: SavedCluster, _ dependencies: Dependencies) {
    (self.name, self.dependencies) = (name, dependencies)
    log = ClusterAuditLog(dependencies.logger)
    documents = ReplicatedRecords(Array(saved.documents.values), clock: saved.clock)
    storedClock = documents.removals.clock
    clockZero = Int(dependencies.clock().seconds) - documents.removals.clock
  }

  /// Call every second.
  mutating func tick(at now: MeshInstant) {
    overflow = max(0, overflow - 1)
    refusal.seconds = max(0, refusal.seconds - 1)
    documents.removals.clock = Int(now.seconds) - clockZero
  }

  mutating func takeNews() -> Bool {
    defer { hasNews = false }
    return hasNews
  }

  /// Notes for the status that a record did not fit.
  mutating func recordOverflow() { overflow = 60 }

  // MARK: Gossip

  mutating func receive(_ message: GossipMessage, _ outbox: inout EventOutbox) {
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
    if arePoliciesOutdated, message.way != .broadcast,
      passed.contains(where: { $0.kind == .policy })
    {
      arePoliciesOutdated = false
      hasNews = true
    }
    // Peers further down the broadcast tree may lack records that we already have.
    sendGossip(message.way == .broadcast ? passed : news, to: message.onward, &outbox)
    guard !news.isEmpty else { return }
    store(news, &outbox)
    hasNews = true
  }

  /// Takes a `LimitedView`. Members agree on services and imports, so the last view decides.
  mutating func replaceRecords(by shown: [ReplicatedRecord], _ outbox: inout EventOutbox) {
    let keys = Set(shown.map(\.key))
    let gone = documents.all.filter { $1.kind != .host && $1.writer != name && !keys.contains($0) }
    let news: [ReplicatedRecord] = shown.filter { record in
      guard let known: ReplicatedRecord = documents.all[record.key] else { return true }
      return known.body != record.body && (known.writer != name || known.isRemoval)
    }
    guard !gone.isEmpty || !news.isEmpty else { return }
    outbox.save(drop(Array(gone.keys)))
    store(news.filter { documents.put($0) }, &outbox)
    hasNews = true
  }

  /// Merges a change to a host's record, or asks the host for the whole record by an empty unicast.
  private mutating func apply(_ difference: HostRecordDifference, _ outbox: inout EventOutbox) {
    let known: ReplicatedRecord? = documents.record(of: difference.writer)
    guard difference.version > known?.version ?? -1 else { return }
    guard let record = known.flatMap(difference.applied), record.hasPossibleVersion else {
      // The whole record would be refused again while the size limit is exceeded.
      guard overflow == 0 else { return }
      return outbox.send(.peers(.sendGossip(Self.channel, [], to: .peer(difference.writer))))
    }
    guard let kept = take(record, age: 0) else { return }
    store([kept], &outbox)
    hasNews = true
  }

  /// Merges a received record. Returns the record to persist, or nil if it was not accepted.
  private mutating func take(_ heard: ReplicatedRecord, age: Int?) -> ReplicatedRecord? {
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
      recordOverflow()
      if documents.leaveOut(one) { hasNews = true }
      return nil
    }
    log.record(one, after: known)
    return one
  }

  /// Reports a record with an invalid version. The sender stays connected, as it may only be
  /// relaying.
  private mutating func refuse(_ document: ReplicatedRecord) {
    let problem: String =
      "the \(document.key) of \(document.writer) has the invalid version \(document.version), and "
      + "is refused; run this version of Weft on all hosts, and then apply or remove it again"
    if refusal.seconds == 0 {
      dependencies.logger.warning("directory", metadata: ["problem": "\(problem)"])
    }
    refusal = (problem, 60)
  }

  /// Sends host records first, so that no policy denies a container that is not yet known.
  func sendGossip(
    _ some: [ReplicatedRecord], to audience: GossipRecipients, _ outbox: inout EventOutbox
  ) {
    for part in [some.filter { $0.kind == .host }, some.filter { $0.kind != .host }]
    where !part.isEmpty {
      let payload: [UInt8] = ReplicatedRecord.payload(part) { documents.removals.age(of: $0.key) }
      outbox.send(.peers(.sendGossip(Self.channel, payload, to: audience)))
    }
  }

  // MARK: Local changes

  /// Stores new versions of records, or none of them. The caller gossips the result.
  ///
  /// `hostRecord` is the decoded body of this host's record.
  mutating func write(
    _ kind: ReplicatedRecord.Kind, _ bodies: [String: String], as hostRecord: HostRecord? = nil,
    yields: Bool = false, expired: Set<String> = [], isLimited: Bool = false,
    _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) -> [ReplicatedRecord] {
    var drafts: [ReplicatedRecord] = bodies.sorted { $0.key < $1.key }
      .map { documents.draft(kind, $0, $1, by: name, wallClock: dependencies.wallClock()) }
    for index in drafts.indices where yields {
      drafts[index].version = documents.yieldingVersion(
        of: drafts[index].key, wallClock: dependencies.wallClock())
    }
    for index in drafts.indices where kind == .service && drafts[index].isRemoval {
      drafts[index].mark(asExpiry: expired.contains(drafts[index].name))
    }
    try check(drafts, of: kind, isLimited: isLimited)
    // Apply shrinking records first, so that every step fits the size limit.
    for draft in drafts.sorted(by: { documents.growth($0) < documents.growth($1) }) {
      log.record(draft, after: documents.all[draft.key])
      _ = documents.put(draft, as: hostRecord)
    }
    if kind == .policy { arePoliciesOutdated = false }
    store(drafts, &outbox)
    return drafts
  }

  private func check(
    _ drafts: [ReplicatedRecord], of kind: ReplicatedRecord.Kind, isLimited: Bool
  ) throws(ControlPlaneError) {
    if isLimited,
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
  }

  // MARK: The store

  /// Persists newly accepted records and evicts tombstones over the limit.
  private mutating func store(_ kept: [ReplicatedRecord], _ outbox: inout EventOutbox) {
    let surplus: [String] = documents.removals.takeSurplus()
    outbox.save(kept.map { StoreChange(.of(document: $0.key), $0.key, $0) } + drop(surplus))
  }

  /// Removes records from memory and returns the matching store deletions.
  private mutating func drop(_ keys: [String]) -> [StoreChange] {
    for key in keys { documents.drop(key) }
    return keys.map { StoreChange(.of(document: $0), $0, ReplicatedRecord?.none) }
  }

  /// The other hosts with a record that ends with them.
  var otherHosts: Set<PeerName> {
    Set(
      documents.all.values.filter { documents.endsWithWriter($0) && $0.writer != name }.map(
        \.writer))
  }

  /// Drops the records of some hosts, and the expired tombstones.
  mutating func sweep(hosts: Set<PeerName>, _ outbox: inout EventOutbox) {
    let gone: [String] = documents.all.filter {
      hosts.contains($1.writer) && documents.endsWithWriter($1)
    }.keys.sorted()
    var changes: [StoreChange] = drop(gone + documents.removals.expired)
    let clock: Int = documents.removals.clock
    if !documents.removals.isEmpty, clock - storedClock >= Self.clockSeconds {
      storedClock = clock
      changes.append(StoreChange(.clock, SavedCluster.clockName, clock))
    }
    if !changes.isEmpty { outbox.save(changes) }
  }

  /// Persists which hosts are down, so that the next daemon does not turn to their replicas.
  mutating func storeAvailability(in view: ClusterView, _ outbox: inout EventOutbox) {
    let changed: [ReplicatedRecord] = view.hostEntries.compactMap {
      documents.mark($0.peer, isDown: $0.availability > .resuming)
    }
    if !changed.isEmpty { store(changed, &outbox) }
  }

  // MARK: Reports

  var problems: [Problem] {
    let full = Problem(
      .clusterStateFull, "the cluster has too many policies, services or labels; remove some")
    var found: [Problem] = overflow > 0 ? [full] : []
    if refusal.seconds > 0 {
      found.append(Problem(.recordUnreadable, refusal.problem))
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
