// SPDX-License-Identifier: Apache-2.0

import Gob
public import Inet

/// This host's replica of the cluster's DNS records.
///
/// Gossip converges in any merge order. Only an entry's origin modifies it, and a deleted entry
/// stays as a tombstone so that stale gossip cannot resurrect it. A host deletes its own entries
/// from before a restart unless it has re-added them, so add the names of running containers before
/// handling gossip.
///
/// After each change, publish `table` and broadcast `takeGossipPayloads`. Times are Unix seconds.
public struct NameRegistry: Sendable {
  /// The retention of tombstones, in seconds.
  public static let tombstoneTime: Int64 = 1800
  /// The maximum clock skew between peers, in seconds.
  public static let clockDifferenceMax: Int64 = 900
  /// The default entry limit, including tombstones.
  public static let defaultCountMax = 500_000

  /// This host's peer name.
  public let name: PeerName
  /// The current lookup table. Copies are cheap.
  public internal(set) var table: NameTable
  /// The number of entries, including tombstones.
  public internal(set) var count = 0
  public internal(set) var liveCount = 0
  /// The number of live entries owned by this host.
  public internal(set) var ownCount = 0
  /// The number of gossiped entries rejected as invalid, dated in the future or over a limit.
  public private(set) var refusedCount: UInt64 = 0

  /// Incremented whenever an entry is added, changed or removed.
  public internal(set) var changeCount: UInt64 = 0

  /// The limit on `count` for gossiped entries, and on `ownCount` for local ones.
  let countMax: Int
  /// The peers whose entries are merged.
  private var peers: Set<PeerName> = []
  /// Entries that arrived before their origin appeared in the topology.
  private var early: [GossipedDNSRecord] = []
  /// Whether the saved state was lost, so that this host recovers its entries from peers.
  private let hasLostState: Bool
  /// All entries, keyed by lower-case name.
  var entriesOfName: [String: [GossipedDNSRecord]] = [:]
  var entriesOfHost: [PeerName: HostEntries] = [:]
  /// The sorted, lower-case live names of each address.
  var namesOfAddress: [IPv4Address: [String]] = [:]
  /// The lower-case names of each local container, including deleted ones.
  var namesOfContainer: [String: Set<String>] = [:]
  /// Local records that take precedence over gossiped entries, keyed by lower-case name.
  var overrides: [String: IPv4Address] = [:]
  /// The replicas of the services in `overrides`.
  var serviceReplicas: [String: [IPv4Address]] = [:]
  /// The reverse of `overrides`.
  var overrideOfAddress: [IPv4Address: String] = [:]
  /// Local records that take precedence only within one subnet, by hostname and subnet.
  var networkOverrides: [String: [IPv4Prefix: NetworkOverride]] = [:]
  /// The addresses of imported names, each with the prefix length of its network.
  var imports: [String: [IPv4Prefix]] = [:]
  /// The addresses of the containers of limited hosts, by hostname. Any other record wins.
  var limitedNames: [String: [IPv4Address]] = [:]
  /// By hostname, the addresses of aliases taken over from Docker, with their prefix lengths.
  var preferredAddresses: [String: [IPv4Address: UInt8]] = [:]
  /// By the hostname of a Docker container's short ID, the number of live entries of each address.
  var addressesOfDockerID: [String: [IPv4Address: Int]] = [:]
  /// The names that are made from addresses; see `refreshPointer`.
  var addressNames: [String: IPv4Address] = [:]
  /// The containers of unreachable hosts. No address here has a live name.
  var retained: [IPv4Address: (host: PeerName, names: RetainedNames)] = [:]
  /// The addresses that `retained` answers with, by hostname.
  var retainedAddresses: [String: Set<IPv4Address>] = [:]
  /// The number of descendants of each domain name.
  var countBelow: [DomainName: Int] = [:]
  /// The keys of changed local entries that have not been broadcast yet.
  private var unannounced: Set<GossipedDNSRecord> = []
  var balancing: DNSBalancingRegistry
  /// The names whose changes have not been applied to `table` yet.
  var changedNames: Set<String> = []
  var changedAddresses: Set<IPv4Address> = []
  /// The latest names whose changes have been applied to `table`, oldest first.
  var journal: [String] = []
  /// The number of names ever appended to `journal`.
  public internal(set) var journalPosition: Int = 0

  /// An index of one host's entries, so that computing its digest needs no full scan.
  struct HostEntries: Sendable {
    var names: Set<String> = []
    /// The registry's `changeCount` at the last change to this host's entries.
    var changeCount: UInt64 = 0
  }

  /// The maximum number of entries per name or per address.
  static let entriesPerKeyMax = NameTable.addressesMax
  /// The maximum number of entries buffered for unknown peers.
  private static let earlyCountMax = 10_000

  /// Restores this host's live entries from `saved`. Pass `hasLostState` if the saved state was
  /// unreadable, to recover them from peers.
  public init(
    name: PeerName, zone: DNSZone = DNSZone(), saved: [GossipedDNSRecord] = [],
    hasLostState: Bool = false,
    countMax: Int = NameRegistry.defaultCountMax, random: any RandomNumberGenerator & Sendable
  ) {
    var random = random
    self.name = name
    self.countMax = countMax
    self.hasLostState = hasLostState
    table = NameTable(zone, seed: random.next())
    balancing = DNSBalancingRegistry(name: name)
    for entry in saved where entry.origin == name && entry.isLive && entry.isUsable {
      put(entry)
    }
    refreshTable()
  }

  /// Whether unknown names get NXDOMAIN. Keep false until `InitialSyncTimer` expires.
  public var isComplete: Bool {
    get { table.isComplete }
    set { table.isComplete = newValue }
  }

  /// Set while `batch` runs.
  var defersRefresh: Bool = false

  /// All entries including tombstones, sorted by lower-case name.
  public var entries: [GossipedDNSRecord] {
    var entries: [GossipedDNSRecord] = []
    entries.reserveCapacity(count)
    for name in entriesOfName.keys.sorted() { entries += entriesOfName[name, default: []] }
    return entries
  }

  /// For each host, the value of `changeCount` when its entries last changed.
  public var changeCountOfHost: [PeerName: UInt64] { entriesOfHost.mapValues(\.changeCount) }

  /// Returns a host's entries including tombstones, unordered.
  public func entries(ofHost host: PeerName) -> [GossipedDNSRecord] {
    var entries: [GossipedDNSRecord] = []
    for name in entriesOfHost[host]?.names ?? [] {
      // Iterate by index to avoid copying other hosts' entries.
      let all: [GossipedDNSRecord] = entriesOfName[name, default: []]
      for index in all.indices where all[index].origin == host { entries.append(all[index]) }
    }
    return entries
  }

  /// Returns the live entries of a hostname, ignoring case.
  public func entries(of hostname: String) -> [GossipedDNSRecord] {
    entriesOfName[hostname.withFinalDot.lowerCasedName, default: []].filter(\.isLive)
  }

  /// Returns a local container's live names, sorted and in their original case.
  public func hostnames(of container: String) -> [String] {
    Set(liveEntries(ofContainer: container).map(\.hostname)).sorted()
  }

  /// Returns a local container's addresses that have a DNS name.
  public func addresses(ofContainer container: String) -> Set<IPv4Address> {
    Set(liveEntries(ofContainer: container).map(\.address))
  }

  private func liveEntries(ofContainer container: String) -> [GossipedDNSRecord] {
    namesOfContainer[container, default: []].flatMap { name in
      entriesOfName[name, default: []].filter {
        $0.isLive && $0.origin == self.name && $0.container == container
      }
    }
  }

  /// The sorted IDs of local containers with entries or tombstones.
  public var containers: [String] { namesOfContainer.keys.sorted() }

  // MARK: This host's names

  /// Registers a name for a container's address. Returns false if the name is outside the zone.
  @discardableResult
  public mutating func add(
    _ hostname: String, _ address: IPv4Address, for container: String
  ) throws(NameRegistryError) -> Bool {
    let hostname = try fullName(hostname)
    guard !container.isEmpty, container.utf8.count <= GossipedDNSRecord.containerLengthMax,
      container.utf8.allSatisfy({ $0 < 0x80 })
    else { throw .container(container) }
    guard DomainName(hostname)?.isWithin(table.zone.domain) == true else { return false }
    let entry = GossipedDNSRecord(
      hostname: hostname, container: container, origin: name, address: address)
    if var former = entriesOfName[hostname.lowerCasedName]?.entry(like: entry) {
      guard !former.isLive else { return true }
      // Keep the original case: Weave Net's keys are case-sensitive.
      former.version = GossipedDNSRecord.version(after: former.version)
      former.tombstone = 0
      change(former)
    } else {
      // Count only local entries, so that peers cannot exhaust the limit.
      guard ownCount < countMax else { throw .full(ownCount) }
      change(entry)
    }
    refreshTable()
    return true
  }

  /// Sets or, for nil, removes local records that override gossiped entries and are not replicated.
  /// Names are relative to the zone.
  public mutating func setOverrides(_ changes: [String: IPv4Address?]) {
    for (name, address) in changes {
      let hostname: String = "\(name).\(table.zone.domain)".lowerCasedName
      changedNames.insert(hostname)
      if let former: IPv4Address = overrides.removeValue(forKey: hostname) {
        overrideOfAddress[former] = overrides.filter { $1 == former }.keys.min()
        changedAddresses.insert(former)
      }
      guard let address else { continue }
      overrides[hostname] = address
      overrideOfAddress[address] = min(overrideOfAddress[address] ?? hostname, hostname)
      changedAddresses.insert(address)
    }
    refreshTable()
  }

  /// Validates a hostname and returns it with a trailing dot.
  public func fullName(_ hostname: String) throws(NameRegistryError) -> String {
    let full = hostname.withFinalDot
    let entry = GossipedDNSRecord(
      hostname: full, container: "", origin: name, address: IPv4Address(bits: 0))
    guard full != ".", entry.isUsable, DomainName(full) != nil else { throw .hostname(hostname) }
    return full
  }

  /// Deletes the local entries that match all non-nil filters and returns their count.
  @discardableResult
  public mutating func remove(
    container: String? = nil, hostname: String? = nil, address: IPv4Address? = nil,
    wallClock: Int64
  ) -> Int {
    let hostname = hostname?.withFinalDot.lowerCasedName
    let names: [String] =
      if let hostname { [hostname] } else if let container {
        Array(namesOfContainer[container, default: []])
      } else if let address { namesOfAddress[address, default: []] } else {
        Array(entriesOfName.keys)
      }
    var removedCount = 0
    for name in names {
      for var entry in entriesOfName[name, default: []]
      where entry.origin == self.name && entry.isLive
        && entry.container == container ?? entry.container
        && entry.address == address ?? entry.address
      {
        entry.version = GossipedDNSRecord.version(after: entry.version)
        entry.tombstone = max(1, wallClock)
        change(entry)
        removedCount += 1
      }
    }
    refreshTable()
    return removedCount
  }

  /// Stores a local entry and queues it for broadcast.
  private mutating func change(_ entry: GossipedDNSRecord) {
    put(entry)
    unannounced.insert(entry.key)
  }

  // MARK: Peers

  /// Starts accepting entries from these peers, and merges any that arrived early.
  public mutating func acceptEntries(of names: some Sequence<PeerName>) {
    peers.formUnion(names)
    peers.remove(name)
    let known = early.filter { peers.contains($0.origin) }
    guard !known.isEmpty else { return }
    early.removeAll { peers.contains($0.origin) }
    for entry in known { merge(entry) }
    refreshTable()
  }

  /// Removes the entries of these peers, and stops accepting them.
  public mutating func dropEntries(of names: some Sequence<PeerName>) {
    let gone = peers.intersection(names)
    guard !gone.isEmpty else { return }
    peers.subtract(gone)
    drop { gone.contains($0.origin) }
    changedNames.formUnion(balancing.forget(gone))
    refreshTable()
  }

  /// Purges expired tombstones. Call every few minutes.
  public mutating func sweep(wallClock: Int64) {
    early = []
    drop { NameRegistry.isExpired($0, wallClock) }
    refreshTable()
  }

  private static func isExpired(_ entry: GossipedDNSRecord, _ wallClock: Int64) -> Bool {
    !entry.isLive && entry.tombstone < wallClock - tombstoneTime
  }

  // MARK: Incoming gossip

  /// Merges a gossip message and returns the payloads to relay.
  ///
  /// - Throws: on a decoding error or excessive clock skew; the caller must close the connection.
  public mutating func handle(
    _ payload: [UInt8], on channel: NameGossipChannel, by way: NameGossipDeliveryMode,
    wallClock: Int64
  ) throws(NameRegistryError) -> [[UInt8]] {
    guard channel == .names else {
      let (onward, names) = try balancing.handle(payload, from: peers)
      changedNames.formUnion(names)
      refreshTable()
      return onward
    }
    let message: NameGossipMessage
    do throws(GobError) { message = try NameGossipMessage(gob: payload) } catch {
      throw .unreadable(error)
    }
    let difference = message.timestamp.subtractingReportingOverflow(wallClock)
    guard !difference.overflow,
      difference.partialValue.magnitude <= NameRegistry.clockDifferenceMax.magnitude
    else { throw .clock(difference.overflow ? message.timestamp : difference.partialValue) }
    var onward: [GossipedDNSRecord] = []
    for entry in message.entries {
      guard let isNew = handle(entry, wallClock), isNew || way == .broadcast else { continue }
      onward.append(entry)
    }
    refreshTable()
    return NameGossipMessage.gobs(onward, timestamp: wallClock)
  }

  /// Merges an entry. Returns whether it was new, or nil if it must not be relayed.
  private mutating func handle(_ entry: GossipedDNSRecord, _ wallClock: Int64) -> Bool? {
    guard entry.origin == name || peers.contains(entry.origin) else {
      if entry.isUsable, early.count < NameRegistry.earlyCountMax { early.append(entry) }
      return nil
    }
    // Allow for two clock skews: origin to sender, and sender to us.
    guard entry.isUsable, entry.tombstone <= wallClock + 2 * NameRegistry.clockDifferenceMax else {
      refusedCount += 1
      return nil
    }
    let former = entriesOfName[entry.hostname.lowerCasedName]?.entry(like: entry)
    if former == nil {
      guard !NameRegistry.isExpired(entry, wallClock) else { return nil }
      guard hasRoom(for: entry) else {
        refusedCount += 1
        return nil
      }
    }
    if entry.origin == name { return correct(entry, former, wallClock) }
    return merge(entry)
  }

  /// Whether the total, per-name and per-address limits allow another entry.
  private func hasRoom(for entry: GossipedDNSRecord) -> Bool {
    let hostname = entry.hostname.lowerCasedName
    return count < countMax
      && entriesOfName[hostname]?.count ?? 0 < NameRegistry.entriesPerKeyMax
      && namesOfAddress[entry.address]?.count ?? 0 < NameRegistry.entriesPerKeyMax
  }

  /// Stores a remote entry if it is newer than ours, and returns whether it was stored.
  @discardableResult
  private mutating func merge(_ entry: GossipedDNSRecord) -> Bool {
    let former = entriesOfName[entry.hostname.lowerCasedName]?.entry(like: entry)
    if let former, !former.isOlder(than: entry) { return false }
    guard former != nil || hasRoom(for: entry) else { return false }
    put(entry)
    return true
  }

  /// Handles gossip about this host's own entries, superseding versions from before a restart.
  private mutating func correct(
    _ entry: GossipedDNSRecord, _ former: GossipedDNSRecord?, _ wallClock: Int64
  ) -> Bool? {
    if var former {
      guard
        former.version < entry.version
          || former.version == entry.version && former.tombstone != entry.tombstone
      else { return false }
      former.version = GossipedDNSRecord.version(after: entry.version)
      change(former)
    } else if entry.isLive, !hasLostState {
      var removed = entry
      removed.version = GossipedDNSRecord.version(after: entry.version)
      removed.tombstone = max(1, wallClock)
      change(removed)
    } else {
      // Keep it, so that re-adding the name uses a higher version.
      put(entry)
      return true
    }
    return nil
  }

  // MARK: Outgoing gossip

  /// Encodes a channel's full state as gossip payloads.
  public func state(of channel: NameGossipChannel, wallClock: Int64) -> [[UInt8]] {
    switch channel {
    case .names: NameGossipMessage.gobs(entries, timestamp: wallClock, areUnique: true)
    case .balancing: balancing.state
    }
  }

  /// Encodes entries with unique keys as gossip payloads.
  public static func messages(_ entries: [GossipedDNSRecord], wallClock: Int64) -> [[UInt8]] {
    NameGossipMessage.gobs(entries, timestamp: wallClock, areUnique: true)
  }

  /// Returns the local changes since the last call.
  public mutating func takeUpdates(wallClock: Int64) -> NameUpdates {
    let entries = unannounced.compactMap {
      entriesOfName[$0.hostname.lowerCasedName]?.entry(like: $0)
    }
    unannounced = []
    let names = NameGossipMessage.gobs(entries, timestamp: wallClock, areUnique: true)
    return NameUpdates(
      gossipPayloads: names.map { NameGossipPayload(channel: .names, payload: $0) }
        + balancing.takeUnsent().map { NameGossipPayload(channel: .balancing, payload: $0) },
      entries: entries)
  }

  /// Returns the payloads to broadcast for local changes since the last call.
  public mutating func takeGossipPayloads(wallClock: Int64) -> [NameGossipPayload] {
    takeUpdates(wallClock: wallClock).gossipPayloads
  }
}

/// Changes to this host's DNS records, with the gossip that announces them.
public struct NameUpdates: Sendable {
  public let gossipPayloads: [NameGossipPayload]
  /// The current values of the changed entries.
  public let entries: [GossipedDNSRecord]
}
