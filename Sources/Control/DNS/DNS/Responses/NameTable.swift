// SPDX-License-Identifier: Apache-2.0

import Synchronization
public import Inet

/// The settings of the DNS zone that holds container names.
public struct DNSZone: Hashable, Sendable {
  public var domain: DomainName
  /// The container address ranges. PTR queries within them are never forwarded.
  public var ranges: [IPv4Prefix]
  /// The IPv6 prefix of container addresses, or nil without IPv6.
  public var ipv6Prefix: ContainerIPv6Prefix?
  /// The TTL of records, in seconds.
  public var timeToLive: UInt32
  /// The TTL of negative responses, in seconds.
  public var negativeTimeToLive: UInt32

  /// `weave.local.`, as in Weave Net.
  public static let defaultDomain = DomainName(wire: [5] + "weave".utf8 + [5] + "local".utf8 + [0])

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

/// A copy-on-write snapshot of all DNS records, built by `NameRegistry` and readable from any
/// thread.
public struct NameTable: Sendable {
  public var zone: DNSZone
  /// Whether the initial sync has ended, so that missing names can get NXDOMAIN.
  public internal(set) var isComplete = true
  /// Per-client visibility and forwarding settings, set by the table's publisher.
  public var clients = DNSClientProfiles()
  /// The SOA serial, incremented on every change.
  public private(set) var serial: UInt32 = 1
  /// The address records.
  private(set) var names: PackedNameTable
  /// The PTR records, stored separately because they are queried less often.
  private(set) var pointers: PackedNameTable
  /// The PTR records of runtimes' containers, for clients that share a Docker network with them.
  private var networkPointers: PackedNameTable
  /// The addresses of `tasks.NAME`, under `NAME`, where they differ from those of `NAME` itself.
  private var members: PackedNameTable
  /// The virtual IP of the service that each container with `weft.service` is a replica of.
  var serviceOfReplica: [IPv4Address: IPv4Address] = [:]
  /// Shared by all snapshots.
  private let usage = Usage()

  private final class Usage: Sendable { let hasAnsweredMembers = Atomic<Bool>(false) }

  /// Creates an empty table. The secret `seed` protects against hash flooding.
  init(_ zone: DNSZone, seed: UInt64) {
    self.zone = zone
    names = PackedNameTable(seed: seed)
    members = PackedNameTable(seed: seed)
    networkPointers = PackedNameTable(seed: seed)
    pointers = PackedNameTable(seed: seed)
  }

  public var count: Int { names.count }

  /// The maximum number of addresses per name, about as many as fit in a DNS message.
  static let addressesMax = 4000

  mutating func set(_ name: DomainName, to record: NameRecord?) {
    names.set(PackedDomainName(name), to: record)
    serial &+= 1
  }

  mutating func set(_ address: IPv4Address, to name: DomainName?, inNetwork: DomainName?) {
    let key = PackedDomainName(DomainName(reverse: address))
    pointers.set(key, to: name.map { .pointer($0) })
    if inNetwork != nil || networkPointers.count > 0 {
      networkPointers.set(key, to: inNetwork.map { .pointer($0) })
    }
    serial &+= 1
  }

  /// For a change that affects only which network answers a name.
  mutating func advanceSerial() { serial &+= 1 }

  func find(_ key: PackedDomainName) -> PackedRecord? { names.find(key) ?? pointers.find(key) }

  /// Nil stands for the name's own addresses.
  mutating func setMembers(of name: DomainName, to addresses: [NameAddress]?) {
    guard addresses != nil || members.count > 0 && members.find(PackedDomainName(name)) != nil
    else { return }
    members.set(
      PackedDomainName(name), to: addresses.map { $0.isEmpty ? .nothing : .addresses($0, .random) })
  }

  func findMembers(_ key: PackedDomainName) -> PackedRecord? {
    (members.find(key) ?? names.find(key)).flatMap { $0.kind == .addresses ? $0 : nil }
  }

  /// Returns the addresses of `tasks.NAME` in all networks, given `NAME` with the zone.
  public func members(of name: DomainName) -> [IPv4Address] {
    guard let record = findMembers(PackedDomainName(name)) else { return [] }
    return (0..<record.count).map {
      IPv4Address(bits: record.address($0))
    }
  }

  /// Whether any client has resolved a `tasks.NAME`.
  public internal(set) var hasAnsweredMembers: Bool {
    get { usage.hasAnsweredMembers.load(ordering: .relaxed) }
    nonmutating set { usage.hasAnsweredMembers.store(newValue, ordering: .relaxed) }
  }

  /// Returns a name's addresses, or nil if the name does not exist.
  public func addresses(of name: DomainName, withRetained: Bool = false) -> [IPv4Address]? {
    guard let record = names.find(PackedDomainName(name)) else { return nil }
    guard record.kind == .addresses else { return [] }
    let found: [Int] = (0..<record.count).filter { withRetained || !record.isRetained($0) }
    return found.isEmpty ? nil : found.map { IPv4Address(bits: record.address($0)) }
  }

  public func name(of address: IPv4Address) -> DomainName? {
    pointers.find(PackedDomainName(DomainName(reverse: address)))?.target
  }

  /// Returns `NAME.NETWORK` for a container in one of the client's Docker networks.
  func name(of address: IPv4Address, for client: DNSClientProfile) -> DomainName? {
    guard let network = client.searchOrder.first(where: { $0.subnet.contains(address) })?.name,
      let name = networkPointers.find(PackedDomainName(DomainName(reverse: address)))?.target,
      // The forward lookup appends the zone.
      name.wire.count + network.wire.count <= DomainName.lengthMax
    else { return nil }
    return DomainName(wire: name.wire.dropLast(zone.domain.wire.count) + network.wire)
  }
}

extension PackedRecord {
  /// Returns a byte of a PTR record's target.
  func targetByte(_ index: Int) -> UInt8 {
    UInt8(truncatingIfNeeded: words[first + index >> 3] >> UInt64(8 * (index & 7)))
  }

  fileprivate var target: DomainName { DomainName(wire: (0..<targetLength).map(targetByte)) }
}
