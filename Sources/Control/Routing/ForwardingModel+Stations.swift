// SPDX-License-Identifier: Apache-2.0

public import Forwarding
public import Inet

extension ForwardingModel {
  /// Stations that are known.
  public var stationCount: Int { macTable.entries.count }

  /// Every known station, in order of the addresses.
  public func stations(nowSeconds: UInt64) -> [MACEntrySummary] {
    macTable.entries.sorted { $0.key.bits < $1.key.bits }.map { mac, entry in
      MACEntrySummary(
        mac: mac, location: entry.location,
        ageSeconds: MACTable.age(entry, nowSeconds: nowSeconds))
    }
  }

  /// Stations that are known behind a port or an endpoint.
  public func stationCount(at location: Location) -> Int {
    macTable.stationCount(at: location) ?? 0
  }

  /// Where a station is; nil if it is not known.
  public func location(of mac: MACAddress) -> Location? { macTable.entries[mac]?.location }

  /// Stations that came, moved or went since the last call, each with where it is now; the first
  /// call gives all.
  public mutating func takeChangedStations() -> [(mac: MACAddress, location: Location?)] {
    let changed = macTable.changed ?? Set(macTable.entries.keys)
    macTable.changed = []
    return changed.map { ($0, macTable.entries[$0]?.location) }
  }

  /// Takes a worker's word for where a station is: learns it, moves it, or notes that it was seen.
  ///
  /// A hint about a location that was removed in between, about no station's address, or beyond a
  /// limit changes nothing and is counted as refused.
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

  /// Whether a location with `count` stations may have one more, which is new or has moved there.
  ///
  /// Written as one expression, it has the compiler copy the whole model (`Routing.learn`).
  private func hasRoom(at location: Location, count: Int, isNew: Bool) -> Bool {
    let (total, capacity): (Int, Int) = (
      macTable.entries.count - (isNew ? 0 : 1), macTable.capacity
    )
    guard count < options.stationCountPerLocationMax, total < capacity else { return false }
    return shares?.admits(at: location, count: count, total: total, capacity: capacity) != false
  }

  /// Takes the workers' seen marks, and forgets every station that was not seen for
  /// `Options.ageSecondsMax`, or sooner where there is no room; due once a minute.
  public mutating func sweep(nowSeconds: UInt64) {
    let (memory, crowded, usual) = (memory, crowded, options.ageSecondsMax)
    let short: UInt64 = min(shares?.crowdedAgeSeconds ?? usual, usual)
    let aged = macTable.sweep(
      nowSeconds: nowSeconds, ageSecondsMax: { crowded.contains($0) ? short : usual },
      takeMark: { memory.takeMark(entry: $0) })
    for mac in aged { forget(mac) }
    counts.aged += UInt64(aged.count)
    for location in crowded {
      let count: Int? = macTable.stationCount(at: location)
      if let count, !hasRoom(at: location, count: count, isNew: true) { continue }
      self.crowded.remove(location)
    }
  }

  /// Writes a new or moved station into snapshot and book; false, with both as they were, if there
  /// is no entry number or no page for it.
  private mutating func store(
    _ mac: MACAddress, at location: Location, known: MACTable.Entry?, nowSeconds: UInt64
  ) -> Bool {
    let inSnapshot = known != nil || macTable.leftovers[mac] != nil
    let pages = inSnapshot ? PageUsageEstimate.change : stationPages.adding(to: writer.stationCount)
    guard hasPages(pages) else { return false }
    let wasLeftover = macTable.leftovers[mac] != nil
    guard let number = known?.number ?? macTable.takeNumber(for: mac) else { return false }
    isChanged = true
    guard writer.setStation(mac, MACTableEntry(location: location, entry: number)) else {
      if wasLeftover { macTable.leaveOver(mac, number: number) }
      if !inSnapshot { macTable.release(number) }
      return false
    }
    stationPages.track(count: writer.stationCount)
    // A mark left by the number's last station would make this one look busier than it is.
    if known == nil { _ = memory.takeMark(entry: number) }
    macTable.store(
      mac, MACTable.Entry(location: location, number: number, seenSeconds: nowSeconds))
    return true
  }

  /// Forgets a station; in the snapshot it stays a leftover if there are no pages now.
  mutating func forget(_ mac: MACAddress) {
    guard let number = macTable.remove(mac) else { return }
    macTable.leaveOver(mac, number: number)
    removeLeftover(mac)
  }

  /// Takes the leftovers out of the snapshot, as far as pages allow.
  mutating func removeLeftovers() {
    guard !macTable.leftovers.isEmpty else { return }
    for mac in macTable.leftovers.keys.sorted(by: { $0.bits < $1.bits }) {
      guard hasLastPages(PageUsageEstimate.change) else { return }
      removeLeftover(mac)
    }
  }

  private mutating func removeLeftover(_ mac: MACAddress) {
    guard hasLastPages(PageUsageEstimate.change) else { return }
    isChanged = true
    if writer.removeStation(mac) { macTable.removeLeftover(mac) }
  }
}
