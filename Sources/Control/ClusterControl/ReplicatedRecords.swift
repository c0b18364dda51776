// SPDX-License-Identifier: Apache-2.0

internal import ControlTypes
internal import FoundationEssentials
internal import Inet
internal import Mesh
internal import Policy
internal import Reports
package import Store

/// One thing that all hosts know; the names of its fields are stored.
///
/// On the wire it is a line, `kind name version writer body`, so that only news cost decoding.
package struct ReplicatedRecord: Codable, Equatable {
  /// What its body is.
  package enum Kind: String, Codable {
    /// A `NetworkPolicy`, by its namespace and name.
    case policy
    /// The same, which only reports what it would refuse; hosts that do not know it pass it over.
    case reportOnly = "report-only-policy"
    /// A `BalancedService`, by its name.
    case service
    /// A `HostRecord`, by the name of its host.
    case host
  }

  /// The highest version; a removal may have one more, so that everything can be removed.
  static let versionMax: Int = 1 << 52
  /// The kind of a line that has the age of the removals after it in the place of a version.
  private static let ageKind: String = "age"

  let kind: Kind
  let name: String
  /// Milliseconds since 1970 by its writer's clock, and more than the version before.
  var version: Int
  let writer: PeerName
  /// JSON on one line; empty if it was removed.
  package let body: String
  /// When a removal was made, by this host's `Tombstones.clock`; it is not on the wire.
  var removedAt: Int?

  /// Whether it says that there is no such thing any more.
  var isRemoval: Bool { body.isEmpty }
  /// Whether a writer can have given it its version.
  var hasPossibleVersion: Bool { 0...Self.versionMax + (isRemoval ? 1 : 0) ~= version }
  /// What no other one has.
  var key: String { "\(kind.rawValue) \(name)" }
  /// About how many bytes it takes.
  var size: Int { 64 + name.utf8.count + body.utf8.count }

  /// Its bucket in the digest, which follows from the key alone.
  var bucket: UInt8 { keyHash.bucket }

  /// Stands for it in the digest.
  var hash: UInt64 {
    var hash: GossipHash = keyHash
    hash.add(UInt64(truncatingIfNeeded: version))
    hash.add(writer.bits)
    hash.add(bytes: body.utf8)
    return hash.value
  }

  private var keyHash: GossipHash {
    var hash = GossipHash()
    hash.add(bytes: key.utf8)
    return hash
  }

  /// Of two with one key every host keeps the same.
  func replaces(_ other: ReplicatedRecord) -> Bool {
    (version, writer, body) > (other.version, other.writer, other.body)
  }

  /// Nil if it was removed, or cannot be read.
  func value<Value: Decodable>(_ type: Value.Type) -> Value? {
    try? JSONCoding.decode(type, from: Data(body.utf8))
  }

  /// The body for a value; one that cannot be written is unreadable, and no removal.
  package static func body(_ value: some Encodable) -> String {
    (try? JSONCoding.compact(value)).map { String(decoding: $0, as: UTF8.self) } ?? "null"
  }

  /// One message; it tells for how many seconds removals have been known, as far as `age` does.
  static func payload(
    _ documents: [ReplicatedRecord], age: (ReplicatedRecord) -> Int? = { _ in nil }
  ) -> [UInt8] {
    var (lines, aged): ([String], [Int: [String]]) = ([], [:])
    for one in documents {
      let line: String = "\(one.key) \(one.version) \(one.writer) \(one.body)\n"
      guard one.isRemoval, let seconds = age(one) else {
        lines.append(line)
        continue
      }
      aged[seconds, default: ["\(ageKind) - \(seconds) \(one.writer) \n"]].append(line)
    }
    return Array((lines + aged.sorted { $0.key < $1.key }.flatMap(\.value)).joined().utf8)
  }

  /// Those of a message, without kinds of later versions; nil if it is none.
  static func read(_ payload: [UInt8]) -> [ReplicatedRecord]? {
    read(withAges: payload)?.map(\.document)
  }

  /// The same, each with the age that is told of it.
  static func read(withAges payload: [UInt8]) -> [(document: ReplicatedRecord, age: Int?)]? {
    var documents: [(document: ReplicatedRecord, age: Int?)] = []
    var (age, rest): (Int?, ArraySlice<UInt8>) = (nil, payload[...])
    while let end = rest.firstIndex(of: UInt8(ascii: "\n")) {
      let words = rest[..<end]
        .split(separator: UInt8(ascii: " "), maxSplits: 4, omittingEmptySubsequences: false)
        .map { String(decoding: $0, as: UTF8.self) }
      rest = rest[(end + 1)...]
      guard words.count == 5, 1...512 ~= words[1].utf8.count,
        words[1].utf8.allSatisfy({ 0x21...0x7E ~= $0 }), let version = Int(words[2]), version >= 0,
        let writer = PeerName(words[3])
      else { return nil }
      if words[0] == ageKind { age = min(version, Tombstones.ageMax) }
      guard let kind = Kind(rawValue: words[0]) else { continue }
      guard kind != .host || words[1] == "\(writer)" else { return nil }
      let one = ReplicatedRecord(
        kind: kind, name: words[1], version: version, writer: writer, body: words[4])
      documents.append((one, one.isRemoval ? age : nil))
    }
    return rest.isEmpty ? documents : nil
  }
}

/// The newest of each document, and what they say.
struct ReplicatedRecords {
  /// Bytes of all policies and services.
  static let ruleSizeMax: Int = 4 << 20
  /// Bytes of policies that only report, which may not take the room of one that is in force.
  static let reportOnlySizeMax: Int = 1 << 20
  /// Bytes of all rosters: 300 hosts with 110 containers of 500 bytes.
  static let hostRecordSizeMax: Int = 16 << 20
  /// Bytes of the rosters that are told at once; with all other documents and an answer about names
  /// they fit into what may wait for a neighbour.
  static let sentHostRecordSizeMax: Int = 6 << 20

  /// By key.
  private(set) var all: [String: ReplicatedRecord] = [:]
  private(set) var policies: [String: NetworkPolicy] = [:]
  private(set) var reportOnlyPolicies: [String: NetworkPolicy] = [:]
  private(set) var services: [String: BalancedService] = [:]
  private(set) var hostRecords: [PeerName: HostRecord] = [:]
  /// The keys of those that are kept and passed on, and mean nothing here.
  private(set) var unreadable: Set<String> = []
  /// The keys of policies that have no effect, as a later version of them found no room.
  private var superseded: Set<String> = []
  /// Which of them say that a policy or service is gone.
  var removals = Tombstones()
  /// The digest of all but rosters.
  private var ruleDigest = GossipDigest()
  /// The same without removals, and with a mark in each bucket: a host that has few removals
  /// differs from it everywhere, and so is told all of them.
  private var crowdedDigest: GossipDigest = (UInt8.min...UInt8.max)
    .reduce(into: GossipDigest()) { $0.insert(1, into: $1) }
  /// What each host's roster adds to that.
  private var hostRecordHashes: [PeerName: (hash: UInt64, bucket: UInt8)] = [:]
  /// Bytes that are left by `ReplicatedRecord.Kind.account`.
  private var room: [ReplicatedRecord.Kind: Int] = [
    .host: hostRecordSizeMax, .policy: ruleSizeMax, .reportOnly: reportOnlySizeMax,
  ]

  /// Begins with what was stored.
  ///
  /// One with an impossible version still holds, but gives way to any other of its name.
  init(_ stored: [ReplicatedRecord] = [], clock: Int = 0) {
    let known = stored.map { one in
      var one = one
      if !one.hasPossibleVersion { one.version = 0 }
      one.removedAt = one.removedAt.flatMap { -Tombstones.ageMax...1 << 32 ~= $0 ? $0 : nil }
      return one
    }
    removals.clock = max(clock, known.compactMap(\.removedAt).max() ?? 0)
    for var one in known.sorted(by: { ($0.version, $0.name) < ($1.version, $1.name) }) {
      // Earlier versions stored no time.
      one.removedAt = one.removedAt ?? 0
      if !put(one), one.kind == .policy { superseded.insert(one.key) }
    }
  }

  /// Whether there are policies that have no effect here.
  var lacksPolicies: Bool {
    !superseded.isEmpty || unreadable.contains { all[$0]?.kind == .policy }
  }

  /// The digest of all policies and services, and of the rosters of some hosts.
  func digest(withHosts isReported: (PeerName) -> Bool) -> GossipDigest {
    var digest: GossipDigest = removals.isCrowded ? crowdedDigest : ruleDigest
    for (host, one) in hostRecordHashes where isReported(host) {
      digest.insert(one.hash, into: one.bucket)
    }
    return digest
  }

  /// Those of these documents that an audience lacks, by key.
  ///
  /// Of too many rosters, those from a bucket on that `turn` chooses: the others come next time.
  func lacked(
    by audience: GossipRecipients, withHosts isReported: (PeerName) -> Bool, turn: UInt8
  )
    -> [ReplicatedRecord]
  {
    var lastEmitted: [ReplicatedRecord] = all.values.filter {
      ($0.kind != .host || isReported($0.writer)) && audience.lacks($0.bucket)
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

  /// Whether it is newer than what is known.
  func isNew(_ document: ReplicatedRecord) -> Bool {
    all[document.key].map(document.replaces) ?? true
  }

  /// The next version of a document; `wallClock` is in seconds since 1970.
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

  /// Bytes that a document takes of the room of its kind.
  private static func weight(_ document: ReplicatedRecord?) -> Int {
    guard let document, document.kind == .host || !document.isRemoval else { return 0 }
    return document.size
  }

  /// Bytes that a document takes more than the one that it replaces.
  func growth(_ document: ReplicatedRecord) -> Int {
    Self.weight(document) - Self.weight(all[document.key])
  }

  /// Bytes that are left for a kind.
  func room(for kind: ReplicatedRecord.Kind) -> Int { room[kind.account, default: 0] }

  /// Keeps a document; false if there is no room, which changes nothing.
  mutating func put(_ document: ReplicatedRecord) -> Bool {
    guard growth(document) <= room(for: document.kind) else { return false }
    let key: String = document.key
    drop(key)
    all[key] = document
    if document.kind == .host {
      hostRecordHashes[document.writer] = (document.hash, document.bucket)
    } else {
      let (hash, bucket): (UInt64, UInt8) = (document.hash, document.bucket)
      ruleDigest.insert(hash, into: bucket)
      if !document.isRemoval { crowdedDigest.insert(hash, into: bucket) }
    }
    room[document.kind.account, default: 0] -= Self.weight(document)
    if !document.isRemoval {
      if !decodeBody(document) { unreadable.insert(key) }
    } else if document.kind != .host {
      removals.add(key, size: document.size, at: document.removedAt ?? removals.clock)
    }
    return true
  }

  /// Takes a policy out of effect whose next version found no room, as it may admit too much.
  ///
  /// Returns whether there was one.
  mutating func leaveOut(_ document: ReplicatedRecord) -> Bool {
    guard document.kind == .policy, policies.removeValue(forKey: document.name) != nil else {
      return false
    }
    superseded.insert(document.key)
    return true
  }

  /// Forgets a document without a trace.
  mutating func drop(_ key: String) {
    superseded.remove(key)
    guard let document = all.removeValue(forKey: key) else { return }
    room[document.kind.account, default: 0] += Self.weight(document)
    if document.kind == .host {
      hostRecordHashes[document.writer] = nil
    } else {
      let (hash, bucket): (UInt64, UInt8) = (document.hash, document.bucket)
      ruleDigest.remove(hash, from: bucket)
      if !document.isRemoval { crowdedDigest.remove(hash, from: bucket) }
    }
    unreadable.remove(key)
    removals.remove(key)
    switch document.kind {
    case .policy: policies[document.name] = nil
    case .reportOnly: reportOnlyPolicies[document.name] = nil
    case .service: services[document.name] = nil
    case .host: hostRecords[document.writer] = nil
    }
  }

  private mutating func decodeBody(_ document: ReplicatedRecord) -> Bool {
    switch document.kind {
    case .policy:
      guard let policy = document.value(NetworkPolicy.self), policy.fullName == document.name
      else { return false }
      policies[document.name] = policy
    case .reportOnly:
      guard let policy = document.value(NetworkPolicy.self), policy.fullName == document.name
      else { return false }
      reportOnlyPolicies[document.name] = policy
    case .service:
      guard let service = document.value(BalancedService.self), service.name == document.name,
        service.prefix != nil, (try? service.validate()) != nil
      else { return false }
      services[document.name] = service
    case .host:
      guard let hostRecord = document.value(HostRecord.self) else { return false }
      hostRecords[document.writer] = hostRecord
    }
    return true
  }
}

extension ReplicatedRecord.Kind {
  /// The kind whose room it takes.
  fileprivate var account: ReplicatedRecord.Kind { self == .service ? .policy : self }
}

extension StoreRecordKind {
  /// That of the `ReplicatedRecord` with a key.
  static func of(document key: String) -> StoreRecordKind {
    key.hasPrefix("\(ReplicatedRecord.Kind.reportOnly.rawValue) ") ? .reportOnlyPolicy : .document
  }
}

extension RecordKey {
  /// Whether policies are in its record.
  package var isOfPolicies: Bool {
    [.kubernetes, .pod, .namespace, .clusterPolicy].contains(StoreRecordKind(rawValue: kind))
      || kind == StoreRecordKind.document.rawValue
        && name.hasPrefix("\(ReplicatedRecord.Kind.policy.rawValue) ")
  }
}
