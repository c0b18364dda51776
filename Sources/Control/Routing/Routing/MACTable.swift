// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet

/// The control plane's MAC table: location, last-seen time and entry number per address.
///
/// Entry numbers index the workers' activity marks, so they are dense and reused. Deleting from the
/// snapshot needs pages, so a removed address may remain there as a leftover that keeps its number.
/// The snapshot always holds exactly `entries` plus `removedEntries`.
struct MACTable {
  struct Entry {
    var location: Location
    /// The index of the entry's activity mark, which workers set on seeing the address.
    let number: UInt32
    /// The time at which the address was last seen.
    var seenSeconds: UInt64
  }

  private(set) var entries: [MACAddress: Entry] = [:]
  /// The entry numbers of removed addresses that are still in the snapshot.
  private(set) var removedEntries: [MACAddress: UInt32] = [:]
  /// The addresses added, moved or removed since this set was cleared; nil disables tracking.
  var changed: Set<MACAddress>?
  /// The entry count of each registered location.
  private var countsByLocation: [Location: Int] = [:]

  let capacity: Int
  private var freeEntryNumbers: [UInt32] = []
  /// The lowest entry number never allocated.
  private var untouchedNumber: UInt32 = 0

  init(capacity: Int) {
    self.capacity = min(max(capacity, 0), Int(UInt32.max))
  }

  // MARK: Locations

  /// Returns a location's entry count, or nil if it is not registered.
  func stationCount(at location: Location) -> Int? { countsByLocation[location] }

  /// Registers a port or endpoint for learning.
  mutating func add(_ location: Location) {
    if countsByLocation[location] == nil { countsByLocation[location] = 0 }
  }

  /// Unregisters a location and returns its sorted addresses, which the caller must remove.
  mutating func remove(_ location: Location) -> [MACAddress] {
    guard let count = countsByLocation.removeValue(forKey: location), count > 0 else { return [] }
    return entries.filter { $0.value.location == location }.keys.sorted { $0.bits < $1.bits }
  }

  // MARK: Entry numbers

  /// Allocates an entry number, reusing the address's leftover one. Returns nil if none is free.
  mutating func takeNumber(for mac: MACAddress) -> UInt32? {
    if let number = removedEntries.removeValue(forKey: mac) { return number }
    if let number = freeEntryNumbers.popLast() { return number }
    guard untouchedNumber < UInt32(capacity) else { return nil }
    defer { untouchedNumber += 1 }
    return untouchedNumber
  }

  /// Frees an entry number that the snapshot no longer uses.
  mutating func release(_ number: UInt32) { freeEntryNumbers.append(number) }

  /// Records a removed address that is still in the snapshot.
  mutating func leaveOver(_ mac: MACAddress, number: UInt32) { removedEntries[mac] = number }

  /// Frees a leftover's entry number after its deletion from the snapshot.
  mutating func removeLeftover(_ mac: MACAddress) {
    if let number = removedEntries.removeValue(forKey: mac) { release(number) }
  }

  // MARK: Entries

  /// Inserts or moves an entry. Its location must be registered.
  mutating func store(_ mac: MACAddress, _ entry: Entry) {
    if let old = entries.updateValue(entry, forKey: mac) { count(old.location, by: -1) }
    count(entry.location, by: 1)
    changed?.insert(mac)
  }

  /// Updates an entry's last-seen time.
  mutating func refresh(_ mac: MACAddress, nowSeconds: UInt64) {
    guard let seen = entries[mac]?.seenSeconds else { return }
    entries[mac]?.seenSeconds = max(seen, nowSeconds)
  }

  /// Removes an entry and returns its number, which the caller must pass to `release` or
  /// `leaveOver`.
  mutating func remove(_ mac: MACAddress) -> UInt32? {
    guard let entry = entries.removeValue(forKey: mac) else { return nil }
    count(entry.location, by: -1)
    changed?.insert(mac)
    return entry.number
  }

  /// Refreshes entries with an activity mark and returns the expired addresses, sorted.
  mutating func sweep(
    nowSeconds: UInt64, ageSecondsMax: (Location) -> UInt64, takeSeenFlag: (UInt32) -> Bool
  ) -> [MACAddress] {
    var aged: [MACAddress] = []
    for (mac, entry) in entries {
      if takeSeenFlag(entry.number) {
        refresh(mac, nowSeconds: nowSeconds)
      } else if MACTable.age(entry, nowSeconds: nowSeconds) >= ageSecondsMax(entry.location) {
        aged.append(mac)
      }
    }
    return aged.sorted { $0.bits < $1.bits }
  }

  /// Returns the seconds since an entry was last seen, clamped at 0.
  static func age(_ entry: Entry, nowSeconds: UInt64) -> UInt64 {
    nowSeconds > entry.seenSeconds ? nowSeconds - entry.seenSeconds : 0
  }

  /// Adjusts a location's entry count, unless it has been unregistered.
  private mutating func count(_ location: Location, by change: Int) {
    // Mutating by key would allocate.
    guard let index = countsByLocation.index(forKey: location) else { return }
    countsByLocation.values[index] += change
  }
}
