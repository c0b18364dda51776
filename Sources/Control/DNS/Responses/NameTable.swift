// SPDX-License-Identifier: Apache-2.0

public import Inet

/// What holds for all names that are answered here.
public struct DNSZone: Hashable, Sendable {
  /// The domain of the containers' names.
  public var domain: DomainName
  /// Where containers get their addresses: those without a name are unknown here, and nobody else
  /// is asked about them.
  public var ranges: [IPv4Prefix]
  /// Nil if containers have no addresses of IPv6.
  public var ipv6Prefix: ClusterPrefix?
  /// Seconds for which an answer may be kept.
  public var timeToLive: UInt32
  /// Seconds for which it may be kept that a name does not exist.
  public var negativeTimeToLive: UInt32

  /// The domain `weave.local.`, which Weave has.
  public static let defaultDomain = DomainName(wire: [5] + "weave".utf8 + [5] + "local".utf8 + [0])

  /// Describes a zone.
  public init(
    domain: DomainName = DNSZone.defaultDomain, ranges: [IPv4Prefix] = [], timeToLive: UInt32 = 1,
    negativeTimeToLive: UInt32 = 1
  ) {
    self.domain = domain
    self.ranges = ranges
    self.timeToLive = timeToLive
    self.negativeTimeToLive = negativeTimeToLive
  }
}

/// All names at one moment, to be read from any thread while the next table is made.
///
/// A `NameRegistry` makes it. A copy costs nothing.
public struct NameTable: Sendable {
  /// What holds for all of them.
  public let zone: DNSZone
  /// Whether names that are not here do not exist; before that, they may only not be known yet.
  public internal(set) var isComplete = true
  /// Who hears which of them; whoever publishes the table knows.
  public var clients = DNSClientProfiles()
  /// Grows with each change.
  public private(set) var serial: UInt32 = 1
  /// What names have.
  private(set) var names: PackedNameTable
  /// What reverse names have; apart, as they are asked for less often.
  private(set) var pointers: PackedNameTable

  /// An empty table; `seed` is a secret that keeps others from choosing names that slow it down.
  init(_ zone: DNSZone, seed: UInt64) {
    self.zone = zone
    names = PackedNameTable(seed: seed)
    pointers = PackedNameTable(seed: seed)
  }

  /// Names that exist.
  public var count: Int { names.count }

  /// Addresses of one name, at most: more do not fit into any message.
  static let addressesMax = 4000

  mutating func set(_ name: DomainName, to record: NameRecord?) {
    names.set(NameKey(name), to: record)
    serial &+= 1
  }

  mutating func set(_ address: IPv4Address, to name: DomainName?) {
    pointers.set(NameKey(DomainName(reverse: address)), to: name.map { .pointer($0) })
    serial &+= 1
  }

  /// What a name or a reverse name has.
  func find(_ key: NameKey) -> PackedRecord? { names.find(key) ?? pointers.find(key) }

  /// The addresses of a name; nil if there is no such name.
  public func addresses(of name: DomainName) -> [IPv4Address]? {
    guard let record = names.find(NameKey(name)) else { return nil }
    guard record.kind == .addresses else { return [] }
    return (record.first..<record.first + record.count).map {
      IPv4Address(bits: UInt32(truncatingIfNeeded: record.words[$0]))
    }
  }

  /// The name of an address; nil if it has none.
  public func name(of address: IPv4Address) -> DomainName? {
    guard let record = pointers.find(NameKey(DomainName(reverse: address))), record.kind == .pointer
    else { return nil }
    return DomainName(
      wire: (0..<record.targetLength).map {
        UInt8(truncatingIfNeeded: record.words[record.first + $0 >> 3] >> UInt64(8 * ($0 & 7)))
      })
  }
}
