// SPDX-License-Identifier: Apache-2.0

public import Inet

/// One change of what a store holds.
public enum StoreChange: Equatable, Sendable {
  /// A row of the address ring, as its owner encodes it; nil: there is no such row any more.
  case ring(key: String, [UInt8]?)
  /// An address with its subnet's prefix length is held, by a container's identifier, by
  /// `weft:expose`, or by itself; whoever held it before does so no more.
  case held(IPv4Prefix, holder: String)
  /// Nobody holds the address any more; nothing happens if nobody did.
  case released(IPv4Address)
  /// Whom the mesh is to be connected with; replaces the last.
  case targets(StoredTargets)
  /// A container of this host has a name for an address.
  case named(StoredName)
  /// It has it no more; nothing happens if it had not.
  case unnamed(StoredName)
  /// How a name is balanced, or how much one of its addresses counts; replaces the last.
  case rule(StoredDNSRule)
  /// Nothing is said of that any more.
  case noRule(hostname: String, address: IPv4Address?)
  /// A record as its owner writes it; nil: there is no such record any more.
  case record(RecordKey, json: String?)
}

/// By what a record is kept: a text in JSON that only its owner understands.
public struct RecordKey: Hashable, Sendable {
  /// What it is about, such as `service`.
  public let kind: String
  /// Tells it from others of its kind.
  public let name: String

  /// Names a record.
  public init(kind: String, name: String) {
    self.kind = kind
    self.name = name
  }
}

/// Whom the mesh is to be connected with.
public struct StoredTargets: Equatable, Sendable {
  /// What the configuration said, in its order.
  public let configured: [String]
  /// What holds since then, as it was typed.
  public let wanted: [String]

  /// Pairs what was configured with what holds.
  public init(configured: [String], wanted: [String]) {
    self.configured = configured
    self.wanted = wanted
  }
}

/// All that a store holds.
public struct StoredState: Equatable, Sendable {
  /// The address ring's rows by their keys.
  public var ring: [String: [UInt8]] = [:]
  /// Addresses that are held, in their order.
  public var held: [StoredAllocation] = []
  /// Whom the mesh is to be connected with; empty lists until that was stored.
  public var targets = StoredTargets(configured: [], wanted: [])
  /// The names of this host's containers, in their order.
  public var names: [StoredName] = []
  /// How names are balanced, in their order.
  public var rules: [StoredDNSRule] = []
  /// The JSON of all records.
  public var records: [RecordKey: String] = [:]

  /// What a new store holds: nothing.
  public init() {}
}

/// An address with its holder.
public struct StoredAllocation: Equatable, Sendable {
  /// The address, with its subnet's prefix length.
  public let address: IPv4Prefix
  /// A container's identifier, `weft:expose`, or the address itself.
  public let holder: String

  /// Pairs an address with its holder.
  public init(_ address: IPv4Prefix, holder: String) {
    self.address = address
    self.holder = holder
  }
}

extension StoreChange {
  /// Bytes of a holder: the longest path, with the name of an interface.
  public static let holderLengthMax = 4608
  /// Bytes of a holder, of a row's key, and of a target.
  static let textMax = holderLengthMax
  /// Bytes of a row of the ring: some thousand names of peers.
  static let rowMax = 1 << 20
  /// Bytes of a record: what is known of a large cluster of Kubernetes.
  static let recordMax: Int = 64 << 20
  /// Targets that are configured, and that are wanted.
  static let targetsMax = 4096

  /// Refuses what no store takes.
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
    case .noRule(let hostname, _): try Self.check(hostname, "a name")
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

  /// About how many bytes it takes in memory.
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
    case .noRule(let hostname, _): 64 + hostname.utf8.count
    case .record(let key, let json): 64 + key.name.utf8.count + (json?.utf8.count ?? 0)
    }
  }
}
