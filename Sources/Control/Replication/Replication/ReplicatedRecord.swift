// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import FoundationEssentials
internal import Inet
internal import Mesh
internal import Store

/// A versioned entry of the replicated cluster state. The field names are persisted.
///
/// The wire format is one line, `kind name version writer body`, so only new bodies need decoding.
package struct ReplicatedRecord: Codable, Equatable {
  package enum Kind: String, Codable {
    /// A `NetworkPolicy`, named `namespace/name`.
    case policy
    /// A policy that only reports what it would deny. Older hosts ignore this kind.
    case reportOnly = "report-only-policy"
    /// A `BalancedService`.
    case service
    /// An `ImportRecord`. Older hosts ignore this kind.
    case `import`
    /// A `HostRecord`, named after its peer.
    case host
  }

  /// A tombstone may exceed this version by one, so that every record can be deleted.
  static let versionMax: Int = 1 << 52
  /// A pseudo-record whose version field holds the age of the tombstones that follow it.
  private static let ageKind: String = "age"
  /// A removed service leaves a record without a body, its tombstone. The tombstone's version ends
  /// in 999 if the service has expired, and in other digits if a user has deleted it. The version
  /// carries this mark because older hosts would not relay an additional field.
  private static let expiryDigits: Int = 999

  let kind: Kind
  let name: String
  /// The writer's Unix time in milliseconds, raised if needed to exceed the previous version.
  var version: Int
  let writer: PeerName
  /// Single-line JSON; empty for a tombstone.
  package let body: String
  /// The deletion time on the local `Tombstones.clock`. Not sent to peers.
  var removedAt: Int?
  /// True for the record of a host that was not serving when last seen. Not sent to peers.
  var isDown: Bool?

  /// Whether the record is a tombstone.
  var isRemoval: Bool { body.isEmpty }
  /// Whether the record is the tombstone of a service that has not merely expired.
  var isDeletion: Bool { isRemoval && version % 1000 != Self.expiryDigits }
  /// Whether the version is in the valid range.
  var hasPossibleVersion: Bool { 0...Self.versionMax + (isRemoval ? 1 : 0) ~= version }
  var key: String { "\(kind.rawValue) \(name)" }
  /// The approximate size in bytes.
  var size: Int { 64 + name.utf8.count + body.utf8.count }

  /// The gossip digest bucket, which depends only on the key.
  var bucket: UInt8 { keyHash.bucket }

  /// The record's hash in the gossip digest.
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

  /// Raises the version of a service's tombstone as little as `isDeletion` needs.
  mutating func mark(asExpiry isExpiry: Bool) {
    if isExpiry {
      version += Self.expiryDigits - version % 1000
    } else if !isDeletion {
      version += 1
    }
  }

  /// Last-writer-wins ordering, with a tie-break that all hosts agree on.
  func replaces(_ other: ReplicatedRecord) -> Bool {
    (version, writer, body) > (other.version, other.writer, other.body)
  }

  /// Decodes the body. Returns nil for a tombstone or an invalid body.
  func value<Value: RecordValue>(_ type: Value.Type) -> Value? { envelope(of: type)?.value }

  func envelope<Value: RecordValue>(of type: Value.Type) -> RecordEnvelope<Value>? {
    try? JSONCoding.decodeLeniently(RecordEnvelope<Value>.self, from: Data(body.utf8))
  }

  /// Encodes a record body. A failure yields `null`, so that it is not mistaken for a tombstone.
  package static func body(_ value: some Encodable) -> String {
    var content: any Encodable = value
    if let record = value as? any RecordValue { content = record.envelope }
    guard let json: Data = try? JSONCoding.compact(content) else { return "null" }
    return String(decoding: json, as: UTF8.self)
  }

  /// Encodes records as a gossip message. `age` supplies tombstone ages in seconds.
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

  /// Parses a gossip message and its tombstone ages, skipping unknown kinds. Nil if malformed.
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

extension StoreRecordKind {
  /// Returns the store kind for a `ReplicatedRecord` key.
  static func of(document key: String) -> StoreRecordKind {
    switch ReplicatedRecord.Kind(rawValue: String(key.prefix { $0 != " " })) {
    case .reportOnly: .reportOnlyPolicy
    case .import: .import
    default: .document
    }
  }
}

extension RecordKey {
  /// Whether the stored record affects policy enforcement.
  var isOfPolicies: Bool {
    [.kubernetes, .pod, .namespace, .clusterPolicy].contains(StoreRecordKind(rawValue: kind))
      || kind == StoreRecordKind.document.rawValue
        && name.hasPrefix("\(ReplicatedRecord.Kind.policy.rawValue) ")
  }
}
