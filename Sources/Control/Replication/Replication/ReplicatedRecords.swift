// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Mesh
internal import Policy
internal import ServiceAPI

/// The latest version of each replicated record, with its decoded value.
struct ReplicatedRecords {
  /// The limit for all policies and services, in bytes.
  static let ruleSizeMax: Int = 4 << 20
  /// A separate byte limit for report-only policies, so that they cannot displace enforced ones.
  static let reportOnlySizeMax: Int = 1 << 20
  /// The byte limit for host records: 300 hosts with 110 containers of 500 bytes each.
  static let hostRecordSizeMax: Int = 16 << 20
  /// The bytes of host records sent at once. Together with all other records and a DNS state
  /// message, this fits a neighbour's send queue.
  static let sentHostRecordSizeMax: Int = 6 << 20

  /// Every record, including tombstones, by `ReplicatedRecord.key`.
  private(set) var all: [String: ReplicatedRecord] = [:]
  private(set) var policies: [String: NetworkPolicy] = [:]
  private(set) var reportOnlyPolicies: [String: NetworkPolicy] = [:]
  private(set) var services = ShardedDictionary<String, BalancedService>()
  /// The names of the `services` that files have declared.
  private(set) var servicesOfFiles: Set<String> = []
  private(set) var imports: [String: ImportRecord] = [:]
  private(set) var hostRecords: [PeerName: HostRecord] = [:]
  /// The hosts that were not serving when last seen (`ReplicatedRecord.isDown`).
  private(set) var downHosts: Set<PeerName> = []
  /// The hosts whose containers declare services or policies with labels.
  private(set) var labelledHosts: Set<PeerName> = []
  /// Keys of records that cannot be decoded here. They are still stored and relayed.
  private(set) var unreadable: Set<String> = []
  /// Keys of records with an unknown restriction, of which only `RecordValue.fallback` applies.
  private(set) var fallbacks: Set<String> = []
  /// Keys of policies that are disabled because their newer version did not fit.
  private var superseded: Set<String> = []
  var removals = Tombstones()
  /// The digest of all records except host records.
  private var ruleDigest = GossipDigest()
  /// `ruleDigest` without tombstones and with a sentinel in each bucket. It differs in every bucket
  /// from that of a host with few tombstones, which is therefore sent all of them.
  private var crowdedDigest: GossipDigest = (UInt8.min...UInt8.max)
    .reduce(into: GossipDigest()) { $0.insert(1, into: $1) }
  /// Each host record's contribution to the digest.
  private var hostRecordHashes: [PeerName: (hash: UInt64, bucket: UInt8)] = [:]
  /// The remaining quota of each record kind, in bytes. Services and imports count as policies.
  private var room: [ReplicatedRecord.Kind: Int] = [
    .host: hostRecordSizeMax, .policy: ruleSizeMax, .reportOnly: reportOnlySizeMax,
  ]

  /// Loads stored records. A record with an invalid version stays in effect, but loses to any
  /// update.
  init(_ stored: [ReplicatedRecord] = [], clock: Int = 0) {
    let known = stored.map { one in
      var one = one
      if !one.hasPossibleVersion { one.version = 0 }
      one.removedAt = one.removedAt.flatMap { -Tombstones.ageMax...1 << 32 ~= $0 ? $0 : nil }
      return one
    }
    removals.clock = max(clock, known.compactMap(\.removedAt).max() ?? 0)
    for var one in known.sorted(by: { ($0.version, $0.name) < ($1.version, $1.name) }) {
      // Older versions stored no deletion time.
      one.removedAt = one.removedAt ?? 0
      if !put(one), one.kind == .policy { superseded.insert(one.key) }
    }
  }

  /// Whether any policy is not enforced because it is unreadable or did not fit.
  var lacksPolicies: Bool {
    !superseded.isEmpty || unreadable.contains { all[$0]?.kind == .policy }
  }

  /// Whether a record lasts only as long as its writer.
  func endsWithWriter(_ record: ReplicatedRecord) -> Bool {
    record.kind == .host || record.kind == .import && imports[record.name]?.isEphemeral == true
  }

  var ephemeralImports: [ReplicatedRecord] {
    imports.filter { $1.isEphemeral == true }.keys.compactMap {
      all["\(ReplicatedRecord.Kind.import.rawValue) \($0)"]
    }
  }

  /// Returns the digest of the records, without those that end with a host that is not reported.
  func digest(withHosts isReported: (PeerName) -> Bool) -> GossipDigest {
    var digest: GossipDigest = removals.isCrowded ? crowdedDigest : ruleDigest
    for (host, one) in hostRecordHashes where isReported(host) {
      digest.insert(one.hash, into: one.bucket)
    }
    for one in ephemeralImports where !isReported(one.writer) {
      digest.remove(one.hash, from: one.bucket)
    }
    return digest
  }

  /// Returns the records that the recipients lack, sorted by key.
  ///
  /// If the host records exceed `sentHostRecordSizeMax`, `turn` selects the first bucket to send,
  /// and later rounds send the rest.
  func lacked(
    by audience: GossipRecipients, withHosts isReported: (PeerName) -> Bool, turn: UInt8
  )
    -> [ReplicatedRecord]
  {
    var lastEmitted: [ReplicatedRecord] = all.values.filter {
      (!endsWithWriter($0) || isReported($0.writer)) && audience.lacks($0.bucket)
    }
    var hostRecords: [ReplicatedRecord] = lastEmitted.filter { $0.kind == .host }
    var size: Int = hostRecords.reduce(0) { $0 + $1.size }
    if size > Self.sentHostRecordSizeMax {
      hostRecords.sort { ($0.bucket &- turn, $0.name) < ($1.bucket &- turn, $1.name) }
      while size > Self.sentHostRecordSizeMax, let last = hostRecords.popLast() {
        size -= last.size
      }
      lastEmitted = hostRecords + lastEmitted.filter { $0.kind != .host }
    }
    return lastEmitted.map { ($0.key, $0) }.sorted { $0.0 < $1.0 }.map(\.1)
  }

  /// Returns the services with published ports that another host wrote last.
  func publishedServices(notWrittenBy host: PeerName) -> Set<String> {
    let names: [String] = services.filter { !$0.publish.isEmpty }.map(\.name)
    return Set(
      names.filter { all["\(ReplicatedRecord.Kind.service.rawValue) \($0)"]?.writer != host })
  }

  /// Returns a host's record, which may be a tombstone.
  func record(of host: PeerName) -> ReplicatedRecord? { all[Self.key(of: host)] }

  /// Returns the cached gossip hash of a host's record. Hashing a large record again is slow.
  func hashOfRecord(of host: PeerName) -> UInt64? { hostRecordHashes[host]?.hash }

  private static func key(of host: PeerName) -> String {
    "\(ReplicatedRecord.Kind.host.rawValue) \(host)"
  }

  func isNew(_ document: ReplicatedRecord) -> Bool {
    all[document.key].map(document.replaces) ?? true
  }

  /// Builds the next version of a record. `wallClock` is Unix time in seconds.
  func draft(
    _ kind: ReplicatedRecord.Kind, _ name: String, _ body: String, by writer: PeerName,
    wallClock: Int
  ) -> ReplicatedRecord {
    let last: Int = all["\(kind.rawValue) \(name)"]?.version ?? 0
    let time: Int = min(max(0, wallClock), ReplicatedRecord.versionMax / 2000) * 1000
    return ReplicatedRecord(
      kind: kind, name: name, version: max(last + 1, time), writer: writer, body: body,
      removedAt: body.isEmpty && kind != .host ? removals.clock : nil)
  }

  /// Returns a version that replaces only the record that this host knows, and no later change.
  ///
  /// First versions fall with time, so the oldest of several hosts' records wins.
  func yieldingVersion(of key: String, wallClock: Int) -> Int {
    all[key].map { $0.version + 1 } ?? max(1, 1 << 33 - max(0, wallClock))
  }

  /// Returns the bytes that a record counts against its kind's quota.
  private static func weight(_ document: ReplicatedRecord?) -> Int {
    guard let document, document.kind == .host || !document.isRemoval else { return 0 }
    return document.size
  }

  /// Returns the size increase in bytes over the current version of the record.
  func growth(_ document: ReplicatedRecord) -> Int {
    Self.weight(document) - Self.weight(all[document.key])
  }

  /// Returns the remaining quota for a record kind, in bytes.
  func room(for kind: ReplicatedRecord.Kind) -> Int { room[kind.account, default: 0] }

  /// Inserts or replaces a record. Returns false, changing nothing, if the quota would be exceeded.
  ///
  /// `hostRecord` is the decoded body, if the caller has it.
  mutating func put(_ document: ReplicatedRecord, as hostRecord: HostRecord? = nil) -> Bool {
    guard growth(document) <= room(for: document.kind) else { return false }
    let key: String = document.key
    drop(key)
    all[key] = document
    if document.kind == .host {
      hostRecordHashes[document.writer] = (document.hash, document.bucket)
      if document.isDown == true { downHosts.insert(document.writer) }
    } else {
      let (hash, bucket): (UInt64, UInt8) = (document.hash, document.bucket)
      ruleDigest.insert(hash, into: bucket)
      if !document.isRemoval { crowdedDigest.insert(hash, into: bucket) }
    }
    room[document.kind.account, default: 0] -= Self.weight(document)
    if let hostRecord {
      hostRecords[document.writer] = hostRecord
    } else if !document.isRemoval {
      if !decodeBody(document) {
        unreadable.insert(key)
        fallbacks.remove(key)
      }
    } else if document.kind != .host {
      removals.add(key, size: document.size, at: document.removedAt ?? removals.clock)
    }
    if document.kind == .host, hostRecords[document.writer]?.labels?.isActive == true {
      labelledHosts.insert(document.writer)
    }
    return true
  }

  /// Notes whether a host is down. Returns its record if that has to be stored again.
  mutating func mark(_ host: PeerName, isDown: Bool) -> ReplicatedRecord? {
    guard downHosts.contains(host) != isDown else { return nil }
    downHosts.formSymmetricDifference([host])
    let key: String = Self.key(of: host)
    all[key]?.isDown = isDown ? true : nil
    return all[key]
  }

  /// Disables a policy whose update did not fit, as the old version may be too permissive. Returns
  /// whether it was active.
  mutating func leaveOut(_ document: ReplicatedRecord) -> Bool {
    guard document.kind == .policy, policies.removeValue(forKey: document.name) != nil else {
      return false
    }
    superseded.insert(document.key)
    return true
  }

  /// Removes a record without leaving a tombstone.
  mutating func drop(_ key: String) {
    superseded.remove(key)
    guard let document = all.removeValue(forKey: key) else { return }
    room[document.kind.account, default: 0] += Self.weight(document)
    if document.kind == .host {
      hostRecordHashes[document.writer] = nil
      downHosts.remove(document.writer)
      labelledHosts.remove(document.writer)
    } else {
      let (hash, bucket): (UInt64, UInt8) = (document.hash, document.bucket)
      ruleDigest.remove(hash, from: bucket)
      if !document.isRemoval { crowdedDigest.remove(hash, from: bucket) }
    }
    unreadable.remove(key)
    fallbacks.remove(key)
    removals.remove(key)
    switch document.kind {
    case .policy: policies[document.name] = nil
    case .reportOnly: reportOnlyPolicies[document.name] = nil
    case .service:
      services[document.name] = nil
      servicesOfFiles.remove(document.name)
    case .import: imports[document.name] = nil
    case .host: hostRecords[document.writer] = nil
    }
  }

  private mutating func decode<Value: RecordValue>(
    _ type: Value.Type, in document: ReplicatedRecord
  ) -> Value? {
    let envelope: RecordEnvelope<Value>? = document.envelope(of: type)
    if envelope?.isFallback == true { fallbacks.insert(document.key) }
    return envelope?.value
  }

  private mutating func decodeBody(_ document: ReplicatedRecord) -> Bool {
    switch document.kind {
    case .policy:
      guard let policy = decode(NetworkPolicy.self, in: document), policy.fullName == document.name
      else { return false }
      policies[document.name] = policy
    case .reportOnly:
      guard let policy = decode(NetworkPolicy.self, in: document), policy.fullName == document.name
      else { return false }
      reportOnlyPolicies[document.name] = policy
    case .service:
      guard let service = decode(BalancedService.self, in: document), service.name == document.name,
        service.prefix != nil, (try? service.validate()) != nil
      else { return false }
      services[document.name] = service.fromRecord
      if service.isRecordOfFiles { servicesOfFiles.insert(document.name) }
    case .import:
      guard let record = decode(ImportRecord.self, in: document),
        record.recordName == document.name,
        record.host == document.writer, record.isValid
      else { return false }
      imports[document.name] = record
    case .host:
      guard let hostRecord = decode(HostRecord.self, in: document) else { return false }
      hostRecords[document.writer] = hostRecord
    }
    return true
  }
}

extension ReplicatedRecord.Kind {
  /// The kind whose size quota this kind uses.
  fileprivate var account: ReplicatedRecord.Kind {
    self == .service || self == .import ? .policy : self
  }
}
