// SPDX-License-Identifier: Apache-2.0

public import Forwarding
public import Inet

extension ForwardingModel {
  /// The number of MAC table entries.
  public var stationCount: Int { macTable.entries.count }

  /// Returns all MAC table entries, sorted by address.
  public func stations(nowSeconds: UInt64) -> [MACEntrySummary] {
    macTable.entries.sorted { $0.key.bits < $1.key.bits }.map { mac, entry in
      MACEntrySummary(
        mac: mac, location: entry.location,
        ageSeconds: MACTable.age(entry, nowSeconds: nowSeconds))
    }
  }

  /// Returns the number of MAC addresses learned on a port or endpoint.
  public func stationCount(at location: Location) -> Int {
    macTable.stationCount(at: location) ?? 0
  }

  /// Returns false for a port that is not open.
  public func learns(at port: PortIndex) -> Bool {
    macTable.stationCount(at: Location(port)) != nil
  }

  /// Returns the port or endpoint on which a MAC address was learned.
  public func location(of mac: MACAddress) -> Location? { macTable.entries[mac]?.location }

  /// Returns the MAC entries added, moved or removed since the last call. The first call returns
  /// all.
  public mutating func takeChangedStations() -> [(mac: MACAddress, location: Location?)] {
    let changed = macTable.changed ?? Set(macTable.entries.keys)
    macTable.changed = []
    return changed.map { ($0, macTable.entries[$0]?.location) }
  }

  /// Adds, moves or refreshes a MAC entry. Events with a removed location or an invalid address, or
  /// over a limit, are counted as refused.
  public mutating func learn(_ hint: MACLearnEvent, nowSeconds: UInt64) {
    let mac = MACAddress(bits: hint.mac)
    let known = macTable.entries[mac]
    if mac.bits == hint.mac, let known, known.location == hint.location {
      macTable.refresh(mac, nowSeconds: nowSeconds)
      return
    }
    guard mac.bits == hint.mac, mac.isStation, let count = macTable.stationCount(at: hint.location)
    else {
      counts.refused += 1
      return
    }
    guard hasRoom(at: hint.location, count: count, isNew: known == nil) else {
      counts.refused += 1
      crowded.insert(hint.location)
      return
    }
    guard store(mac, at: hint.location, known: known, nowSeconds: nowSeconds) else {
      counts.refused += 1
      return
    }
    if known == nil { counts.learned += 1 } else { counts.moved += 1 }
  }

  /// Makes workers report ignored addresses again, which they do once for each snapshot.
  public mutating func repeatLearnEvents() { isChanged = true }

  /// Whether a location with `count` MAC entries may learn another. Do not merge this into one
  /// expression: the compiler then copies the whole model (`Routing.learn`).
  private func hasRoom(at location: Location, count: Int, isNew: Bool) -> Bool {
    let (total, capacity): (Int, Int) = (
      macTable.entries.count - (isNew ? 0 : 1), macTable.capacity
    )
    guard count < options.stationCountPerLocationMax, total < capacity else { return false }
    return shares?.admits(at: location, count: count, total: total, capacity: capacity) != false
  }

  /// Ages the MAC table using the workers' activity marks, faster on locations at their quota. Call
  /// once a minute.
  public mutating func sweep(nowSeconds: UInt64) {
    let (memory, crowded, usual) = (memory, crowded, options.ageSecondsMax)
    let short: UInt64 = min(shares?.crowdedAgeSeconds ?? usual, usual)
    let aged = macTable.sweep(
      nowSeconds: nowSeconds, ageSecondsMax: { crowded.contains($0) ? short : usual },
      takeSeenFlag: { memory.takeSeenFlag(entry: $0) })
    for mac in aged { forget(mac) }
    counts.aged += UInt64(aged.count)
    for location in crowded {
      let count: Int? = macTable.stationCount(at: location)
      if let count, !hasRoom(at: location, count: count, isNew: true) { continue }
      self.crowded.remove(location)
    }
  }

  /// Returns the locations from which the workers have seen a frame since the last call or sweep.
  public mutating func takeActive(
    among locations: Set<Location>, nowSeconds: UInt64
  ) -> Set<Location> {
    let memory: SnapshotMemory = memory
    let seen: [MACAddress: MACTable.Entry] = macTable.entries.filter {
      locations.contains($1.location) && memory.takeSeenFlag(entry: $1.number)
    }
    for mac in seen.keys { macTable.refresh(mac, nowSeconds: nowSeconds) }
    return Set(seen.values.map(\.location))
  }

  /// Writes a MAC entry to the snapshot and the table. Returns false, changing neither, if entry
  /// numbers or pages have run out.
  private mutating func store(
    _ mac: MACAddress, at location: Location, known: MACTable.Entry?, nowSeconds: UInt64
  ) -> Bool {
    let inSnapshot = known != nil || macTable.removedEntries[mac] != nil
    let pages = inSnapshot ? PageUsageEstimate.change : stationPages.adding(to: writer.stationCount)
    guard hasPages(pages) else { return false }
    let wasLeftover = macTable.removedEntries[mac] != nil
    guard let number = known?.number ?? macTable.takeNumber(for: mac) else { return false }
    isChanged = true
    guard writer.setStation(mac, MACTableEntry(location: location, entry: number)) else {
      if wasLeftover { macTable.leaveOver(mac, number: number) }
      if !inSnapshot { macTable.release(number) }
      return false
    }
    stationPages.track(count: writer.stationCount)
    // Clear the activity mark left by the entry number's previous user.
    if known == nil { _ = memory.takeSeenFlag(entry: number) }
    macTable.store(
      mac, MACTable.Entry(location: location, number: number, seenSeconds: nowSeconds))
    return true
  }

  /// Removes a MAC entry, deferring its removal from the snapshot if pages are short.
  mutating func forget(_ mac: MACAddress) {
    guard let number = macTable.remove(mac) else { return }
    macTable.leaveOver(mac, number: number)
    removeLeftover(mac)
  }

  /// Performs deferred MAC removals while free pages last.
  mutating func removeLeftovers() {
    guard !macTable.removedEntries.isEmpty else { return }
    for mac in macTable.removedEntries.keys.sorted(by: { $0.bits < $1.bits }) {
      guard hasReservedPages(PageUsageEstimate.change) else { return }
      removeLeftover(mac)
    }
  }

  private mutating func removeLeftover(_ mac: MACAddress) {
    guard hasReservedPages(PageUsageEstimate.change) else { return }
    isChanged = true
    if writer.removeStation(mac) { macTable.removeLeftover(mac) }
  }
}
