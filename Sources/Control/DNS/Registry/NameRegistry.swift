// SPDX-License-Identifier: Apache-2.0

import Gob
public import Inet

/// The names of all hosts' containers, as one host knows them.
///
/// Every host says what it knows and merges what it hears; in any order that leads to the same.
/// An entry's host alone changes it. A removed entry stays as a tombstone until its news must have
/// reached everybody, so that older news do not bring it back. What a host hears about itself from
/// before its restart it takes back, unless it has said the same again: so the names of containers
/// that still run are to be added before peers are heard.
///
/// After each change `table` has the names, `takeGossipPayloads` what is to be said to everybody.
/// Times are seconds since 1970 of the host's clock.
public struct NameRegistry: Sendable {
  /// Seconds that a tombstone stays.
  public static let tombstoneTime: Int64 = 1800
  /// Seconds by which the clocks of two hosts may differ.
  public static let clockDifferenceMax: Int64 = 900
  /// Entries that are kept, at most, those of removed names included.
  public static let defaultCountMax = 500_000

  /// This host.
  public let name: PeerName
  /// What can be asked now; it is cheap to take one after each change.
  public internal(set) var table: NameTable
  /// How many entries there are, those of removed names included.
  public internal(set) var count = 0
  /// How many entries hold.
  public internal(set) var liveCount = 0
  /// How many of those that hold are this host's.
  public internal(set) var ownCount = 0
  /// Entries that peers sent and that could not be kept: their names are no plain text, their times
  /// lie in the future, or there are too many.
  public private(set) var refusedCount: UInt64 = 0

  /// Counts up whenever an entry comes, changes or goes.
  public internal(set) var changeCount: UInt64 = 0

  let countMax: Int
  /// Peers that are there; others' entries are not kept.
  private var peers: Set<PeerName> = []
  /// What was heard of peers that nobody has told of yet, as their names came first.
  private var early: [NameEntry] = []
  /// Whether what this host had before its start is known from peers alone.
  private let isForgetful: Bool
  /// All entries by name, in lower case.
  var entriesOfName: [String: [NameEntry]] = [:]
  /// For each host that has entries, what they are.
  var entriesOfHost: [PeerName: HostEntries] = [:]
  /// For each address the names that it has now, in lower case and in order.
  var namesOfAddress: [IPv4Address: [String]] = [:]
  /// For each container of this host the names that it has or had, in lower case.
  var namesOfContainer: [String: Set<String>] = [:]
  /// Names in lower case that have one address here, whatever their entries say.
  var overrides: [String: IPv4Address] = [:]
  /// How many names are below a name.
  var countBelow: [DomainName: Int] = [:]
  /// Own entries that changed and were not told yet.
  private var unannounced: Set<NameEntry> = []
  var balancing: BalancingRegistry
  /// What the table does not have yet.
  var changedNames: Set<String> = []
  var changedAddresses: Set<IPv4Address> = []

  /// Where the entries of one host are, so that its part of a digest costs no walk over all.
  struct HostEntries: Sendable {
    /// Their names, in lower case.
    var names: Set<String> = []
    /// The registry's `changeCount` after one of them last came, changed or went.
    var changeCount: UInt64 = 0
  }

  /// Entries that are kept of one name, or of one address, at most.
  static let likeCountMax = NameTable.addressesMax
  /// Entries that are kept of peers that nobody has told of yet.
  private static let earlyCountMax = 10_000

  /// Starts with the entries that were saved, of which only live ones of this host count.
  ///
  /// A host that could not read what it saved `isForgetful`: it learns from its peers what it had.
  public init(
    name: PeerName, zone: DNSZone = DNSZone(), saved: [NameEntry] = [], isForgetful: Bool = false,
    countMax: Int = NameRegistry.defaultCountMax, random: any RandomNumberGenerator & Sendable
  ) {
    var random = random
    self.name = name
    self.countMax = countMax
    self.isForgetful = isForgetful
    table = NameTable(zone, seed: random.next())
    balancing = BalancingRegistry(name: name)
    for entry in saved where entry.origin == name && entry.isLive && entry.isUsable {
      put(entry)
    }
    refreshTable()
  }

  /// Whether names that are not in the table do not exist; set it false until `InitialSyncTimer` is
  /// over.
  public var isComplete: Bool {
    get { table.isComplete }
    set { table.isComplete = newValue }
  }

  /// All entries, those of removed names included, by name whatever its case.
  public var entries: [NameEntry] {
    var entries: [NameEntry] = []
    entries.reserveCapacity(count)
    for name in entriesOfName.keys.sorted() { entries += entriesOfName[name, default: []] }
    return entries
  }

  /// Each host that has entries, with what `changeCount` was after they last changed.
  public var changeCountOfHost: [PeerName: UInt64] { entriesOfHost.mapValues(\.changeCount) }

  /// The entries that one host has made, those of removed names included, in any order.
  public func entries(ofHost host: PeerName) -> [NameEntry] {
    var entries: [NameEntry] = []
    for name in entriesOfHost[host]?.names ?? [] {
      // By index, so that those of hundreds of other hosts are not copied.
      let all: [NameEntry] = entriesOfName[name, default: []]
      for index in all.indices where all[index].origin == host { entries.append(all[index]) }
    }
    return entries
  }

  /// The entries of one name that hold, whatever its case.
  public func entries(of hostname: String) -> [NameEntry] {
    entriesOfName[hostname.withFinalDot.lowerCasedName, default: []].filter(\.isLive)
  }

  /// The names that a container of this host has, as they were written, in their order.
  public func hostnames(of container: String) -> [String] {
    let entries = namesOfContainer[container, default: []].flatMap { name in
      entriesOfName[name, default: []].filter {
        $0.isLive && $0.origin == self.name && $0.container == container
      }
    }
    return Set(entries.map(\.hostname)).sorted()
  }

  /// The addresses that a container of this host has names for.
  public func addresses(ofContainer container: String) -> Set<IPv4Address> {
    Set(
      namesOfContainer[container, default: []].flatMap { name in
        entriesOfName[name, default: []].filter {
          $0.isLive && $0.origin == self.name && $0.container == container
        }.map(\.address)
      })
  }

  /// The containers of this host that have names, or had some, in their order.
  public var containers: [String] { namesOfContainer.keys.sorted() }

  // MARK: This host's names

  /// Gives a container a name for one of its addresses; false if the name is not within the domain,
  /// which changes nothing.
  @discardableResult
  public mutating func add(
    _ hostname: String, _ address: IPv4Address, for container: String
  ) throws(NameError) -> Bool {
    let hostname = try fullName(hostname)
    guard !container.isEmpty, container.utf8.count <= NameEntry.containerLengthMax,
      container.utf8.allSatisfy({ $0 < 0x80 })
    else { throw .container(container) }
    guard DomainName(hostname)?.isWithin(table.zone.domain) == true else { return false }
    let entry = NameEntry(
      hostname: hostname, container: container, origin: name, address: address)
    if var former = entriesOfName[hostname.lowerCasedName]?.entry(like: entry) {
      guard !former.isLive else { return true }
      // It keeps its case, as Weave would see another key in another one.
      former.version = NameEntry.version(after: former.version)
      former.tombstone = 0
      change(former)
    } else {
      // Others cannot use up the room.
      guard ownCount < countMax else { throw .full(ownCount) }
      change(entry)
    }
    refreshTable()
    return true
  }

  /// Has these names, without the domain, stand for one address each, before all their entries.
  ///
  /// No peer is told: it is for what each host knows by itself.
  public mutating func setOverrides(_ names: [String: IPv4Address]) {
    let domain = table.zone.domain
    changedNames.formUnion(overrides.keys)
    overrides = Dictionary(names.map { ("\($0).\(domain)".lowerCasedName, $1) }) { $1 }
    changedNames.formUnion(overrides.keys)
    refreshTable()
  }

  /// A name with the dot at its end; throws if no container can have it.
  public func fullName(_ hostname: String) throws(NameError) -> String {
    let full = hostname.withFinalDot
    let entry = NameEntry(
      hostname: full, container: "", origin: name, address: IPv4Address(bits: 0))
    guard full != ".", entry.isUsable, DomainName(full) != nil else { throw .hostname(hostname) }
    return full
  }

  /// Removes this host's names that fit all that is given; gives their number.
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
        entry.version = NameEntry.version(after: entry.version)
        entry.tombstone = max(1, wallClock)
        change(entry)
        removedCount += 1
      }
    }
    refreshTable()
    return removedCount
  }

  /// Changes an entry of this host, and has it told.
  private mutating func change(_ entry: NameEntry) {
    put(entry)
    unannounced.insert(entry.key)
  }

  // MARK: Peers

  /// Peers are there now: their entries are kept from now on.
  public mutating func peersFound(_ names: some Sequence<PeerName>) {
    peers.formUnion(names)
    peers.remove(name)
    let known = early.filter { peers.contains($0.origin) }
    guard !known.isEmpty else { return }
    early.removeAll { peers.contains($0.origin) }
    for entry in known { merge(entry) }
    refreshTable()
  }

  /// Peers are gone, and their entries with them.
  public mutating func peersForgotten(_ names: some Sequence<PeerName>) {
    let gone = peers.intersection(names)
    guard !gone.isEmpty else { return }
    peers.subtract(gone)
    drop { gone.contains($0.origin) }
    changedNames.formUnion(balancing.forget(gone))
    refreshTable()
  }

  /// Forgets tombstones whose time is over; call it every few minutes.
  public mutating func sweep(wallClock: Int64) {
    early = []
    drop { NameRegistry.isExpired($0, wallClock) }
    refreshTable()
  }

  private static func isExpired(_ entry: NameEntry, _ wallClock: Int64) -> Bool {
    !entry.isLive && entry.tombstone < wallClock - tombstoneTime
  }

  // MARK: What peers say

  /// Merges what a peer said; gives what is to be passed on.
  ///
  /// - Throws: if it cannot be read or the sender's clock is wrong. The connection that it came
  ///   over
  ///   is to be ended.
  public mutating func handle(
    _ payload: [UInt8], on channel: NameGossipChannel, by way: NameDeliveryMode, wallClock: Int64
  ) throws(NameError) -> [[UInt8]] {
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
    var onward: [NameEntry] = []
    for entry in message.entries {
      guard let isNew = handle(entry, wallClock), isNew || way == .broadcast else { continue }
      onward.append(entry)
    }
    refreshTable()
    return NameGossipMessage.gobs(onward, timestamp: wallClock)
  }

  /// Merges an entry; gives whether it was news, and nil if it is not to be passed on in any case.
  private mutating func handle(_ entry: NameEntry, _ wallClock: Int64) -> Bool? {
    guard entry.origin == name || peers.contains(entry.origin) else {
      if entry.isUsable, early.count < NameRegistry.earlyCountMax { early.append(entry) }
      return nil
    }
    // Two clocks may be between the one who removed a name and us.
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

  /// Whether there is room for a peer's entry: in all, and of its name and its address.
  private func hasRoom(for entry: NameEntry) -> Bool {
    let hostname = entry.hostname.lowerCasedName
    return count < countMax
      && entriesOfName[hostname]?.count ?? 0 < NameRegistry.likeCountMax
      && namesOfAddress[entry.address]?.count ?? 0 < NameRegistry.likeCountMax
  }

  /// Takes a peer's entry if it is newer than what is known; whether it is.
  @discardableResult
  private mutating func merge(_ entry: NameEntry) -> Bool {
    let former = entriesOfName[entry.hostname.lowerCasedName]?.entry(like: entry)
    if let former, !former.isOlder(than: entry) { return false }
    guard former != nil || hasRoom(for: entry) else { return false }
    put(entry)
    return true
  }

  /// Somebody says something about this host's names: what differs is from before a restart.
  private mutating func correct(
    _ entry: NameEntry, _ former: NameEntry?, _ wallClock: Int64
  ) -> Bool? {
    if var former {
      guard
        former.version < entry.version
          || former.version == entry.version && former.tombstone != entry.tombstone
      else { return false }
      former.version = NameEntry.version(after: entry.version)
      change(former)
    } else if entry.isLive, !isForgetful {
      var removed = entry
      removed.version = NameEntry.version(after: entry.version)
      removed.tombstone = max(1, wallClock)
      change(removed)
    } else {
      // It is kept so that the name gets a higher version should it come back.
      put(entry)
      return true
    }
    return nil
  }

  // MARK: What is said

  /// All that is known on a channel, for somebody who is to hear everything.
  public func state(of channel: NameGossipChannel, wallClock: Int64) -> [[UInt8]] {
    switch channel {
    case .names: NameGossipMessage.gobs(entries, timestamp: wallClock, areUnique: true)
    case .balancing: balancing.state
    }
  }

  /// Messages with some entries of a registry.
  public static func messages(_ entries: [NameEntry], wallClock: Int64) -> [[UInt8]] {
    NameGossipMessage.gobs(entries, timestamp: wallClock, areUnique: true)
  }

  /// What this host changed since the last call.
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

  /// What everybody is to hear because of this host's changes since the last call.
  public mutating func takeGossipPayloads(wallClock: Int64) -> [NameGossipPayload] {
    takeUpdates(wallClock: wallClock).gossipPayloads
  }
}

/// What a host changed.
public struct NameUpdates: Sendable {
  /// What everybody is to hear.
  public let gossipPayloads: [NameGossipPayload]
  /// This host's entries that changed, as they are now.
  public let entries: [NameEntry]
}
