// SPDX-License-Identifier: Apache-2.0

public import Inet

/// One mutation of the persistent state.
public enum StoreChange: Equatable, Sendable {
  /// Stores an encoded row of the IPAM ring; nil deletes it.
  case ring(key: String, [UInt8]?)
  /// Allocates an IP address to a holder, such as a container ID, replacing any previous holder.
  case held(IPv4Prefix, holder: String)
  /// Deletes an address allocation, if present.
  case released(IPv4Address)
  /// Replaces the list of peers to connect to.
  case targets(StoredPeerTargets)
  /// Adds a local DNS record.
  case named(StoredDNSRecord)
  /// Deletes a local DNS record, if present.
  case unnamed(StoredDNSRecord)
  /// Sets a DNS name's balancing policy or an address's weight.
  case rule(StoredDNSBalancingRule)
  /// Stores a JSON record; nil deletes it.
  case record(RecordKey, json: String?)
}

/// The key of a JSON record whose contents are opaque to the store.
public struct RecordKey: Hashable, Sendable {
  /// The record type, such as `service`.
  public let kind: String
  /// Unique among the records of one kind.
  public let name: String

  public init(kind: String, name: String) {
    self.kind = kind
    self.name = name
  }
}

/// The persisted peer addresses that the mesh connects to.
public struct StoredPeerTargets: Equatable, Sendable {
  /// The peer list from the configuration file when this was saved.
  public let configured: [String]
  /// The effective peer list, including changes made at run time.
  public let wanted: [String]

  public init(configured: [String], wanted: [String]) {
    self.configured = configured
    self.wanted = wanted
  }
}

/// The entire contents of a store.
public struct StoredState: Equatable, Sendable {
  /// The encoded rows of the IPAM ring, by key.
  public var ring: [String: [UInt8]] = [:]
  /// The IP address allocations, sorted by address.
  public var held: [StoredAllocation] = []
  /// The peers to connect to; empty if never saved.
  public var targets = StoredPeerTargets(configured: [], wanted: [])
  /// The local DNS records, sorted.
  public var names: [StoredDNSRecord] = []
  /// The DNS balancing rules, sorted.
  public var rules: [StoredDNSBalancingRule] = []
  /// The JSON of all records.
  public var records: [RecordKey: String] = [:]

  public init() {}
}

/// A persisted IPv4 address allocation.
public struct StoredAllocation: Equatable, Sendable {
  /// The address, with its subnet's prefix length.
  public let address: IPv4Prefix
  /// The owner: a container ID, `weft:expose`, or the address itself.
  public let holder: String

  public init(_ address: IPv4Prefix, holder: String) {
    self.address = address
    self.holder = holder
  }
}

extension StoreChange {
  /// The maximum length of a holder ID in bytes, enough for a path plus an interface name.
  public static let holderLengthMax = 4608
  /// The maximum length of a holder ID, row key or target, in bytes.
  static let textMax = holderLengthMax
  /// The maximum size of a ring row in bytes, enough for thousands of peer names.
  static let rowMax = 1 << 20
  /// The maximum size of a JSON record in bytes, enough for a large Kubernetes cluster.
  static let recordMax: Int = 64 << 20
  /// The maximum length of each target list.
  static let targetsMax = 4096

  /// Throws if a field is empty or exceeds its size limit.
  func check() throws(StoreError) {
    switch self {
    case .ring(let key, let row):
      try Self.check(key, "the key of a ring's row")
      guard row?.count ?? 0 <= Self.rowMax else {
        throw .invalid("a ring's row has at most \(Self.rowMax) bytes, not \(row?.count ?? 0)")
      }
    case .held(let address, let holder): try Self.check(holder, "the holder of \(address)")
    case .released: break
    case .targets(let targets):
      for list in [targets.configured, targets.wanted] {
        guard list.count <= Self.targetsMax else {
          throw .invalid("at most \(Self.targetsMax) peers can be kept, not \(list.count)")
        }
        for target in list { try Self.check(target, "a peer's address") }
      }
    case .named(let name), .unnamed(let name):
      try Self.check(name.hostname, "a container's name")
      try Self.check(name.container, "a container's identifier")
    case .rule(let rule): try Self.check(rule.hostname, "a name")
    case .record(let key, let json):
      try Self.check(key.kind, "the kind of a record")
      try Self.check(key.name, "the name of a \(key.kind)")
      if let json { try Self.check(json, "the record of a \(key.kind)", upTo: Self.recordMax) }
    }
  }

  private static func check(
    _ text: String, _ subject: String, upTo limit: Int = textMax
  ) throws(StoreError) {
    let count = text.utf8.count
    guard 1...limit ~= count else {
      throw .invalid("\(subject) has 1 to \(limit) bytes, not \(count)")
    }
  }

  /// The approximate memory footprint in bytes.
  var size: Int {
    switch self {
    case .released: 64
    case .ring(let key, let row): 64 + key.utf8.count + (row?.count ?? 0)
    case .held(_, let holder): 64 + holder.utf8.count
    case .targets(let targets):
      (targets.configured + targets.wanted).reduce(64) { $0 + 32 + $1.utf8.count }
    case .named(let name), .unnamed(let name):
      64 + name.hostname.utf8.count + name.container.utf8.count
    case .rule(let rule): 64 + rule.hostname.utf8.count
    case .record(let key, let json): 64 + key.name.utf8.count + (json?.utf8.count ?? 0)
    }
  }
}
