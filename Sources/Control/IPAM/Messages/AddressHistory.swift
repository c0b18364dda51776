// SPDX-License-Identifier: Apache-2.0

internal import APICore
package import IPAM
package import IPAMAPI
package import Inet
package import Store

/// Remembers the last user of each address of a runtime's container or a service, so that the user
/// gets the address back and others get it last (docs/internals/decisions/059-stable-addresses.md).
package struct AddressHistory: Sendable {
  /// The field names are stored.
  package struct Entry: Codable, Equatable, Sendable {
    package fileprivate(set) var prefix: IPv4Prefix
    /// `owner` as it is stored.
    fileprivate var holder: String
    /// The container's name at the allocation or, if later, before its last renaming.
    package fileprivate(set) var name: String?
    /// The name at the container's removal, if that differs from `name`.
    fileprivate var finalName: String?
    /// The `mark` and the `image` at the container's removal.
    fileprivate var finalMark: IPv4Address?
    fileprivate var finalImage: String?
    /// The container's `mark` before weftd corrected it, which a tool that is replacing the
    /// container may have copied. Expires after one to two minutes.
    fileprivate var formerMark: IPv4Address?
    /// Increases with the time of the last use. The address with the lowest value is reused first.
    fileprivate var sequence: UInt64 = 0
    /// Whether Docker asks for the address because of the proxy's mark, rather than for `--ip`.
    /// Only 0.6.0 reads this.
    fileprivate var isMarked: Bool = false
    /// Nil until the runtime has described the container, and after its removal.
    package fileprivate(set) var container: ContainerAddress?

    /// The name of the container, or its last one.
    package var currentName: String? { container?.name ?? finalName ?? name }

    /// The address in the container's mark, which its copies have too.
    package var mark: IPv4Address? {
      guard let container else { return finalMark }
      return container.recognition == .mark ? container.outdatedMark ?? prefix.address : nil
    }

    package var image: String? { container == nil ? finalImage : container?.image }

    /// The last owner of the address.
    package var owner: Owner { Owner(holder) }

    package var isOfDockerNetwork: Bool { OwnerKind(owner) == .dockerNetwork }

    fileprivate var keys: [Key] {
      let optional: [Key?] = [
        container.map { .container($0.id) }, currentName.map(Key.name), mark.map(Key.mark),
        formerMark.map(Key.formerMark),
      ]
      return optional.compactMap(\.self) + [.holder(owner)]
    }

    /// The address of a container that cannot get it back is the first reserved one to yield.
    package var rank: ReuseRank {
      let yieldsLast: Bool = container?.recognition != nil
      return ReuseRank(
        isReserved: container != nil, sequence: sequence | (yieldsLast ? 1 << 63 : 0))
    }

    /// A container that was renamed does not leave its address to one with its former name.
    fileprivate func belongs(to starting: ContainerStartRequest) -> Bool {
      guard OwnerKind(owner) == OwnerKind(Owner(starting.owner)) else { return false }
      if let container, starting.container?.hasPrefix(container.id) == true { return true }
      // A fixed MAC address shows a replacement.
      if holder == starting.owner, owner.isDockerEndpoint,
        container == nil || name == starting.name
      {
        return true
      }
      return starting.name != nil && starting.name == currentName
    }
  }

  /// A property by which entries are found.
  package enum Key: Hashable, Sendable {
    /// A short container ID.
    case container(String)
    case name(String)
    case mark(IPv4Address)
    case formerMark(IPv4Address)
    case holder(Owner)
  }

  /// A name identifies an interface only among the owners of one kind.
  private enum OwnerKind {
    case dockerNetwork, dockerProxy, plugin

    init(_ owner: Owner) {
      self =
        !owner.isNamespace ? .dockerNetwork : owner.linkedContainer == nil ? .plugin : .dockerProxy
    }
  }

  /// Of the addresses that no container has any more, and of the announced starts.
  package static let countMax: Int = 4096

  package private(set) var entries: [IPv4Address: Entry] = [:]
  private var index: [Key: Set<IPv4Address>] = [:]
  private var lastSequence: UInt64 = 0
  /// The containers that are about to ask for addresses.
  private var starting: [Owner: ContainerStartRequest] = [:]
  /// The keys of `starting` that the next `trim` removes.
  private var expiring: Set<Owner> = []
  /// The addresses whose `formerMark` the next `trim` removes.
  private var expiringMarks: [IPv4Address] = []
  private var changed: Set<IPv4Address> = []
  private var changedContainers: [IPv4Address: ContainerAddress?] = [:]
  /// The containers whose mark names an address that is no longer theirs.
  private var displaced: Set<String> = []

  package init() {}

  package init(_ stored: StoredState, from path: String) throws(StoreError) {
    let records: [String: Entry] = try stored.records(.addressHistory, from: path)
    for entry in records.values { set(entry, at: entry.prefix.address) }
    lastSequence = entries.values.map(\.sequence).max() ?? 0
    changed = []
  }

  package var containers: [ContainerAddress] { entries.values.compactMap(\.container) }

  package func entries(with key: Key) -> [Entry] {
    index[key]?.sorted().compactMap { entries[$0] } ?? []
  }

  package func addresses(of id: String) -> [ContainerAddress] {
    entries(with: .container(id)).compactMap(\.container)
  }

  /// Prefers the entry of an existing container.
  package static func latest(of entries: [Entry]) -> Entry? {
    entries.max {
      ($0.container == nil ? 0 : 1, $0.sequence) < ($1.container == nil ? 0 : 1, $1.sequence)
    }
  }

  private mutating func set(_ entry: Entry?, at address: IPv4Address) {
    guard entry != entries[address] else { return }
    if entry?.container != entries[address]?.container {
      changedContainers.updateValue(entry?.container, forKey: address)
    }
    for key in entries[address]?.keys ?? [] {
      index[key]?.remove(address)
      if index[key]?.isEmpty == true { index[key] = nil }
    }
    for key in entry?.keys ?? [] { index[key, default: []].insert(address) }
    entries[address] = entry
    changed.insert(address)
  }

  private mutating func putLast(_ entry: Entry) {
    var entry: Entry = entry
    lastSequence &+= 1
    entry.sequence = lastSequence
    set(entry, at: entry.prefix.address)
  }

  // MARK: Allocations

  package mutating func expect(_ request: ContainerStartRequest) {
    guard starting.count < Self.countMax else { return }
    starting[Owner(request.owner)] = request
    expiring.remove(Owner(request.owner))
  }

  /// False for `weft attach --netns` and Weave Net's API, whose addresses are reused at once.
  package func isTracked(_ holder: Owner) -> Bool {
    starting[holder] != nil || holder.hasStableAddress
  }

  /// Returns the address in `range` of the same owner or container, or of the one that it replaces.
  package func lastAddress(of holder: Owner, in range: IPv4Prefix) -> IPv4Address? {
    guard isTracked(holder) else { return nil }
    let request: ContainerStartRequest? = starting[holder]
    let keys: [Key] = [
      .holder(holder), .name(request?.name ?? ""),
      .container(DockerName.short(request?.container ?? "")),
    ]
    let own: [Entry] = keys.flatMap(entries(with:)).filter { entry in
      range.contains(entry.prefix.address) && entry.prefix.length <= range.length
        && (request.map(entry.belongs) ?? (entry.owner == holder))
    }
    return Self.latest(of: own)?.prefix.address
  }

  /// `wasRequested` means that the owner has asked for this very address.
  package mutating func recordAllocation(_ prefix: IPv4Prefix, to owner: Owner, wasRequested: Bool)
  {
    var entry = Entry(prefix: prefix, holder: "\(owner)", name: starting[owner]?.name)
    if let old = entries[prefix.address] {
      // Docker says only later which container has asked.
      let isDockers: Bool = owner.isDockerEndpoint || owner == .stoppedContainers
      if starting[owner].map(old.belongs) ?? (old.owner == owner || wasRequested && isDockers) {
        entry = old
        (entry.prefix, entry.holder) = (prefix, "\(owner)")
        if let name = starting[owner]?.name {
          (entry.name, entry.finalName) = (name, nil)
          if owner.isDockerEndpoint { entry.container?.name = name }
        }
      } else {
        evict(prefix.address)
      }
    }
    if owner.isReservation { entry.isMarked = true }
    if entries[prefix.address] != nil || isTracked(owner) { putLast(entry) }
  }

  package mutating func recordRelease(of address: IPv4Address) {
    if let entry = entries[address] { putLast(entry) }
  }

  /// Records an address of a lost host's container, whose range this host may inherit.
  package mutating func recordRemoteUse(of address: IPv4Address) {
    guard entries[address] == nil else { return }
    putLast(Entry(prefix: IPv4Prefix(address, clamping: 32), holder: ""))
  }

  /// Forgets the previous user of an address that has gone to another owner or host.
  package mutating func evict(_ address: IPv4Address) {
    if let container = entries[address]?.container, container.recognition == .mark {
      displaced.insert(container.id)
    }
    set(nil, at: address)
  }

  /// Call once a minute.
  package mutating func trim(isAllocated: (IPv4Address) -> Bool) {
    for holder in expiring { starting[holder] = nil }
    expiring = Set(starting.keys)
    for var entry in expiringMarks.compactMap({ entries[$0] }) {
      entry.formerMark = nil
      set(entry, at: entry.prefix.address)
    }
    expiringMarks = entries.compactMap { $1.formerMark == nil ? nil : $0 }
    guard entries.count > Self.countMax else { return }
    let ended: [Entry] = entries.filter { $1.container == nil && !isAllocated($0) }.values
      .sorted { $0.sequence < $1.sequence }
    for entry in ended.dropLast(Self.countMax) { set(nil, at: entry.prefix.address) }
  }

  // MARK: Containers

  /// Records the container of an address. Without `hostnames`, those of its last run stay.
  package mutating func assign(_ container: ContainerAddress) {
    let address: IPv4Address = container.prefix.address
    var entry: Entry = entries[address] ?? Entry(prefix: container.prefix, holder: "")
    let previous: ContainerAddress? = entry.container
    if previous?.id != container.id {
      if previous?.name != container.name { evict(address) }
      (entry.name, entry.finalName, entry.formerMark) = (container.name, nil, nil)
    } else {
      if previous?.name != container.name { entry.name = previous?.name }
      if let old = previous?.outdatedMark, old != container.outdatedMark { entry.formerMark = old }
    }
    (entry.prefix, entry.container) = (container.prefix, container)
    entry.isMarked = container.recognition == .mark
    if let previous, previous.id == container.id, container.hostnames.isEmpty {
      entry.container?.hostnames = previous.hostnames
    }
    set(entry, at: address)
  }

  package mutating func endReservations(where hasEnded: (ContainerAddress) -> Bool) {
    end(entries.values.filter { $0.container.map(hasEnded) == true })
  }

  package mutating func endReservations(of id: String, except kept: [IPv4Prefix]) {
    end(entries(with: .container(id)).filter { !kept.contains($0.container?.prefix ?? $0.prefix) })
  }

  private mutating func end(_ ended: [Entry]) {
    for var entry in ended {
      (entry.finalMark, entry.finalImage) = (entry.mark, entry.image)
      if entry.container?.name != entry.name { entry.finalName = entry.container?.name }
      (entry.container, entry.isMarked) = (nil, false)
      putLast(entry)
    }
  }

  // MARK: Changes

  /// Returns the addresses whose entries must be stored, sorted.
  package mutating func takeChanged() -> [IPv4Address] {
    changed.isEmpty ? [] : exchange(&changed, with: []).sorted()
  }

  package mutating func takeChangedContainers() -> [IPv4Address: ContainerAddress?]? {
    changedContainers.isEmpty ? nil : exchange(&changedContainers, with: [:])
  }

  package mutating func takeDisplaced() -> [String] { exchange(&displaced, with: []).sorted() }
}
