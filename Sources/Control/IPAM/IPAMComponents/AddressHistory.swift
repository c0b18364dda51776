// SPDX-License-Identifier: Apache-2.0

internal import IPAMAPI
internal import APICore
internal import Inet
package import Components
internal import IPAM
package import Store

/// Remembers the last user of each address of a runtime's container or a service, so that the user
/// gets the address back and others get it last (docs/internals/decisions/059-stable-addresses.md).
package struct AddressHistory: Sendable {
  /// The field names are stored.
  package struct Entry: Codable, Equatable, Sendable {
    fileprivate(set) var prefix: IPv4Prefix
    /// The last IPAM owner ID.
    fileprivate(set) var holder: String
    /// The container name for which the address was allocated. A replacement has the same name.
    package fileprivate(set) var name: String?
    /// The name at the container's removal, if that differs from `name`.
    fileprivate var finalName: String?
    /// Increases with the time of the last use. The address with the lowest value is reused first.
    fileprivate var sequence: UInt64 = 0
    /// Whether Docker asks for the address because of the proxy's mark, rather than for `--ip`.
    package fileprivate(set) var isMarked: Bool = false
    /// Nil until the runtime has described the container, and after its removal.
    package fileprivate(set) var container: ContainerAddress?

    /// The address of a container that cannot get it back is the first reserved one to yield.
    var rank: ReuseRank {
      let yieldsLast: Bool = container?.recognition != nil
      return ReuseRank(
        isReserved: container != nil, sequence: sequence | (yieldsLast ? 1 << 63 : 0))
    }

    /// A container that was renamed does not leave its address to one with its former name.
    fileprivate func belongs(to starting: ContainerStartRequest) -> Bool {
      guard OwnerKind(holder) == OwnerKind(starting.owner) else { return false }
      if let container, starting.container?.hasPrefix(container.id) == true { return true }
      return starting.name != nil && starting.name == container?.name ?? finalName ?? name
    }
  }

  /// A name identifies an interface only among the owners of one kind.
  private enum OwnerKind {
    case dockerNetwork, dockerProxy, plugin

    init(_ holder: String) {
      let owner = Owner(holder)
      self =
        !owner.isNamespace ? .dockerNetwork : owner.linkedContainer == nil ? .plugin : .dockerProxy
    }
  }

  /// Of the addresses that no container has any more, and of the announced starts.
  static let countMax: Int = 4096

  private(set) var entries: [IPv4Address: Entry] = [:]
  private var lastSequence: UInt64 = 0
  /// The containers that are about to ask for addresses, by IPAM owner ID.
  private var starting: [String: ContainerStartRequest] = [:]
  /// The keys of `starting` that the next `trim` removes.
  private var expiring: Set<String> = []
  private var changed: Set<IPv4Address> = []
  private var changedContainers: [IPv4Address: ContainerAddress?] = [:]
  /// The containers whose mark names an address that is no longer theirs.
  private var displaced: Set<String> = []

  package init() {}

  package init(_ stored: StoredState, from path: String) throws(StoreError) {
    let records: [String: Entry] = try stored.records(.addressHistory, from: path)
    for entry in records.values { entries[entry.prefix.address] = entry }
    lastSequence = entries.values.map(\.sequence).max() ?? 0
    changedContainers = entries.compactMapValues(\.container)
  }

  private mutating func set(_ entry: Entry?, at address: IPv4Address) {
    guard entry != entries[address] else { return }
    if entry?.container != entries[address]?.container {
      changedContainers.updateValue(entry?.container, forKey: address)
    }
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

  mutating func expect(_ request: ContainerStartRequest) {
    guard starting.count < Self.countMax else { return }
    starting[request.owner] = request
    expiring.remove(request.owner)
  }

  /// False for `weft attach --netns` and Weave Net's API, whose addresses are reused at once.
  func isTracked(_ holder: String) -> Bool {
    starting[holder] != nil || Owner(holder).hasStableAddress
  }

  /// Returns the address in `range` of the same owner or container, or of the one that it replaces.
  func lastAddress(of holder: String, in range: IPv4Prefix) -> IPv4Address? {
    guard isTracked(holder) else { return nil }
    let request: ContainerStartRequest? = starting[holder]
    return entries.lazy.filter { address, entry in
      range.contains(address) && entry.prefix.length <= range.length
        && (request.map(entry.belongs) ?? (entry.holder == holder))
    }.max { one, other in
      (one.value.container == nil ? 0 : 1, one.value.sequence)
        < (other.value.container == nil ? 0 : 1, other.value.sequence)
    }?.key
  }

  /// `wasRequested` means that the holder has asked for this very address.
  mutating func recordAllocation(_ prefix: IPv4Prefix, to holder: String, wasRequested: Bool) {
    let owner = Owner(holder)
    var entry = Entry(prefix: prefix, holder: holder, name: starting[holder]?.name)
    if let old = entries[prefix.address] {
      // Docker says only later which container has asked.
      let isDockers: Bool = owner.isDockerEndpoint || owner == .stoppedContainers
      if starting[holder].map(old.belongs) ?? (old.holder == holder || wasRequested && isDockers) {
        entry = old
        (entry.prefix, entry.holder) = (prefix, holder)
        if starting[holder] != nil, let name = entry.finalName.take() { entry.name = name }
      } else {
        evict(prefix.address)
      }
    }
    if owner.isReservation { entry.isMarked = true }
    if entries[prefix.address] != nil || isTracked(holder) { putLast(entry) }
  }

  mutating func recordRelease(of address: IPv4Address) {
    if let entry = entries[address] { putLast(entry) }
  }

  /// Records an address of a lost host's container, whose range this host may inherit.
  mutating func recordRemoteUse(of address: IPv4Address) {
    guard entries[address] == nil else { return }
    putLast(Entry(prefix: IPv4Prefix(address, clamping: 32), holder: ""))
  }

  /// Forgets the previous user of an address that has gone to another owner or host.
  mutating func evict(_ address: IPv4Address) {
    if let container = entries[address]?.container, container.recognition == .mark {
      displaced.insert(container.id)
    }
    set(nil, at: address)
  }

  /// Call once a minute.
  mutating func trim(isAllocated: (IPv4Address) -> Bool) {
    for holder in expiring { starting[holder] = nil }
    expiring = Set(starting.keys)
    guard entries.count > Self.countMax else { return }
    let ended: [Entry] = entries.filter { $1.container == nil && !isAllocated($0) }.values
      .sorted { $0.sequence < $1.sequence }
    for entry in ended.dropLast(Self.countMax) { set(nil, at: entry.prefix.address) }
  }

  // MARK: Containers

  /// Records the container of an address. Without `hostnames`, those of its last run stay.
  mutating func assign(_ container: ContainerAddress) {
    let address: IPv4Address = container.prefix.address
    var entry: Entry = entries[address] ?? Entry(prefix: container.prefix, holder: "")
    let previous: ContainerAddress? = entry.container
    if previous?.id != container.id {
      if previous?.name != container.name { evict(address) }
      (entry.name, entry.finalName) = (container.name, nil)
    }
    (entry.prefix, entry.container) = (container.prefix, container)
    entry.isMarked = container.recognition == .mark
    if let previous, previous.id == container.id, container.hostnames.isEmpty {
      entry.container?.hostnames = previous.hostnames
    }
    set(entry, at: address)
  }

  mutating func endReservations(where hasEnded: (ContainerAddress) -> Bool) {
    for var entry in entries.values.filter({ $0.container.map(hasEnded) == true }) {
      if entry.container?.name != entry.name { entry.finalName = entry.container?.name }
      (entry.container, entry.isMarked) = (nil, false)
      putLast(entry)
    }
  }

  // MARK: Changes

  /// Returns the addresses whose entries must be stored, sorted.
  mutating func takeChanged() -> [IPv4Address] {
    changed.isEmpty ? [] : exchange(&changed, with: []).sorted()
  }

  mutating func takeChangedContainers() -> [IPv4Address: ContainerAddress?]? {
    changedContainers.isEmpty ? nil : exchange(&changedContainers, with: [:])
  }

  mutating func takeDisplaced() -> [String] { exchange(&displaced, with: []).sorted() }
}
